/*
 * hbareload.c
 *    Reads the HBA rules and the setting `modules`, and puts them into force.
 *
 * A child parses the new text first, and starts each module once with its
 * options.  So a mistake is found before anything changes, and the postmaster
 * keeps nothing of modules in its memory.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/runchild.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/hba/hba_claims.h"
#include "authn/module/manager.h"
#include "common/memberpolicy.h"
#include "hbareload.h"
#include "net/tls/tls.h"
#include "storage/ipc/published.h"

#define FILE_MAX_BYTES (1024 * 1024)

/* What try_rules() finds out.  It returns the parts with their lengths. */
typedef enum ResultPart
{
	RESULT_INPUTS,	/* of the policy digest */
	RESULT_MODULES, /* module_info_add() */
	RESULT_RULES,	/* for hba_install(), with the declarations of modules */
	RESULT_WARNINGS /* hba_lint() */
} ResultPart;

/* texts of hba_encode_files() */
static Buf in_force;
static Buf checked;
/* the results of try_rules() for these texts */
static Buf results_in_force;
static Buf results_checked;
/* of module_describe_sandbox() */
static Buf sandbox_in_force;
static Buf sandbox_checked;
/* of the latest hbareload_check_claims() */
static Buf claims_warning;

static bool read_files(Buf *text, char *error, size_t error_size);
static bool read_hba_file(const char *setting, const char *path,
						  const char *name, Buf *text, bool *exists,
						  char *error, size_t error_size);
static const HbaRule *find_rule_without_ca(void);
static Bytes result_part(const Buf *results, ResultPart part);
static bool try_rules(const void *arg, Buf *results, char *error,
					  size_t error_size);
static bool try_claims(const void *arg, Buf *warning, char *error,
					   size_t error_size);
static void warn(Buf *warnings);
static uint64_t try_module(ModuleTrial *trial, const char *location,
						   char *error, size_t error_size);
static bool check_option_paths(Bytes settings, char *error, size_t error_size);
static void describe_module(const ModuleTrial *trial, uint32_t position,
							Buf *inputs);
static void list_module(const ModuleTrial *trial, int line, Buf *modules);

bool
hbareload_check(char *error, size_t error_size)
{
	checked.len = sandbox_checked.len = 0;
	module_describe_sandbox(&sandbox_checked);
	/* the text lacks audit_required and trusted_ca_file, which may be new */
	return read_files(&checked, error, error_size) &&
		   ((bytes_equal(buf_bytes(&checked), buf_bytes(&in_force)) &&
			 bytes_equal(buf_bytes(&sandbox_checked),
						 buf_bytes(&sandbox_in_force)) &&
			 !guc_audit_required && find_rule_without_ca() == NULL) ||
			run_in_child_with_output(try_rules, &checked, &results_checked,
									 error, error_size));
}

/* The postmaster must not read the store, so a child with a slot does that. */
bool
hbareload_check_claims(bool has_store, char *error, size_t error_size)
{
	int slot;
	bool is_good;

	claims_warning.len = 0;
	if (!has_store || bytes_equal(buf_bytes(&checked), buf_bytes(&in_force)))
		return true;
	slot = control_claim_auxiliary_slot();
	Assert(slot >= 0);
	is_good = run_in_child_with_output(try_claims, &slot, &claims_warning,
									   error, error_size);
	control_reap_slot(slot);
	return is_good;
}

/* The log has the complete list. */
Bytes
hbareload_claims_warning(void)
{
	return buf_bytes(&claims_warning);
}

bool
hbareload_take(char *error, size_t error_size)
{
	sandbox_in_force.len = 0;
	buf_append(&sandbox_in_force, sandbox_checked.data, sandbox_checked.len);
	if (bytes_equal(buf_bytes(&checked), buf_bytes(&in_force)))
		return true;
	if (!hba_install(result_part(&results_checked, RESULT_RULES), error,
					 error_size))
		return false;
	in_force.len = 0;
	buf_append(&in_force, checked.data, checked.len);
	results_in_force.len = 0;
	buf_append(&results_in_force, results_checked.data, results_checked.len);
	return true;
}

/* The log has all warnings, but clav_ctl has room for only one. */
const char *
hbareload_warning(void)
{
	static char text[400];
	Cursor warnings =
		cursor_make(result_part(&results_in_force, RESULT_WARNINGS));
	Bytes first;

	if (hba_current() == NULL)
		return guc_unused_rules_warning();
	if (!cursor_get_bytes(&warnings, &first))
		return NULL;
	snprintf(text, sizeof(text), "%.*s%s", (int) first.len, first.data,
			 cursor_left(&warnings) > 0 ? " (the log has more warnings)" : "");
	return text;
}

/*
 * Compare the rules in force with trusted_ca_file.  Either can change without
 * the other, so this is not a part of hbareload_warning().
 */
