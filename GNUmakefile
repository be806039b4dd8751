# GNUmakefile: builds and tests Claviger.  See README.
#
# `make help` lists the targets.  Objects go to build/, or build-FLAVOUR/.  The code
# of the server becomes the archive libclaviger.a.  Each program, unit test and fuzz
# target is its own objects and what the linker takes from that archive.

include src/Makefile.global

SHELL = /bin/bash
.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

# ---- sources ----
sources_in = $(sort $(shell find $(1) -name '*.c'))
objects_in = $(patsubst %.c,$(BUILDDIR)/%.o,$(call sources_in,$(1)))

PROTO := $(wildcard src/common/proto/*.proto)
PROTO_C := $(PROTO:src/common/proto/%.proto=$(BUILDDIR)/gen/proto/%.pb-c.c)
PROTO_H := $(PROTO_C:.c=.h)
PROTO_OBJ := $(PROTO_C:.c=.o)
GRAMMAR_C := $(BUILDDIR)/gen/console/grammar.c
GRAMMAR_H := $(GRAMMAR_C:.c=.h)
GRAMMAR_OBJ := $(GRAMMAR_C:.c=.o)
WEB_FILES := $(sort $(wildcard $(addprefix src/frontend/web/*.,html css js svg)))
WEB_C := $(BUILDDIR)/gen/web/files.c

MAIN_OBJ := $(BUILDDIR)/src/backend/postmaster/main.o
SERVER_OBJ := $(call objects_in,src/backend src/common) $(GRAMMAR_OBJ) $(PROTO_OBJ) $(WEB_C:.c=.o)
ARCHIVE := $(BUILDDIR)/libclaviger.a
# what the tools share; tests of a tool's files link all of src/frontend
TOOLS_ARCHIVE := $(BUILDDIR)/libtools.a
FRONTEND_ARCHIVE := $(BUILDDIR)/libfrontend.a

# The program clav_NAME is made from src/frontend/NAME (see the README there).
BIN := $(BUILDDIR)/bin
SERVER := $(BIN)/claviger
MODULE := $(BIN)/clav_module
TOOL_NAMES := archivecleanup bench check ctl dump follow logdump module restore
TOOLS := $(TOOL_NAMES:%=$(BIN)/clav_%) $(BIN)/clavsql
SCRIPTS := $(BIN)/clav_audit $(BIN)/clav_backup
PROGRAMS := $(SERVER) $(TOOLS) $(SCRIPTS)

UNIT := $(patsubst regress/%.c,$(BUILDDIR)/%,$(call sources_in,regress/unit))
FUZZ := $(patsubst regress/%.c,$(BUILDDIR)/%,$(wildcard regress/fuzz/fuzz_*.c))
MICRO := $(patsubst regress/%.c,$(BUILDDIR)/%,$(wildcard regress/bench/b_*.c))

LIBRARIES_FOUND := $(BUILDDIR)/libraries.found

# ---- programs ----
.PHONY: all bench contrib micro clean help

all: $(PROGRAMS)  ## build the server and its tools

# Thin archives name their objects and do not copy them.
$(ARCHIVE): $(filter-out $(MAIN_OBJ),$(SERVER_OBJ))
$(TOOLS_ARCHIVE): $(call objects_in,src/frontend/common)
$(FRONTEND_ARCHIVE): $(call objects_in,src/frontend)
$(BUILDDIR)/%.a:
	@rm -f $@
	@$(AR) qcsTP $@ $^

# --as-needed: a program depends only on the libraries that it calls.
LINK = $(CC) $(LDFLAGS_ALL) -o $@ $(filter %.o,$^) \
	-Wl,--start-group $(filter %.a,$^) -Wl,--end-group -Wl,--as-needed $(LINK_WITH) $(LIBS) $(COVERAGE_LINK)

$(SERVER) $(TOOLS) $(UNIT) $(FUZZ) $(MICRO):
	@mkdir -p $(@D)
	$(LINK)

$(SERVER): $(MAIN_OBJ) $(ARCHIVE)

$(foreach t,$(TOOLS),$(eval $(t): $(call objects_in,src/frontend/$(patsubst clav_%,%,$(notdir $(t)))) \
	$(TOOLS_ARCHIVE) $(ARCHIVE)))
# Modules see the functions in exports.list, and no other symbol of the program.
$(MODULE): LINK_WITH = -Wl,--dynamic-list=src/frontend/module/exports.list
# AddressSanitizer intercepts crypt_r(), and finds the real one only if it is there at startup.
ifeq ($(FLAVOUR),asan)
$(MODULE): LINK_WITH += -Wl,--no-as-needed -lcrypt -Wl,--as-needed
endif
$(MODULE): $(BUILDDIR)/src/common/jose.o

# Only the server is optimized at link time, because that would compile the shared code
# again for each tool.  Objects that a tool may need therefore contain machine code too.
ifneq ($(LTO),)
SERVER_ONLY := bgworker console protocol request session web authn/authenticator
TOOLS_OBJ := $(filter-out $(call objects_in,$(SERVER_ONLY:%=src/backend/%)) $(GRAMMAR_OBJ),$(SERVER_OBJ)) \
	$(call objects_in,src/frontend)
$(TOOLS_OBJ): LTO += -ffat-lto-objects -ffunction-sections
$(TOOLS): private LTO = -fno-lto -Wl,--gc-sections
endif

$(BIN)/clav_audit: src/frontend/audit/clav_audit.py
$(BIN)/clav_backup: src/frontend/backup/clav_backup.sh
$(SCRIPTS): src/include/server.h
	@mkdir -p $(@D)
	sed 's/@VERSION@/$(VERSION)/' $(filter src/frontend/%,$^) >$@
	chmod 755 $@

# ---- modules: each sees the installed headers only ----
MODULE_HEADERS := $(patsubst %,$(BUILDDIR)/include/claviger/%,$(notdir \
	$(wildcard src/include/claviger/*.h contrib/common/*.h)))
CONTRIB := $(patsubst contrib/%/Makefile,%,$(wildcard contrib/*/Makefile))
CONTRIB_SO := $(CONTRIB:%=$(BUILDDIR)/lib/claviger/%.so)
contrib: $(CONTRIB_SO)  ## build the modules

