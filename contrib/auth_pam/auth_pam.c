/*
 * auth_pam.c
 *    Authentication method: PAM checks the password and the account.
 *
 * The modules of the PAM service run inside this process.  If one of them
 * hangs, nothing here can stop it; the server kills the process after its time
 * limit.
 */
#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <security/pam_appl.h>

#include <claviger/roles.h>

/* A longer user name is a token, which PAM must not see. */
#define MAX_USER_BYTES 256

static const ClavSetting settings[] = {
	{"service", CLAV_STRING, "claviger", "Name of the PAM service."},
	{"confdir", CLAV_LOCAL_FILE, "",
	 "Directory that contains the service's PAM file; default: the system directory."},
	{"role", CLAV_STRING, "",
	 "Comma-separated roles for all users; default: each user's stored roles."},
	{NULL, CLAV_STRING, NULL, NULL}};

static pam_handle_t *begin(const char *user, const char *password);
static int converse(int n, const struct pam_message **prompts,
					struct pam_response **responses, void *password);
static void ignore_delay(int result, unsigned usec, void *password);
static int check(pam_handle_t *pam, const char *address);
static ClavResult result_of(pam_handle_t *pam, int rc);
static bool grant_user(pam_handle_t *pam, ClavGrant *grant);

/* Fails if PAM has no rules for the service. */
static bool
start(void)
{
	pam_handle_t *pam = begin("nobody", "");
	char source[256];

	snprintf(source, sizeof(source), "pam:%s", clav_setting("service"));
	clav_declare_method(CLAV_PASSWORDS, source);
	clav_declare_condition("confdir", clav_setting("confdir"));
	if (pam != NULL)
		pam_end(pam, PAM_SUCCESS);
	return pam != NULL;
}

/* Check the password and the account in one PAM transaction. */
static ClavResult
authenticate(const ClavLogin *login, ClavGrant *grant)
{
	const char *user = clav_login_user(login);
	const char *password = clav_login_password(login);
	pam_handle_t *pam;
	ClavResult result;
	int rc;

	if (user[0] == '\0' || strlen(user) > MAX_USER_BYTES)
		return CLAV_NOT_MINE;
	/* some PAM modules truncate longer passwords */
	if (password[0] == '\0' || strlen(password) >= PAM_MAX_RESP_SIZE)
		return CLAV_REFUSED;
	pam = begin(user, password);
	if (pam == NULL)
		return CLAV_UNAVAILABLE;
	rc = check(pam, clav_login_address(login));
	result = result_of(pam, rc);
	/* a wrong password names the user too, for the count of failures */
	if (result != CLAV_UNAVAILABLE && !grant_user(pam, grant))
		result = CLAV_UNAVAILABLE;
	pam_end(pam, rc);
	return result;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "auth_pam",
	.text = "PAM checks the password and the account.",
	.settings = settings,
	.unconfined =
		"PAM runs programs, and uses files and services of its own choice",
	.start = start,
	.authenticate = authenticate,
};

/* The password must live until pam_end().  NULL after clav_log(). */
static pam_handle_t *
begin(const char *user, const char *password)
{
	const char *service = clav_setting("service");
	const char *confdir = clav_setting("confdir");
	struct pam_conv conversation = {.conv = converse,
									.appdata_ptr = (void *) password};
	pam_handle_t *pam = NULL;
	int rc = pam_start_confdir(service, user, &conversation,
							   confdir[0] == '\0' ? NULL : confdir, &pam);

	if (rc == PAM_SUCCESS)
		return pam;
	clav_log(CLAV_ERROR, "PAM could not start the service \"%s\": %s", service,
			 pam_strerror(pam, rc));
	return NULL;
}

/*
 * The conversation function, which PAM modules call with prompts for the user.
 * A prompt without echo gets the password, and a prompt with echo an empty
 * response.  The PAM module wipes and frees the responses.  It takes NULL for a
 * failure.
 */
static int
converse(int n, const struct pam_message **prompts,
		 struct pam_response **responses, void *password)
{
	if (n <= 0 || n > PAM_MAX_NUM_MSG)
		return PAM_CONV_ERR;
	*responses = calloc((size_t) n, sizeof(**responses));
	if (*responses == NULL)
		return PAM_BUF_ERR;
	for (int i = 0; i < n; i++)
	{
		if (prompts[i]->msg_style == PAM_PROMPT_ECHO_OFF)
			(*responses)[i].resp = strdup(password);
		else if (prompts[i]->msg_style == PAM_PROMPT_ECHO_ON)
			(*responses)[i].resp = strdup("");
	}
	return PAM_SUCCESS;
}

/* Returns a result of PAM. */
static int
check(pam_handle_t *pam, const char *address)
{
	int rc = PAM_SUCCESS;

	/* without PAM_RHOST, PAM modules take the client for a local one */
	if (strcmp(address, "local") != 0)
		rc = pam_set_item(pam, PAM_RHOST, address);
	if (rc == PAM_SUCCESS)
		rc = pam_set_item(pam, PAM_FAIL_DELAY, (const void *) ignore_delay);
	/* without the flag, an account that has no password may take any */
	if (rc == PAM_SUCCESS)
		rc = pam_authenticate(pam, PAM_SILENT | PAM_DISALLOW_NULL_AUTHTOK);
	if (rc == PAM_SUCCESS)
		rc = pam_acct_mgmt(pam, PAM_SILENT | PAM_DISALLOW_NULL_AUTHTOK);
	return rc;
}

/*
 * PAM would sleep for some seconds after a wrong password.  Other logins would
 * have to wait for that, because they need this process.
 */
static void
ignore_delay(int result, unsigned usec, void *password)
{
}

/* Tell a refused login from a failure of PAM, which is logged. */
static ClavResult
result_of(pam_handle_t *pam, int rc)
{
	switch (rc)
	{
		case PAM_SUCCESS:
			return CLAV_OK;
		case PAM_AUTH_ERR:
		case PAM_USER_UNKNOWN:
		case PAM_MAXTRIES:
		case PAM_PERM_DENIED:
		case PAM_ACCT_EXPIRED:
		case PAM_NEW_AUTHTOK_REQD:
		case PAM_AUTHTOK_EXPIRED:
			return CLAV_REFUSED;
		default:
			clav_log(CLAV_ERROR, "PAM could not check a login: %s",
					 pam_strerror(pam, rc));
			return CLAV_UNAVAILABLE;
	}
}

/*
 * PAM modules may replace the name that the client gave by the one of the
 * account.  Many do not, although their directory ignores case.  So the
 * system's user database has the last word, if it knows the account.
 */
static bool
grant_user(pam_handle_t *pam, ClavGrant *grant)
{
	const void *user = NULL;
	int rc = pam_get_item(pam, PAM_USER, &user);
	const char *roles = clav_setting("role");
	const struct passwd *account;

	if (rc != PAM_SUCCESS || user == NULL)
	{
		clav_log(CLAV_ERROR, "PAM did not return a user name");
		return false;
	}
	errno = 0;
	if ((account = getpwnam(user)) != NULL)
		user = account->pw_name;
	else if (errno != 0 && errno != ENOENT && errno != ESRCH)
	{
		clav_log(CLAV_ERROR, "could not query the system user database: %s",
				 strerror(errno));
		return false;
	}
	if (roles[0] == '\0')
		clav_grant_stored_user(grant, user);
	else
	{
		clav_grant_user(grant, user);
		roles_give_all(grant, roles, ",");
	}
	return true;
}