const char *
hbareload_warn_of_issuers(void)
{
	static Buf warning;
	Buf cas = {0};

	if (hba_current() == NULL)
		return NULL;
	warning.len = 0;
	tls_authority_names(guc_trusted_ca_file, &cas);
	hba_check_issuers(hba_current(), buf_bytes(&cas), &warning);
	buf_free(&cas);
	if (warning.len == 0)
		return NULL;
	buf_put_u8(&warning, '\0');
	elog_warning("%s", (const char *) warning.data);
	return (const char *) warning.data;
}

void
hbareload_describe(Buf *inputs)
{
	Bytes own = result_part(&results_in_force, RESULT_INPUTS);

	buf_append(inputs, own.data, own.len);
}

void
hbareload_publish(void)
{
	(void) published_set(PUBLISHED_HBA,
						 result_part(&results_in_force, RESULT_RULES));
	(void) published_set(PUBLISHED_MODULES,
						 result_part(&results_in_force, RESULT_MODULES));
	/* only the authenticator clears bits, so it knows of each gap in the audit
	 */
	if (hba_hook_module(0) != NULL || !guc_rbac)
		control_note_hooks(UINT64_MAX);
}

/*
 * Read the HBA rules and the maps, and encode them with the setting `modules`
 * for hba_install().
 */
static bool
read_files(Buf *text, char *error, size_t error_size)
{
	Buf rules;
	Buf maps;
	bool has_rules = false;
	bool has_maps = false;
	bool is_good;

	buf_init(&rules, NULL);
	buf_init(&maps, NULL);
	is_good = read_hba_file("hba_file", guc_hba_file, HBA_FILE, &rules,
							&has_rules, error, error_size) &&
			  read_hba_file("ident_file", guc_ident_file, IDENT_FILE, &maps,
							&has_maps, error, error_size);
	if (is_good)
		hba_encode_files(has_rules, buf_bytes(&rules), buf_bytes(&maps),
						 bytes_from_cstr(guc_modules), text);
	buf_free(&rules);
	buf_free(&maps);
	return is_good;
}

/* Only the file in the data directory may be missing. */
static bool
read_hba_file(const char *setting, const char *path, const char *name,
			  Buf *text, bool *exists, char *error, size_t error_size)
{
	char own_path[PATH_MAX];
	bool is_given = path[0] != '\0';
	int rc;

	snprintf(own_path, sizeof(own_path), "%s/%s", guc_data_dir, name);
	if (!is_given)
		path = own_path;
	rc = file_read(path, FILE_MAX_BYTES, text);
	*exists = rc != ENOENT;
	if (rc == 0 || (rc == ENOENT && !is_given))
		return true;
	return errtext_fail(error, error_size, "%s \"%s\": %s", setting, path,
						rc == EFBIG ? "the file is larger than 1 MiB" :
									  file_read_strerror(rc));
}

/*
 * An installed rule that demands a certificate although the server asks for
 * none; NULL if there is no such rule.  The rule would lock all its users out.
 */
static const HbaRule *
find_rule_without_ca(void)
{
	return hba_current() == NULL || guc_trusted_ca_file[0] != '\0' ?
			   NULL :
			   hba_first_clientcert(hba_current());
}

/* Borrow one part of the results of try_rules(); empty if there are none. */
static Bytes
result_part(const Buf *results, ResultPart part)
{
	Cursor cur = cursor_make(buf_bytes(results));
	Bytes found = BYTES_EMPTY;

	for (ResultPart i = 0; i <= part; i++)
	{
		if (!cursor_get_bytes(&cur, &found))
			return BYTES_EMPTY;
	}
	return found;
}

