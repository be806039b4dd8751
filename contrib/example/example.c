/*
 * example.c
 *    A module to begin with: guests with one common password.
 *
 * A user whose name begins with "guest-" may log in with the password in a
 * file.  A guest gets the role that the setting `role` names.
 * doc/internals/extending.md explains this file.
 */
#include <stdio.h>
#include <string.h>

#include <openssl/crypto.h>

#include <claviger/module.h>

#define PREFIX "guest-"

static char password[256];

static const ClavSetting settings[] = {
	{"password_file", CLAV_FILE, NULL,
	 "File whose first line is the password of all guests."},
	{"role", CLAV_STRING, "guest", "Role that guests get."},
	{NULL, CLAV_STRING, NULL, NULL}};

static const ClavMetric metrics[] = {{"guests_total", "Logins of guests."},
									 {NULL, NULL}};

/* Read the common password from the first line of password_file. */
static bool
start(void)
{
	FILE *file = fopen(clav_setting("password_file"), "re");
	bool is_read =
		file != NULL && fgets(password, sizeof(password), file) != NULL;

	clav_declare_method(CLAV_PASSWORDS, clav_setting("password_file"));
	if (file != NULL)
		fclose(file);
	password[strcspn(password, "\r\n")] = '\0';
	if (is_read && password[0] != '\0')
		return true;
	clav_log(CLAV_ERROR, "%s contains no password",
			 clav_setting("password_file"));
	return false;
}

/* Accept any name with the guests' prefix if the password is the common one. */
static ClavResult
authenticate(const ClavLogin *login, ClavGrant *grant)
{
	const char *user = clav_login_user(login);
	const char *shown = clav_login_password(login);

	if (strncmp(user, PREFIX, strlen(PREFIX)) != 0)
		return CLAV_NOT_MINE;
	/* strcmp() would show by its time how many characters are right */
	if (strlen(shown) != strlen(password) ||
		CRYPTO_memcmp(shown, password, strlen(password)) != 0)
		return CLAV_REFUSED;
	clav_grant_user(grant, user);
	clav_grant_role(grant, clav_setting("role"));
	clav_count("guests_total", 1);
	return CLAV_OK;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "example",
	.text = "Lets guests log in with a shared password.",
	.settings = settings,
	.metrics = metrics,
	.start = start,
	.authenticate = authenticate,
};
