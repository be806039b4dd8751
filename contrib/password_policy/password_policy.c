/*
 * password_policy.c
 *    Refuses new passwords that are easy to guess.
 *
 * The client learns all that is wrong with its password in one sentence, which
 * begins "the password must" and never shows the password.
 */
/* system */
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <wctype.h>

/* libraries */
#include <crack.h>

#include <claviger/module.h>

/* this module */
#include "dictionary.h"
#include "text.h"

/* The name "al" may be in a password: it is in too many words. */
#define MIN_NAME_CHARS 3
/* cracklib works in buffers of 1 kB, and doubles the name */
#define MAX_CRACKLIB_NAME_BYTES 255
#define NCLASSES 4

static char demands[1024]; /* the missed requirements, for the client */

static const ClavSetting settings[] = {
	{"min_length", CLAV_INT, "12",
	 "Minimum number of characters in a password.", 1, TEXT_MAX_CHARS},
	{"min_classes", CLAV_INT, "0",
	 "Minimum number of character classes in a password (lowercase letters, uppercase letters, digits, others).",
	 0, NCLASSES},
	{"dictionary", CLAV_FILE, "", "File of forbidden passwords, one per line."},
	{"cracklib", CLAV_BOOL, "off", "Also check passwords with cracklib."},
	{"cracklib_dictionary", CLAV_LOCAL_STRING,
	 "/var/cache/cracklib/cracklib_dict",
	 "Path of the cracklib dictionary, without the .pwd suffix."},
	{NULL, CLAV_STRING, NULL, NULL}};

static void demand(const char *format, ...)
	__attribute__((format(printf, 1, 2)));
static int count_classes(const wchar_t *text);
static bool has_name(const wchar_t *password, const char *user);
static const char *ask_cracklib(const char *password, const char *user);
static bool cracklib_works(void);

/* The dictionary of cracklib has several files, and may be compressed. */
static void
declare(void)
{
	static const char *const endings[] = {"hwm", "pwd", "pwd.gz", "pwi", NULL};
	char path[PATH_MAX];

	for (int i = 0; endings[i] != NULL && clav_setting_int("cracklib"); i++)
	{
		snprintf(path, sizeof(path), "%s.%s",
				 clav_setting("cracklib_dictionary"), endings[i]);
		clav_need_file(path, CLAV_READ);
	}
}

static bool
start(void)
{
	return text_init() &&
		   (clav_setting("dictionary")[0] == '\0' ||
			dictionary_load(clav_setting("dictionary"))) &&
		   (!clav_setting_int("cracklib") || cracklib_works());
}

/*
 * Check a new password.  A refusal lists all requirements that the password
 * misses.
 */
static ClavResult
check_password(const ClavLogin *wish)
{
	const char *text = clav_login_password(wish);
	const char *user = clav_login_user(wish);
	int min_length = (int) clav_setting_int("min_length");
	int min_classes = (int) clav_setting_int("min_classes");
	Chars password;
	size_t length = text_decode(text, password);
	const char *reason = NULL;

	demands[0] = '\0';
	if (length < (size_t) min_length)
		demand("have at least %d characters", min_length);
	if (length > TEXT_MAX_CHARS)
		demand("have at most %d characters", TEXT_MAX_CHARS);
	if (count_classes(password) < min_classes)
		demand(
			"have characters of %d of these kinds: lower-case letters, upper-case letters, "
			"digits, others",
			min_classes);
	text_to_lower(password);
	if (has_name(password, user))
		demand("not contain the name of the user");
	if (dictionary_has(password))
		demand("not be one that many people use");
	explicit_bzero(password, sizeof(password));
	/* cracklib's reason would often repeat one that we have */
	if (demands[0] == '\0' && clav_setting_int("cracklib"))
		reason = ask_cracklib(text, user);
	if (reason != NULL && !cracklib_works())
		return CLAV_UNAVAILABLE;
	if (reason != NULL)
		demand("be harder to guess: %s", reason);
	if (demands[0] == '\0')
		return CLAV_OK;
	clav_explain("the password must %s", demands);
	return CLAV_REFUSED;
}

/* Add to the sentence for the client. */
static void
demand(const char *format, ...)
{
	size_t used = strlen(demands);
	va_list args;

	if (used > 0)
		used +=
			(size_t) snprintf(demands + used, sizeof(demands) - used, ", and ");
	va_start(args, format);
	vsnprintf(demands + used, sizeof(demands) - used, format, args);
	va_end(args);
}

/* A letter without case, such as a Chinese one, is of the kind "others". */
static int
count_classes(const wchar_t *text)
{
	bool has[NCLASSES] = {false};

	for (; *text != L'\0'; text++)
	{
		wint_t c = (wint_t) *text;

		has[iswlower(c) ? 0 : iswupper(c) ? 1 : iswdigit(c) ? 2 : 3] = true;
	}
	return has[0] + has[1] + has[2] + has[3];
}

/* password is in lower case. */
static bool
has_name(const wchar_t *password, const char *user)
{
	Chars name;

	if (text_decode(user, name) < MIN_NAME_CHARS)
		return false;
	text_to_lower(name);
	return wcsstr(password, name) != NULL;
}

/* ---- cracklib ---- */

/* Returns what is wrong with the password, or NULL. */
static const char *
ask_cracklib(const char *password, const char *user)
{
	char name[MAX_CRACKLIB_NAME_BYTES + 1];

	snprintf(name, sizeof(name), "%s", user);
	return FascistCheckUser(password, clav_setting("cracklib_dictionary"), name,
							NULL);
}

/*
 * cracklib refuses each password if it cannot read its dictionary.  So try one
 * that is good.
 */
static bool
cracklib_works(void)
{
	const char *reason = ask_cracklib("vW9#kq7ZtB!x2", "nobody");

	if (reason == NULL)
		return true;
	clav_log(CLAV_ERROR, "cracklib cannot use the dictionary %s: %s",
			 clav_setting("cracklib_dictionary"), reason);
	return false;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "password_policy",
	.text = "Rejects new passwords that are easy to guess.",
	.settings = settings,
	/*
	 * passwords change rarely, and a large dictionary should be in memory once
	 */
	.max_processes = 1,
	.declare = declare,
	.start = start,
	.check_password = check_password,
};
