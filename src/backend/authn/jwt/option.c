/*
 * option.c
 *    The options of auth_token =
 *    "jwt,pub-key=F,priv-key=F,sign-method=M,ttl=5m".
 *
 * As in etcd, an empty value counts as a missing option, and an unknown option
 * is a warning.  Unlike etcd we refuse a ttl below one second, because its
 * tokens would expire before the client could use them.
 */
#include "server.h"

/* lib and utils */
#include "lib/errtext.h"
#include "lib/units.h"

/* this layer and below */
#include "jwt_internal.h"

#define NS_PER_SEC INT64_C(1000000000)
#define DEFAULT_TTL "5m"
#define ALG_NAMES \
	"RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512, EdDSA, " \
	"HS256, HS384 or HS512"

typedef enum OptionName
{
	OPTION_PUB_KEY,
	OPTION_PRIV_KEY,
	OPTION_SIGN_METHOD,
	OPTION_TTL,
	OPTION_COUNT
} OptionName;

static const char *const names[OPTION_COUNT] = {"pub-key", "priv-key",
												"sign-method", "ttl"};

static bool take_option(char *option, const char *values[OPTION_COUNT],
						char *text, size_t text_size);
static bool parse_ttl(const char *value, int64_t *ttl_sec);

/* An option with an empty value counts as missing. */
bool
token_jwt_parse_options(char *setting, JwtOptions *options, char *text,
						size_t text_size)
{
	const char *values[OPTION_COUNT] = {NULL};
	char *rest = setting;
	char *option = strsep(&rest, ",");

	text[0] = '\0';
	if (strcmp(option, "jwt") != 0)
		return errtext_fail(text, text_size, "\"%s\" is not jwt", option);
	while ((option = strsep(&rest, ",")) != NULL)
	{
		if (!take_option(option, values, text, text_size))
			return false;
	}
	for (int i = 0; i < OPTION_COUNT; i++)
	{
		if (values[i] != NULL && values[i][0] == '\0')
			values[i] = NULL;
	}
	if (values[OPTION_SIGN_METHOD] == NULL)
		return errtext_fail(text, text_size,
							"sign-method is missing: " ALG_NAMES);
	options->alg = jws_alg_find(values[OPTION_SIGN_METHOD]);
	if (options->alg == NULL)
		return errtext_fail(text, text_size,
							"sign-method \"%s\" is not one of " ALG_NAMES,
							values[OPTION_SIGN_METHOD]);
	/* as in etcd, no time means the default */
	if (values[OPTION_TTL] == NULL || strcmp(values[OPTION_TTL], "0") == 0 ||
		strcmp(values[OPTION_TTL], "0s") == 0)
		values[OPTION_TTL] = DEFAULT_TTL;
	if (!parse_ttl(values[OPTION_TTL], &options->ttl_sec))
		return errtext_fail(text, text_size,
							"ttl \"%s\" is not a time of 1s or more, "
							"such as 30s, 5m or 1h30m",
							values[OPTION_TTL]);
	options->pub_key = values[OPTION_PUB_KEY];
	options->priv_key = values[OPTION_PRIV_KEY];
	return true;
}

/* Reads name=value; an unknown name leaves a warning in text. */
static bool
take_option(char *option, const char *values[OPTION_COUNT], char *text,
			size_t text_size)
{
	char *value = strchr(option, '=');

	if (value == NULL || strchr(value + 1, '=') != NULL)
		return errtext_fail(text, text_size, "\"%s\" is not OPTION=VALUE",
							option);
	*value++ = '\0';
	for (int i = 0; i < OPTION_COUNT; i++)
	{
		if (strcmp(option, names[i]) != 0)
			continue;
		if (values[i] != NULL)
			return errtext_fail(text, text_size,
								"%s is specified more than once", option);
		values[i] = value;
		return true;
	}
	snprintf(text, text_size, "option \"%s\" is unknown and has no effect",
			 option);
	return true;
}

/* A part of a second counts as a whole one. */
static bool
parse_ttl(const char *value, int64_t *ttl_sec)
{
	int64_t ns;

	if (!unit_parse(UNIT_TIME, value, &ns) || ns < NS_PER_SEC)
		return false;
	*ttl_sec = ns / NS_PER_SEC + (ns % NS_PER_SEC != 0);
	return true;
}
