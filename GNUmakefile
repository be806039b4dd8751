# GNUmakefile: builds and tests Claviger.  See README.
#
# Objects go to build/ (or build-FLAVOUR/ for sanitizers).  Each directory of
# sources becomes one archive, so that a unit test links only the stations it
# names in its "needs:" line.

include src/Makefile.global

SHELL = /bin/bash
.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

# ---- sources ----
BACKEND_DIRS := $(shell find src/backend -type d)
BACKEND_SRC := $(shell find src/backend -name '*.c' | sort)
COMMON_SRC := $(shell find src/common -name '*.c' | sort)
PROTO := $(wildcard src/common/proto/*.proto)
PROTO_C := $(PROTO:src/common/proto/%.proto=$(BUILDDIR)/gen/proto/%.pb-c.c)
PROTO_H := $(PROTO_C:.c=.h)
PROTO_OBJ := $(PROTO_C:.c=.o)
GRAMMAR_C := $(BUILDDIR)/gen/console/grammar.c
GRAMMAR_H := $(GRAMMAR_C:.c=.h)
GRAMMAR_OBJ := $(GRAMMAR_C:.c=.o)

BACKEND_OBJ := $(BACKEND_SRC:%.c=$(BUILDDIR)/%.o) $(GRAMMAR_OBJ)
COMMON_OBJ := $(COMMON_SRC:%.c=$(BUILDDIR)/%.o)
MAIN_OBJ := $(BUILDDIR)/src/backend/main/main.o

# The program clav_NAME is made from src/frontend/NAME (see the README there).
BIN := $(BUILDDIR)/bin
SERVER := $(BIN)/claviger
MODULE := $(BIN)/clav_module
SMALL_TOOLS := $(addprefix $(BIN)/,clav_bench clav_ctl clav_module clavsql)
DATA_TOOLS := $(addprefix $(BIN)/clav_,archivecleanup check dump follow logdump restore)
PROGRAMS := $(SERVER) $(SMALL_TOOLS) $(DATA_TOOLS) $(BIN)/clav_backup

UNIT_SRC := $(wildcard regress/unit/t_*.c)
UNIT := $(UNIT_SRC:regress/unit/%.c=$(BUILDDIR)/unit/%)
FUZZ_SRC := $(wildcard regress/fuzz/fuzz_*.c)
FUZZ := $(FUZZ_SRC:regress/fuzz/%.c=$(BUILDDIR)/fuzz/%)

# ---- programs ----
.PHONY: all contrib micro install headerscheck layercheck format formatcheck dist clean

all: $(PROGRAMS)

# the objects of directories, or of files without their .c, below src
objects_of = $(patsubst %.c,$(BUILDDIR)/%.o,$(wildcard $(1:%=src/%/*.c) $(1:%=src/%.c)))

$(SERVER) $(SMALL_TOOLS) $(DATA_TOOLS):
	@mkdir -p $(@D)
	$(CC) $(LDFLAGS_ALL) -o $@ $(filter %.o,$^) $(addprefix -T ,$(filter %.ld,$^)) $(LINK_WITH)

$(foreach t,$(SMALL_TOOLS) $(DATA_TOOLS),$(eval \
	$(t): $(call objects_of,frontend/$(patsubst clav_%,%,$(notdir $(t))))))

$(SERVER): $(BACKEND_OBJ) $(COMMON_OBJ) $(PROTO_OBJ) $(if $(LAYOUT),$(BUILDDIR)/gen/hot.ld)
$(SERVER) $(DATA_TOOLS): LINK_WITH = $(LIBS_SERVER)

# A linker script that puts the listed symbols side by side.  Constants go
# after .rodata, because before it they would lie in the executable segment.
$(BUILDDIR)/gen/hot.ld: src/backend/main/hot.list GNUmakefile
	@mkdir -p $(@D)
	for place in 'BEFORE .text' 'AFTER .rodata' 'BEFORE .bss'; do \
		s=$${place#* }; \
		echo "SECTIONS { $$s.hot : {"; \
		sed -n "s/^\w\+$$/*($$s.& $$s.&.*)/p" $<; \
		echo "} } INSERT $$place;"; \
	done >$@

# Data tools read and write records and tables with the server's own code.
$(DATA_TOOLS): $(filter-out $(MAIN_OBJ),$(BACKEND_OBJ)) $(COMMON_OBJ) $(PROTO_OBJ) \
	$(call objects_of,frontend/etcdfile frontend/remote frontend/snapinput)

$(DATA_TOOLS) $(BIN)/clav_ctl $(BIN)/clavsql: $(call objects_of,frontend/secretline)

# Small tools use only code that does not depend on a server.
$(SMALL_TOOLS): $(call objects_of,backend/lib backend/postmaster/pidfile \
	$(addprefix backend/utils/,error guc injection mmgr))
$(SMALL_TOOLS): LINK_WITH = -lconfig -lyaml -lpcre2-8
$(BIN)/clav_bench: $(call objects_of,frontend/remote frontend/etcdfile/pbfields)
$(BIN)/clav_bench: LINK_WITH += $(LIBS_BENCH) -lm
$(BIN)/clavsql: LINK_WITH += -lpq -ledit
$(BIN)/clav_ctl: $(call objects_of,backend/comm/certmake \
	$(addprefix backend/auth/,hba hbaline identmap password))
$(BIN)/clav_ctl: LINK_WITH += -lcrypto -largon2 -lcrypt
$(BIN)/clav_ctl $(MODULE): $(call objects_of,$(addprefix common/,keyrange limits logop modulewire))
$(MODULE): $(call objects_of,common/jose)
$(MODULE): LINK_WITH += -ljwt -ljansson -lcrypto
# Modules see the functions in exports.list, and no other symbol of the program.
$(MODULE): LINK_WITH += -Wl,--dynamic-list=src/frontend/module/exports.list

$(BIN)/clav_backup: src/frontend/backup/clav_backup.sh src/Makefile.global
	@mkdir -p $(@D)
	sed 's/@VERSION@/$(VERSION)/' $< >$@
	chmod 755 $@

# ---- modules: each sees the installed headers only ----
MODULE_HEADERS := $(patsubst %,$(BUILDDIR)/include/claviger/%,$(notdir \
	$(wildcard src/include/claviger/*.h contrib/common/*.h)))
CONTRIB := $(patsubst contrib/%/Makefile,%,$(wildcard contrib/*/Makefile))
CONTRIB_SO := $(CONTRIB:%=$(BUILDDIR)/lib/claviger/%.so)
contrib: $(CONTRIB_SO)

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
$(eval $(call contrib_rule,naughty,regress/modules))

