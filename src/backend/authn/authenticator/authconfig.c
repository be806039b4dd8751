/*
 * authconfig.c
 *    The configuration that the authenticator has in force: the keys of JWTs,
 *    the HBA rules, and the modules.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/hba/hba_check.h"
#include "authn/tokencache.h"
#include "storage/ipc/auditfilter.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/published.h"

static JwtProvider *jwt;
static uint64_t serial = 1; /* of the HBA rules */
static uint64_t noted_hooks;
static bool has_noted_reads; /* of the modules in force */

static void note_audited_reads(void);
static void take_rules(void);

/*
 * The postmaster has checked the setting, but the files may have changed since.
 */
void
authconfig_open_jwt(uint64_t reload_generation)
{
	char text[1024];

	if (strncmp(guc_auth_token, "jwt", 3) != 0)
		return;
	/* an earlier authenticator may have had other keys */
	tokencache_reset(reload_generation);
	jwt = token_jwt_open(guc_auth_token, text, sizeof(text));
	if (jwt == NULL)
		elog_fatal("%s", text);
	if (text[0] != '\0')
		elog_warning("%s", text);
}

JwtProvider *
authconfig_jwt(void)
{
	return jwt;
}

void
authconfig_reload(uint64_t reload_generation)
{
	char error[1024];

	if (jwt != NULL)
		tokencache_reset(reload_generation);
	if (jwt != NULL && !token_jwt_reload(jwt, error, sizeof(error)))
		elog_error("keeping the previous JWT keys: %s", error);
	take_rules();
	authconfig_choose_modules();
}

/* Name all modules that the settings and the rules need. */
void
authconfig_choose_modules(void)
{
	const HbaRule *rule = NULL;

	/* the postmaster has set all bits */
	noted_hooks = UINT64_MAX;
	has_noted_reads = false;
	module_begin_choice();
	for (uint32_t i = 0; authconfig_hook_module(i) != NULL; i++)
		continue;
	while (hba_current() != NULL &&
		   (rule = hba_next_module(hba_current(), rule)) != NULL)
		(void) module_use(rule->module, rule->settings);
	module_end_choice();
	if (module_fd() >= 0)
		auxprocess_watch(module_fd());
}

/*
 * Tell the backends which hooks exist (see control_note_hooks()), and the raft
 * worker whether a module that decides about logins or requests is down.
 */
void
authconfig_note_hooks(void)
{
	uint64_t functions = guc_rbac ? 0 : MODULE_HAS(MODULE_LIMIT);
	const ModuleUse *use;
	bool is_down = false;

	for (uint32_t i = 0; (use = authconfig_hook_module(i)) != NULL; i++)
	{
		is_down |= module_cannot_start(use) &&
				   (module_has_function(use, MODULE_LIMIT) ||
					module_has_function(use, MODULE_ADMIT));
		for (uint32_t call = MODULE_START; call < MODULE_BITS; call++)
			functions |= module_has_function(use, call) ? MODULE_HAS(call) : 0;
	}
	if (functions != noted_hooks)
		control_note_hooks(functions);
	noted_hooks = functions;
	if (control_reports()->module_is_down != is_down)
		control_reports()->module_is_down = is_down;
	if (!has_noted_reads)
		note_audited_reads();
}

bool
authconfig_hooks_are_known(void)
{
	return has_noted_reads;
}

ModuleUse *
authconfig_hook_module(uint32_t i)
{
	const HbaModule *hook = hba_hook_module(i);

	return hook == NULL ? NULL : module_use(hook->module, hook->settings);
}

uint64_t
authconfig_hba_serial(void)
{
	return serial;
}

/*
 * Publish the prefixes that the audit sinks want, if all modules have started.
 * Until then the former ones stay, so those that a reload keeps have no gap.
 */
static void
note_audited_reads(void)
{
	const ModuleUse *use;
	Buf all = {0};

	for (uint32_t i = 0; (use = authconfig_hook_module(i)) != NULL; i++)
	{
		if (!module_has_started(use))
			return;
	}
	for (uint32_t i = 0; (use = authconfig_hook_module(i)) != NULL; i++)
	{
		const Bytes prefixes = module_read_prefixes(use);

		buf_append(&all, prefixes.data, prefixes.len);
	}
	auditfilter_publish(buf_bytes(&all));
	buf_free(&all);
	has_noted_reads = true;
}

/* Take over the HBA rules that the postmaster has published. */
static void
take_rules(void)
{
	char error[1024];
	Buf text;

	buf_init(&text, NULL);
	/* the postmaster has parsed the same text */
	if (!published_get(PUBLISHED_HBA, &text))
		elog_error("could not reload the HBA rules");
	else if (hba_is_installed(buf_bytes(&text)))
		elog_debug("the HBA rules have not changed");
	else if (!hba_install(buf_bytes(&text), error, sizeof(error)))
		elog_error("keeping the previous HBA rules: %s", error);
	else
	{
		serial++;
		/* another module may now decide about a token */
		sessionauth_invalidate_all();
	}
	buf_free(&text);
}