/* In a child, whose memory goes with it. */
static bool
try_rules(const void *arg, Buf *results, char *error, size_t error_size)
{
	const Buf *text = arg;
	const HbaRule *rule;
	const HbaModule *hook;
	uint32_t position = 0;
	uint64_t all = 0;
	Buf inputs = {0};
	Buf modules = {0};
	Buf declared = {0};
	Buf claims = {0};
	Buf warnings = {0};

	buf_append(&declared, text->data, text->len);
	if (!hba_install(buf_bytes(text), error, error_size))
		return false;
	if ((rule = find_rule_without_ca()) != NULL)
		return errtext_fail(error, error_size,
							HBA_FILE
							" line %d: clientcert requires trusted_ca_file",
							rule->line);
	hba_describe(hba_current(), hba_maps_text(), &inputs);
	while ((hook = hba_hook_module(position)) != NULL)
	{
		ModuleTrial trial = {.module = hook->module,
							 .settings = hook->settings};
		uint64_t functions =
			try_module(&trial, "setting \"modules\"", error, error_size);

		if (functions == 0)
			return false;
		describe_module(&trial, position++, &inputs);
		list_module(&trial, 0, &modules);
		all |= functions;
	}
	if (guc_audit_required && (all & MODULE_HAS(MODULE_AUDIT)) == 0)
		return errtext_fail(
			error, error_size,
			"audit_required is on, but the setting \"modules\" does not include an audit module");
	while (hba_current() != NULL &&
		   (rule = hba_next_module(hba_current(), rule)) != NULL)
	{
		ModuleTrial trial = {.module = rule->module,
							 .settings = rule->settings,
							 .is_method = true};
		char location[64];

		snprintf(location, sizeof(location), HBA_FILE " line %d column %d",
				 rule->line, rule->method_column);
		if (!try_module(&trial, location, error, error_size))
			return false;
		describe_module(&trial, position++, &inputs);
		list_module(&trial, rule->line, &modules);
		buf_append(&declared, trial.declaration.data, trial.declaration.len);
		buf_put_bytes(&claims, buf_bytes(&trial.claims));
	}
	if (!hba_install(buf_bytes(&declared), error, error_size))
		return false;
	/* these come first, because clav_ctl prints only one warning */
	if (hba_current() != NULL)
		hba_lint_tokens(hba_current(), buf_bytes(&claims), &warnings);
	warn(&warnings);
	/* after a reload, the postmaster does this itself */
	if (in_force.len == 0)
		(void) hbareload_warn_of_issuers();
	buf_put_bytes(results, buf_bytes(&inputs));
	buf_put_bytes(results, buf_bytes(&modules));
	buf_put_bytes(results, buf_bytes(&declared));
	buf_put_bytes(results, buf_bytes(&warnings));
	return true;
}

/* In a child, whose slot arg points to.  The postmaster releases the pin. */
static bool
try_claims(const void *arg, Buf *warning, char *error, size_t error_size)
{
	const Hba *old = hba_keep_current();

	control_attach_slot(*(const int *) arg);
	return hba_install(result_part(&results_checked, RESULT_RULES), error,
					   error_size) &&
		   hba_claims_check_change(store_pin(), old, warning, error,
								   error_size);
}

/* Append the warnings of hba_lint(), and log all warnings about the rules. */
static void
warn(Buf *warnings)
{
	Bytes text;

	if (hba_current() != NULL)
		hba_lint(hba_current(), warnings);
	else if (guc_unused_rules_warning() != NULL)
		elog_warning("%s", guc_unused_rules_warning());
	for (Cursor cur = cursor_make(buf_bytes(warnings));
		 cursor_get_bytes(&cur, &text);)
		elog_warning("%.*s", (int) text.len, text.data);
}

/* See module_try(). */
static uint64_t
try_module(ModuleTrial *trial, const char *location, char *error,
		   size_t error_size)
{
	char why[1024];
	uint64_t functions = check_option_paths(trial->settings, why, sizeof(why)) ?
							 module_try(trial, why, sizeof(why)) :
							 0;

	if (functions == 0)
		snprintf(error, error_size, "%s: module %s: %s", location,
				 trial->module, why);
	return functions;
}

/*
 * No option may lead into an encrypted data directory.  This is checked before
 * the module runs, so every value that looks like an absolute path counts.
 */
static bool
check_option_paths(Bytes settings, char *error, size_t error_size)
{
	Cursor options = cursor_make(settings);
	char path[PATH_MAX];
	Bytes name;
	Bytes value;

	while (module_setting_next(&options, &name, &value))
	{
		if (!bytes_has_prefix(value, "/"))
			continue;
		snprintf(path, sizeof(path), "%.*s", (int) value.len, value.data);
		if (!guc_check_location("option", path, error, error_size))
			return false;
	}
	return true;
}

/* Each input has the position, because the order of modules decides. */
static void
describe_module(const ModuleTrial *trial, uint32_t position, Buf *inputs)
{
	Cursor options = cursor_make(buf_bytes(&trial->options));
	MemberPolicyInput input = {.part = MEMBER_POLICY_MODULES};
	Bytes option = BYTES_EMPTY;
	Buf text = {0};

	do
	{
		text.len = 0;
		buf_printf(&text, "%" PRIu32 " %s ", position, trial->module);
		buf_put_bytes(&text, option);
		input.text = buf_bytes(&text);
		memberpolicy_add_input(inputs, &input);
	} while (module_setting_next(&options, &option, &input.path));
	buf_free(&text);
}

static void
list_module(const ModuleTrial *trial, int line, Buf *modules)
{
	ModuleInfo info = {
		.name = bytes_from_cstr(trial->module),
		.settings = trial->settings,
		.line = (uint32_t) line,
		.sandbox = bytes_from_cstr(trial->sandbox),
	};

	module_info_add(modules, &info);
}