$(BUILDDIR)/gen/proto/%.pb-c.c $(BUILDDIR)/gen/proto/%.pb-c.h &: src/common/proto/%.proto
	@mkdir -p $(@D)
	$(PROTOC_C) --proto_path=src/common/proto --c_out=$(@D) $<

# generated code is not held to our warnings
$(BUILDDIR)/gen/%.o: $(BUILDDIR)/gen/%.c $(PROTO_H)
	$(CC) $(CPPFLAGS_ALL) -I$(BUILDDIR)/gen/proto -std=gnu11 $(OPTIMIZE) $(LAYOUT) $(HARDENING) $(SANITIZE) -w -c -o $@ $<

$(GRAMMAR_C) $(GRAMMAR_H) &: src/backend/console/sql/grammar.y
	@mkdir -p $(@D)
	$(BISON) -Wall -Werror -o $(GRAMMAR_C) --defines=$(GRAMMAR_H) $<

# its actions are our code
$(GRAMMAR_OBJ): $(GRAMMAR_C)
	$(CC) $(CPPFLAGS_ALL) -Isrc/backend/console/sql $(CFLAGS_ALL) -MMD -MP -c -o $@ $<

$(BUILDDIR)/%.o: %.c | $(PROTO_H) $(GRAMMAR_H)
	@mkdir -p $(@D)
	$(CC) $(CPPFLAGS_ALL) -I$(BUILDDIR)/gen/proto $(CFLAGS_ALL) -MMD -MP -c -o $@ $<

$(BUILDDIR)/regress/%.o: CPPFLAGS_ALL += $(CPPFLAGS_REGRESS)

-include $(shell find $(BUILDDIR) -name '*.d' -type f 2>/dev/null)

# Which commit this is, for --version.  The file changes only with its content, so
# that make compiles and links nothing for the same commit.  Several makes may run at
# one time, so each has a temporary file of its own.
BUILDID := $(BUILDDIR)/gen/buildid.h
$(BUILDID): FORCE
	@mkdir -p $(@D)
	@new=$@.$$$$; printf '#define CLAVIGER_COMMIT "%s"\n' "$$(src/tools/buildid)" >$$new && \
		if cmp -s $$new $@; then rm $$new; else mv $$new $@; fi