$(BUILDDIR)/include/claviger/%.h: src/include/claviger/%.h
	@mkdir -p $(@D)
	cp $< $@

$(BUILDDIR)/include/claviger/%.h: contrib/common/%.h
	@mkdir -p $(@D)
	cp $< $@

# $(1): name, $(2): where the directory lies
define contrib_rule
$$(BUILDDIR)/lib/claviger/$(1).so: $$(wildcard $(2)/$(1)/*.[ch] $(2)/$(1)/Makefile) \
	contrib/module.mk $$(MODULE_HEADERS)
	@mkdir -p $$(@D)
	$$(MAKE) -C $(2)/$(1) MODULE_MK=$$(CURDIR)/contrib/module.mk \
		MODULE_INCLUDE=$$(CURDIR)/$$(BUILDDIR)/include MODULE_OUT=$$(CURDIR)/$$(@D) \
		CFLAGS="$$(SANITIZE) $$(CFLAGS)"
endef
$(foreach c,$(CONTRIB),$(eval $(call contrib_rule,$(c),contrib)))
$(eval $(call contrib_rule,naughty,regress/lib/modules))

$(BUILDDIR)/gen/proto/%.pb-c.c $(BUILDDIR)/gen/proto/%.pb-c.h &: src/common/proto/%.proto \
	| $(LIBRARIES_FOUND)
	@mkdir -p $(@D)
	$(PROTOC) --proto_path=src/common/proto --c_out=$(@D) $<

# generated code is not held to our warnings
$(BUILDDIR)/gen/%.o: $(BUILDDIR)/gen/%.c $(PROTO_H) | $(LIBRARIES_FOUND)
	$(CC) $(CPPFLAGS_ALL) -I$(BUILDDIR)/gen/proto $(STANDARD) $(OPTIMIZE) $(LTO) $(HARDENING) $(SANITIZE) -w -c -o $@ $<

$(GRAMMAR_C) $(GRAMMAR_H) &: src/backend/console/parser/grammar.y
	@mkdir -p $(@D)
	$(BISON) -Wall -Werror -o $(GRAMMAR_C) --defines=$(GRAMMAR_H) $<

# The directory changes when a file is removed.
$(WEB_C): src/tools/embed-files src/frontend/web $(WEB_FILES)
	@mkdir -p $(@D)
	src/tools/embed-files $(WEB_FILES) >$@

# its actions are our code
$(GRAMMAR_OBJ): $(GRAMMAR_C)
	$(CC) $(CPPFLAGS_ALL) -Isrc/backend/console/parser $(CFLAGS_ALL) -MMD -MP -c -o $@ $<

$(BUILDDIR)/%.o: %.c | $(LIBRARIES_FOUND) $(PROTO_H) $(GRAMMAR_H)
	@mkdir -p $(@D)
	$(CC) $(CPPFLAGS_ALL) -I$(BUILDDIR)/gen/proto $(CFLAGS_ALL) -MMD -MP -c -o $@ $<

$(BUILDDIR)/regress/%.o: CPPFLAGS_ALL += $(CPPFLAGS_REGRESS)
# Optimizing a unit test's own code takes longer than running it.
$(BUILDDIR)/regress/unit/%.o: OPTIMIZE += $(if $(COVERAGE),,-Og)

# Only where our objects are: tests keep other trees and their files in $(BUILDDIR).
-include $(shell find $(addprefix $(BUILDDIR)/,gen regress src) -name '*.d' -type f 2>/dev/null)

# Before the first compilation: name each missing library, and its package.
FIND_LIBRARIES = CC='$(CC) $(CPPFLAGS)' PKG_CONFIG='$(PKG_CONFIG)' src/tools/find-libraries $(LIBRARIES)
$(LIBRARIES_FOUND): src/Makefile.global
	@$(FIND_LIBRARIES)
	@mkdir -p $(@D) && touch $@

# Which commit this is, for --version.  The file changes only with its content, so
# that make compiles and links nothing for the same commit.  Several makes may run at
# one time, so each has a temporary file of its own.  "+" lets `make -n` see whether the
# file changes.
BUILDID := $(BUILDDIR)/gen/buildid.h
$(BUILDID): FORCE
	+@mkdir -p $(@D)
	+@new=$@.$$$$; printf '#define CLAVIGER_COMMIT "%s"\n' "$$(src/tools/buildid)" >$$new && \
		if cmp -s $$new $@; then rm $$new; else mv $$new $@; fi
$(MAIN_OBJ): $(BUILDID)

# servers whose backends or raft worker turn against them (regress/lib/evil)
EVIL := $(addprefix $(BUILDDIR)/evil/,claviger records services snoop worker)
$(BUILDDIR)/evil/claviger: $(BUILDDIR)/regress/lib/evil/evil.o $(BUILDDIR)/regress/lib/evil/handshake.o
$(BUILDDIR)/evil/records: $(BUILDDIR)/regress/lib/evil/records.o
$(BUILDDIR)/evil/services: $(BUILDDIR)/regress/lib/evil/services.o
$(BUILDDIR)/evil/snoop: $(BUILDDIR)/regress/lib/evil/snoop.o
$(BUILDDIR)/evil/worker: $(BUILDDIR)/regress/lib/evil/worker.o $(BUILDDIR)/regress/lib/modules/naughty/attacks.o
$(EVIL): LINK_WITH = -Wl,--wrap=sandbox_enter -Wl,--wrap=dispatch_request
$(BUILDDIR)/evil/records $(BUILDDIR)/evil/services: LINK_WITH = -Wl,--wrap=dispatch_request
$(BUILDDIR)/evil/claviger: LINK_WITH += -Wl,--wrap=conn_handshake
$(BUILDDIR)/evil/worker: LINK_WITH = -Wl,--wrap=worker_sandbox_enter
$(EVIL): $(MAIN_OBJ) $(ARCHIVE)
	@mkdir -p $(@D)
	@ln -sf ../bin/clav_module $(@D)/clav_module
	$(LINK)

# ---- unit tests, fuzz targets and benchmarks of single parts: one file each ----
# A function that the file defines replaces the object of the archive that has it.
$(UNIT) $(FUZZ) $(MICRO): $(BUILDDIR)/%: $(BUILDDIR)/regress/%.o $(TOOLS_ARCHIVE) $(ARCHIVE)
$(filter $(BUILDDIR)/unit/frontend/%,$(UNIT)) $(BUILDDIR)/fuzz/fuzz_logdump: $(FRONTEND_ARCHIVE)
$(UNIT) $(MICRO): LINK_WITH = $(LIBS_TEST)
$(FUZZ): LINK_WITH = $(if $(filter fuzz,$(FLAVOUR)),-fsanitize=fuzzer) $(LIBS_TEST)
$(FUZZ): $(if $(filter fuzz,$(FLAVOUR)),,$(BUILDDIR)/regress/fuzz/replay.o)

micro: $(MICRO)  ## build the benchmarks of single parts

bench:  ## measure beside the etcd in PATH, as root, and write to doc/results
	$(MAKE) FLAVOUR=release all contrib micro
	regress/run-one regress/bench/benchmark --cloud --output doc/results/cloud.md
	regress/run-one regress/bench/benchmark --output doc/results/speed.md

# ---- for editors and people ----
compile_commands.json: $(PROTO_H) $(GRAMMAR_H) $(BUILDID) $(MODULE_HEADERS) FORCE  ## for clangd and other tools
	@src/tools/compile-commands $(CC) $(CPPFLAGS_ALL) $(CPPFLAGS_REGRESS) -I$(BUILDDIR)/gen/proto \
		-I$(BUILDDIR)/include $(CFLAGS_ALL) >$@

help:  ## print this list
	@sed -n 's/^\([^[:space:]:]*\):.*  ## \(.*\)/\1\t\2/p' GNUmakefile src/Makefile.* | \
		sed 's/%/GROUP/' | expand -t 24
	@echo
	@echo 'FLAVOUR=release, asan, tsan or fuzz selects another build; prefix=DIR is for install.'

clean:  ## remove all that was built
	rm -rf build build-asan build-tsan build-fuzz build-release build-deb build-arm64 \
		build-coverage build-mutation build-container build-tarball build-dist build-unstable \
		dist compile_commands.json

include src/Makefile.checks
include src/Makefile.install
include src/Makefile.tests
