/*
 * auth_ldap.c
 *    Authentication method: an LDAP directory checks the password.
 *
 * The name of the user's entry is made from the user name (prefix and suffix),
 * or searched for (basedn).  A bind with this name and the password shows
 * whether the password is right.
 *
 * Many names lead to one entry, because directories ignore case and spaces, and
 * a filter may match several attributes.  The server compares bytes, so it gets
 * the name that the entry has in the directory.
 *
 * With group_basedn, the groups of the user determine the roles.  Otherwise the
 * server stores the user and the roles.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <claviger/source.h>

#include "directory.h"
#include "names.h"

#define MAX_URIS 8

/* A longer user name is a token, which the directory must not see. */
#define MAX_USER_BYTES 256

static const ClavSetting settings[] = {
	{"uri", CLAV_STRING, NULL,
	 "Servers, ldaps://HOST:PORT or ldap://HOST:PORT, separated by spaces."},
	{"starttls", CLAV_BOOL, "off", "Encrypt connections to ldap:// addresses."},
	{"ca_file", CLAV_FILE, "",
	 "CA certificates for verifying the servers; default: the system CAs."},
	{"insecure", CLAV_BOOL, "off",
	 "Allow sending passwords to remote hosts without encryption."},
	{"timeout_ms", CLAV_INT, "3000",
	 "Timeout for connecting and for each operation; divided by the number of servers.",
	 1, 600000},
	{"prefix", CLAV_STRING, "",
	 "Text before the user name in the DN of the user's entry, such as uid=."},
	{"suffix", CLAV_STRING, "",
	 "Text after the user name in the DN of the user's entry."},
	{"basedn", CLAV_STRING, "",
	 "Search for the user below this entry instead of using prefix and suffix."},
	{"binddn", CLAV_STRING, "",
	 "Bind as this entry for searches; default: anonymous."},
	{"bindpasswd_file", CLAV_LOCAL_FILE, "",
	 "File whose first line is the password of binddn."},
	{"searchattribute", CLAV_STRING, "uid",
	 "Attribute that holds the user name."},
	{"searchfilter", CLAV_STRING, "",
	 "Search filter with $username; default: match the user name against searchattribute."},
	{"label_attribute", CLAV_STRING, "",
	 "Attribute with a readable label, which is shown beside the user name."},
	{"group_basedn", CLAV_STRING, "",
	 "Search for groups below this entry; each group gives the user a role."},
	{"group_filter", CLAV_STRING, "(member=$dn)",
	 "Filter for a user's groups, with $dn or $username."},
	{"group_attribute", CLAV_STRING, "cn",
	 "Attribute that holds the name of the group."},
	{NULL, CLAV_STRING, NULL, NULL}};

static char *uris[MAX_URIS];
static int nuris;

/* with $username: a filter if basedn is set, otherwise the name of an entry */
static char *user_template;

static char bind_password[256];

static bool settings_fit(void);
static bool take_uris(void);
static bool is_safe(const char *uri);
static bool make_user_template(void);
static bool read_bind_password(void);
static ClavResult ask(const char *uri, const ClavLogin *login,
					  ClavGrant *grant);
static ClavResult find_entry(LDAP *ld, const char *user, char **dn);
static bool read_name(LDAP *ld, const char *dn, char **name);
static ClavResult check_name(LDAP *ld, const char *typed, const char *name,
							 const char *dn);
static ClavResult grant_groups(LDAP *ld, const char *user, const char *dn,
							   ClavGrant *grant);
static void grant_label(LDAP *ld, const char *dn, ClavGrant *grant);
static bool bind_for_search(LDAP *ld);
static bool is_set(const char *setting);

static void
declare(void)
{
	char *list = strdup(clav_setting("uri"));

	for (char *rest = list; rest != NULL;)
		clav_need_url(strsep(&rest, " "));
	free(list);
}