$(MAIN_OBJ): $(BUILDID)

# a server whose backends turn against it (regress/evil)
EVIL := $(BUILDDIR)/evil/claviger
$(EVIL): $(BUILDDIR)/regress/evil/evil.o $(BACKEND_OBJ) $(COMMON_OBJ) $(PROTO_OBJ)
	@mkdir -p $(@D)
	@ln -sf ../bin/clav_module $(@D)/clav_module
	$(CC) $(LDFLAGS_ALL) -Wl,--wrap=sandbox_enter -Wl,--wrap=dispatch_request -o $@ $^ $(LIBS_SERVER)

# ---- unit tests: one program each, linked with the directories it names ----
#   /* needs: storage/cow utils/mmgr */    (under src/backend; common = src/common)
needs_of = $(shell sed -n 's,^.*needs: *\(.*[^ ]\) *\*/.*$$,\1,p' $(1) | head -1)
# a name is a directory below src/backend, a file there without its .c, or common;
# frontend/PROGRAM/FILE is a file of a tool
need_srcs = $(foreach d,$(1),$(if $(filter common,$(d)),$(COMMON_SRC),$(or $(wildcard src/backend/$(d).c),$(wildcard src/backend/$(d)/*.c),$(wildcard src/$(d).c))))

# what is generated: proto, and the grammar of console/sql
need_objs = $(if $(filter proto,$(1)),$(PROTO_OBJ)) $(if $(filter console/sql,$(1)),$(GRAMMAR_OBJ))

# every test needs the ground
UNIT_GROUND := lib utils/error utils/mmgr utils/injection

define unit_rule
$$(BUILDDIR)/unit/$(1): $$(BUILDDIR)/regress/unit/$(1).o \
	$$(patsubst %.c,$$(BUILDDIR)/%.o,$$(sort $$(call need_srcs,$$(UNIT_GROUND) $(2)))) \
	$$(call need_objs,$(2))
	@mkdir -p $$(@D)
	$$(CC) $$(LDFLAGS_ALL) -o $$@ $$^ $$(LIBS_TEST) $$(LIBS_SERVER)
endef
$(foreach t,$(UNIT_SRC),$(eval $(call unit_rule,$(basename $(notdir $(t))),$(call needs_of,$(t)))))

# programs that time one station; src/tools/benchmark runs them
MICRO_SRC := $(wildcard regress/bench/b_*.c)
MICRO := $(MICRO_SRC:regress/bench/%.c=$(BUILDDIR)/bench/%)

define micro_rule
$$(BUILDDIR)/bench/$(1): $$(BUILDDIR)/regress/bench/$(1).o \
	$$(patsubst %.c,$$(BUILDDIR)/%.o,$$(sort $$(call need_srcs,$$(UNIT_GROUND) $(2)))) \
	$$(call need_objs,$(2))
	@mkdir -p $$(@D)
	$$(CC) $$(LDFLAGS_ALL) -o $$@ $$^ $$(LIBS_TEST) $$(LIBS_SERVER)
endef
$(foreach t,$(MICRO_SRC),$(eval $(call micro_rule,$(basename $(notdir $(t))),$(call needs_of,$(t)))))

micro: $(MICRO)

define fuzz_rule
$$(BUILDDIR)/fuzz/$(1): $$(BUILDDIR)/regress/fuzz/$(1).o \
	$$(patsubst %.c,$$(BUILDDIR)/%.o,$$(sort $$(call need_srcs,$$(UNIT_GROUND) $(2)))) \
	$$(call need_objs,$(2))
	@mkdir -p $$(@D)
	$$(CC) $$(LDFLAGS_ALL) -fsanitize=fuzzer -o $$@ $$^ $$(LIBS_TEST) $$(LIBS_SERVER)
endef
$(foreach t,$(FUZZ_SRC),$(eval $(call fuzz_rule,$(basename $(notdir $(t))),$(call needs_of,$(t)))))

clean:
	rm -rf build build-asan build-tsan build-fuzz build-release build-deb dist

include src/Makefile.checks
include src/Makefile.install
include src/Makefile.tests