static bool
start(void)
{
	static const char *const conditions[] = {"prefix", "suffix", "basedn",
											 "searchattribute", "searchfilter"};

	if (!settings_fit() || !take_uris())
		return false;
	for (size_t i = 0; i < sizeof(conditions) / sizeof(*conditions); i++)
		clav_declare_condition(conditions[i], clav_setting(conditions[i]));
	/* the other servers are replicas of the first */
	source_declare_url(CLAV_PASSWORDS, uris[0]);
	/* silent servers must leave time for the last one before module_timeout */
	directory_init((clav_setting_int("timeout_ms") + nuris - 1) / nuris);
	return make_user_template() && (!is_set("binddn") || read_bind_password());
}

/* Try the servers in turn until one of them decides. */
static ClavResult
authenticate(const ClavLogin *login, ClavGrant *grant)
{
	static int current;
	size_t user_bytes = strlen(clav_login_user(login));

	if (user_bytes == 0 || user_bytes > MAX_USER_BYTES)
		return CLAV_NOT_MINE;
	/* an empty password makes an anonymous bind, which succeeds */
	if (clav_login_password(login)[0] == '\0')
		return CLAV_REFUSED;
	for (int i = 0; i < nuris; i++)
	{
		ClavResult result = ask(uris[current], login, grant);

		if (result != CLAV_UNAVAILABLE)
			return result;
		/* later logins begin with the next server, too */
		current = (current + 1) % nuris;
	}
	return CLAV_UNAVAILABLE;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "auth_ldap",
	.text = "Checks passwords against an LDAP directory.",
	.settings = settings,
	.declare = declare,
	.start = start,
	.authenticate = authenticate,
};

/* ---- settings ---- */

/* Check the settings that depend on each other, and log a conflict. */
static bool
settings_fit(void)
{
	const char *prefix = clav_setting("prefix");
	const char *fault = NULL;

	if (is_set("basedn") == (is_set("prefix") || is_set("suffix")))
		fault =
			"either basedn, or prefix and suffix, must be set to locate users";
	else if (!is_set("basedn") &&
			 (strcmp(prefix + strcspn(prefix, "="), "=") != 0 ||
			  clav_setting("suffix")[0] != ','))
		fault =
			"prefix must be ATTRIBUTE=, and suffix must begin with a comma; or use basedn";
	else if (is_set("searchfilter") &&
			 strstr(clav_setting("searchfilter"), "$username") == NULL)
		fault = "searchfilter must contain $username";
	else if (is_set("binddn") != is_set("bindpasswd_file"))
		fault = "binddn and bindpasswd_file must be set together";
	if (fault != NULL)
		clav_log(CLAV_ERROR, "%s", fault);
	return fault == NULL;
}

/* Split the setting `uri` at its spaces, and check each URI. */
static bool
take_uris(void)
{
	char *rest = strdup(clav_setting("uri"));
	char *uri;

	while (rest != NULL && (uri = strsep(&rest, " ")) != NULL)
	{
		if (uri[0] == '\0')
			continue;
		if (nuris == MAX_URIS)
		{
			clav_log(CLAV_ERROR, "uri names more than %d servers", MAX_URIS);
			return false;
		}
		if (!is_safe(uri))
			return false;
		uris[nuris++] = uri;
	}
	if (nuris == 0)
		clav_log(CLAV_ERROR, "uri names no server");
	return nuris > 0;
}

/* Does a password get to this server without being read by others? */
static bool
is_safe(const char *uri)
{
	LDAPURLDesc *url;
	const char *fault = NULL;

	if (ldap_url_parse(uri, &url) != LDAP_URL_SUCCESS)
	{
		clav_log(CLAV_ERROR, "uri: \"%s\" is not an LDAP server address", uri);
		return false;
	}
	if (url->lud_host == NULL || url->lud_host[0] == '\0')
		fault = "the host name is missing";
	else if (strcmp(url->lud_scheme, "ldaps") == 0)
		fault = NULL;
	else if (strcmp(url->lud_scheme, "ldap") != 0)
		fault = "it must begin with ldaps:// or ldap://";
	else if (!clav_setting_int("starttls") && !clav_setting_int("insecure") &&
			 strcmp(url->lud_host, "localhost") != 0 &&
			 strcmp(url->lud_host, "127.0.0.1") != 0 &&
			 strcmp(url->lud_host, "::1") != 0)
		fault =
			"passwords would be sent unencrypted; use ldaps:// or starttls=on";
	if (fault != NULL)
		clav_log(CLAV_ERROR, "uri: %s: %s", uri, fault);
	ldap_free_urldesc(url);
	return fault == NULL;
}

/* Build the search filter, or the name of the entry, with $username in it. */
static bool
make_user_template(void)
{
	int len;

	if (is_set("searchfilter"))
		len = asprintf(&user_template, "%s", clav_setting("searchfilter"));
	else if (is_set("basedn"))
		len = asprintf(&user_template, "(%s=$username)",
					   clav_setting("searchattribute"));
	else
		len = asprintf(&user_template, "%s$username%s", clav_setting("prefix"),
					   clav_setting("suffix"));
	return len > 0;
}

static bool
read_bind_password(void)
{
	const char *path = clav_setting("bindpasswd_file");
	FILE *file = fopen(path, "re");
	bool is_read = file != NULL &&
				   fgets(bind_password, sizeof(bind_password), file) != NULL;

	if (file != NULL)
		fclose(file);
	bind_password[strcspn(bind_password, "\r\n")] = '\0';
	if (is_read && bind_password[0] != '\0')
		return true;
	clav_log(CLAV_ERROR, "%s contains no password", path);
	return false;
}

static bool
is_set(const char *setting)
{
	return clav_setting(setting)[0] != '\0';
}

/* ---- a login ---- */

/*
 * Check a login at one server: find the user's entry, bind as that entry, and
 * fill the grant.  A wrong password names the user too, for the count of
 * failures.
 */
static ClavResult
ask(const char *uri, const ClavLogin *login, ClavGrant *grant)
{
	const char *user = clav_login_user(login);
	const char *password = clav_login_password(login);
	LDAP *ld = directory_open(uri);
	char *dn = NULL;
	char *name = NULL;
	ClavResult result;

	if (ld == NULL)
		return CLAV_UNAVAILABLE;
	result = find_entry(ld, user, &dn);
	if (result == CLAV_OK)
		result = directory_bind(ld, dn, password);
	else if (result == CLAV_REFUSED)
		/*
		 * An unknown user takes the same way as a wrong password, and about the
		 * same time.
		 */
		directory_bind(ld, clav_setting("basedn"), password);
	if (result != CLAV_UNAVAILABLE &&
		!read_name(ld, dn != NULL ? dn : clav_setting("basedn"), &name) &&
		result == CLAV_OK)
		result = CLAV_UNAVAILABLE;
	if (result == CLAV_OK)
		result = check_name(ld, user, name, dn);
	if (result == CLAV_OK && is_set("group_basedn"))
		result = grant_groups(ld, name, dn, grant);
	else if (result != CLAV_UNAVAILABLE && dn != NULL)
		clav_grant_stored_user(grant, name);
	if (result == CLAV_OK && is_set("label_attribute"))
		grant_label(ld, dn, grant);
	free(name);
	free(dn);
	directory_close(ld);
	return result;
}

/* On CLAV_OK the caller frees *dn, the name of the user's entry. */
static ClavResult
find_entry(LDAP *ld, const char *user, char **dn)
{
	char *text = names_fill(user_template, user, "");
	Found found = {.max = 2};
	bool is_complete;

	if (!is_set("basedn"))
	{
		*dn = text;
		return text == NULL ? CLAV_UNAVAILABLE : CLAV_OK;
	}
	is_complete =
		text != NULL && bind_for_search(ld) &&
		directory_search(ld, clav_setting("basedn"), text, NULL, &found);
	free(text);
	if (!is_complete)
		return CLAV_UNAVAILABLE;
	if (found.n == 1)
	{
		*dn = found.texts[0];
		return CLAV_OK;
	}
	if (found.n > 1)
		clav_log(CLAV_WARNING,
				 "several entries below %s match one user name; "
				 "the login is refused",
				 clav_setting("basedn"));
	found_free(&found);
	return CLAV_REFUSED;
}

/*
 * Read the user's name from the entry: the value of searchattribute, or the one
 * between prefix and suffix.  The caller frees *name, which stays NULL unless
 * there is exactly one.  Returns false if the server fails.
 */
static bool
read_name(LDAP *ld, const char *dn, char **name)
{
	const char *attribute =
		is_set("basedn") ? clav_setting("searchattribute") : NULL;
	Found found = {.max = 2};

	if (!bind_for_search(ld) || !directory_read(ld, dn, attribute, &found))
		return false;
	if (found.n == 1)
		*name = attribute != NULL ? strdup(found.texts[0]) :
									names_first_value(found.texts[0]);
	found_free(&found);
	return true;
}

/*
 * The entry's name must itself lead to this entry and to no other.  Otherwise
 * users who may edit their entries could take the name of somebody else.
 */
static ClavResult
check_name(LDAP *ld, const char *typed, const char *name, const char *dn)
{
	char *other = NULL;
	ClavResult result = name == NULL ? CLAV_REFUSED : CLAV_OK;

	if (result == CLAV_OK && is_set("basedn") && strcmp(typed, name) != 0)
		result = find_entry(ld, name, &other);
	if (other != NULL && strcmp(other, dn) != 0)
		result = CLAV_REFUSED;
	free(other);
	if (result == CLAV_REFUSED)
		clav_log(
			CLAV_WARNING,
			"the login is refused: the entry \"%s\" must be readable and have "
			"one user name, which no other entry has",
			dn);
	return result;
}

/*
 * Give the user a role for each group.  The connection is bound as the user,
 * and stays so without binddn.
 */
static ClavResult
grant_groups(LDAP *ld, const char *user, const char *dn, ClavGrant *grant)
{
	char *filter = names_fill(clav_setting("group_filter"), user, dn);
	Found groups = {.max = FOUND_LIMIT};
	bool is_complete =
		filter != NULL && bind_for_search(ld) &&
		directory_search(ld, clav_setting("group_basedn"), filter,
						 clav_setting("group_attribute"), &groups);

	free(filter);
	if (!is_complete)
		return CLAV_UNAVAILABLE;
	if (groups.n == groups.max)
	{
		clav_log(CLAV_ERROR,
				 "a user has %d groups or more; group_filter must select those "
				 "that are roles",
				 groups.max);
		found_free(&groups);
		return CLAV_REFUSED;
	}
	clav_grant_user(grant, user);
	for (int i = 0; i < groups.n; i++)
		clav_grant_role(grant, groups.texts[i]);
	found_free(&groups);
	return CLAV_OK;
}

/*
 * Report the first value of label_attribute.  A label decides nothing, so the
 * login succeeds even if it cannot be read.
 */
static void
grant_label(LDAP *ld, const char *dn, ClavGrant *grant)
{
	Found found = {.max = 1};

	if (directory_read(ld, dn, clav_setting("label_attribute"), &found) &&
		found.n > 0)
		clav_grant_label(grant, found.texts[0]);
	found_free(&found);
}

/* Without binddn, the connection stays as it is. */
static bool
bind_for_search(LDAP *ld)
{
	ClavResult result =
		!is_set("binddn") ?
			CLAV_OK :
			directory_bind(ld, clav_setting("binddn"), bind_password);

	if (result == CLAV_REFUSED)
		clav_log(CLAV_ERROR, "the directory rejected binddn or its password");
	return result == CLAV_OK;
}
