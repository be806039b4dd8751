/*
 * t_token_jwt.c
 *    JSON Web Tokens: made and checked with each algorithm, and refused for
 *    each reason; keys in all forms, and their exchange.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>
#include <cmocka.h>

/* libraries */
#include <jwt.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>

/* lib and utils */
#include "lib/base64.h"

/* this layer and below */
#include "authn/fingerprint.h"
#include "authn/jwt/token_jwt.h"
#include "claviger/jose.h"

#include "jwt_vectors.h"

#define NOW INT64_C(1700000000)
#define TTL 300

/* the secret of HS256, in hmac.key */
#define SECRET "0123456789abcdef0123456789abcdef"

#define BAD_SIGNATURE "the signature does not match any known key"
#define BAD_ALG "the header's alg is not the configured one"
#define BAD_BASE64 "a part of the token is not base64url"
#define TWICE "the header has a duplicate member"
#define BAD_PARTS "the token does not have three parts"

/* tests run in here, so that settings hold short names */
static char dir[] = "/tmp/t_token_jwt.XXXXXX";

static const struct
{
	const char *alg;
	const char *key;   /* KEY.pem and KEY.pub */
	const char *other; /* another of the same kind */
} kinds[] = {
	{"RS256", "rsa", "rsa2"},	{"RS384", "rsa", "rsa2"},
	{"RS512", "rsa", "rsa2"},	{"PS256", "rsa", "rsa2"},
	{"PS384", "rsa", "rsa2"},	{"PS512", "rsa", "rsa2"},
	{"ES256", "p256", "p256b"}, {"ES384", "p384", "p384b"},
	{"ES512", "p521", "p521b"}, {"EdDSA", "ed", "edb"},
	{"HS256", "hmac", "hmac2"}, {"HS384", "hmac", "hmac2"},
	{"HS512", "hmac", "hmac2"},
};

/* ---- files and commands ---- */

static void run(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

static void
run(const char *fmt, ...)
{
	char command[4096];
	va_list args;

	va_start(args, fmt);
	vsnprintf(command, sizeof(command), fmt, args);
	va_end(args);
	if (system(command) != 0)
		fail_msg("failed: %s", command);
}

static void
write_file(const char *name, const void *data, size_t len)
{
	FILE *file = fopen(name, "w");

	assert_non_null(file);
	assert_int_equal(fwrite(data, 1, len, file), len);
	assert_int_equal(fclose(file), 0);
}

static size_t
read_file(const char *name, void *data, size_t size)
{
	FILE *file = fopen(name, "r");
	size_t len;

	assert_non_null(file);
	len = fread(data, 1, size, file);
	fclose(file);
	return len;
}

static int
make_keys(void **state)
{
	static const char *const rsa[] = {"rsa", "rsa2"};
	static const char *const ec[][2] = {
		{"p256", "P-256"},	{"p256b", "P-256"}, {"p384", "P-384"},
		{"p384b", "P-384"}, {"p521", "P-521"},	{"p521b", "P-521"},
	};

	if (mkdtemp(dir) == NULL || chdir(dir) != 0)
		return -1;
	for (size_t i = 0; i < lengthof(rsa); i++)
		run("openssl genpkey -quiet -algorithm RSA -out %s.pem", rsa[i]);
	for (size_t i = 0; i < lengthof(ec); i++)
		run("openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:%s "
			"-out %s.pem",
			ec[i][1], ec[i][0]);
	run("for k in ed edb; do openssl genpkey -algorithm ED25519 -out $k.pem; done");
	run("for k in *.pem; do openssl pkey -in $k -pubout -out ${k%%.pem}.pub; done");
	write_file("hmac.pem", SECRET, strlen(SECRET));
	write_file("hmac2.pem", "another secret, just as long as it", 34);
	/* not read, as in etcd */
	run("touch hmac.pub hmac2.pub");
	return 0;
}

static int
remove_keys(void **state)
{
	char command[64];

	snprintf(command, sizeof(command), "rm -rf %s", dir);
	return chdir("/") == 0 ? system(command) : -1;
}

/* ---- providers and tokens ---- */

static JwtProvider *
open_provider(const char *setting)
{
	char text[1024];
	JwtProvider *provider = token_jwt_open(setting, text, sizeof(text));

	if (provider == NULL)
		fail_msg("%s: %s", setting, text);
	assert_string_equal(text, "");
	return provider;
}

static JwtProvider *
open_kind(const char *alg, const char *key)
{
	char setting[256];

	snprintf(setting, sizeof(setting),
			 "jwt,pub-key=%s.pub,priv-key=%s.pem,sign-method=%s", key, key,
			 alg);
	return open_provider(setting);
}

static void
assert_not_opened(const char *setting, const char *reason)
{
	char text[1024];

	assert_null(token_jwt_open(setting, text, sizeof(text)));
	if (strstr(text, reason) == NULL)
		fail_msg("%s: \"%s\" instead of \"%s\"", setting, text, reason);
}

/* a token for alice with revision 7, as a string on the heap */
static char *
sign(JwtProvider *provider)
{
	Buf token;
	const char *why;

	buf_init(&token, NULL);
	if (!token_jwt_sign(provider, BYTES_LITERAL("alice"),
						&(JwtLogin) {.revision = 7}, NOW, &token, &why))
		fail_msg("%s", why);
	buf_put_u8(&token, '\0');
	return (char *) token.data;
}

static void
assert_good(JwtProvider *provider, const char *token)
{
	JwtClaims claims;
	const char *why;

	if (!token_jwt_verify(provider, bytes_from_cstr(token), NOW, &claims, &why))
		fail_msg("%s: %s", token, why);
	assert_null(why);
	assert_int_equal(claims.revision, 7);
	assert_int_equal(claims.expires_s, NOW + TTL);
	assert_int_equal(claims.user_len, 5);
	assert_memory_equal(claims.user, "alice", 5);
}

static void
assert_refused_at(JwtProvider *provider, const char *token, int64_t now_s,
				  const char *reason)
{
	JwtClaims claims;
	const char *why;

	if (token_jwt_verify(provider, bytes_from_cstr(token), now_s, &claims,
						 &why))
		fail_msg("taken instead of \"%s\": %s", reason, token);
	if (strcmp(why, reason) != 0)
		fail_msg("\"%s\" instead of \"%s\": %s", why, reason, token);
}

static void
assert_refused(JwtProvider *provider, const char *token, const char *reason)
{
	assert_refused_at(provider, token, NOW, reason);
}

static void
append_base64(char *out, const void *data, size_t len)
{
	size_t used = strlen(out);

	used += base64_encode(BASE64_URL, bytes_make(data, len), out + used);
	out[used] = '\0';
}

/*
 * A token of any header and claims with a good signature of HS256, made apart
 * from the code under test.
 */
static char *
craft(const char *header, size_t header_len, const char *claims,
	  size_t claims_len, const char *secret, size_t secret_len)
{
	static char token[64 * 1024];
	uint8_t mac[32];

	token[0] = '\0';
	append_base64(token, header, header_len);
	strcat(token, ".");
	append_base64(token, claims, claims_len);
	assert_non_null(HMAC(EVP_sha256(), secret, (int) secret_len,
						 (uint8_t *) token, strlen(token), mac, NULL));
	strcat(token, ".");
	append_base64(token, mac, sizeof(mac));
	return token;
}

static char *
craft_text(const char *header, const char *claims)
{
	return craft(header, strlen(header), claims, strlen(claims), SECRET,
				 strlen(SECRET));
}

#define HS256_HEADER "{\"alg\":\"HS256\",\"typ\":\"JWT\"}"
#define BIG "12345678901234567890"
#define GOOD_CLAIMS "{\"exp\":1700000300,\"revision\":7,\"username\":\"alice\"}"

/* ---- tests ---- */

static void
test_each_alg(void **state)
{
	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		JwtProvider *provider = open_kind(kinds[i].alg, kinds[i].key);
		JwtProvider *other = open_kind(kinds[i].alg, kinds[i].other);
		char *token = sign(provider);
		char *signature = strrchr(token, '.') + 1;
		char text[128] = "";
		char header[64];
		char longer[1024];

		/* the header letter by letter as etcd writes it */
		snprintf(header, sizeof(header), "{\"alg\":\"%s\",\"typ\":\"JWT\"}",
				 kinds[i].alg);
		append_base64(text, header, strlen(header));
		strcat(text, ".");
		assert_memory_equal(token, text, strlen(text));

		assert_true(token_jwt_can_sign(provider));
		assert_good(provider, token);
		assert_refused(other, token, BAD_SIGNATURE);
		/* three bytes too long, altered, too short, and none */
		snprintf(longer, sizeof(longer), "%sAAAA", token);
		assert_refused(provider, longer, BAD_SIGNATURE);
		signature[5] = signature[5] == 'A' ? 'B' : 'A';
		assert_refused(provider, token, BAD_SIGNATURE);
		signature[4] = '\0';
		assert_refused(provider, token, BAD_SIGNATURE);
		signature[0] = '\0';
		assert_refused(provider, token, BAD_SIGNATURE);
		free(token);

		/* other claims under the same signature */
		token = sign(provider);
		strchr(token, '.')[10]++;
		assert_refused(provider, token, BAD_SIGNATURE);
		free(token);
		token_jwt_close(provider);
		token_jwt_close(other);
	}
}

/* what one algorithm signs, no other takes, with the same key either */
static void
test_algs_do_not_mix(void **state)
{
	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		JwtProvider *provider = open_kind(kinds[i].alg, kinds[i].key);
		char *token = sign(provider);

		for (size_t j = 0; j < lengthof(kinds); j++)
		{
			JwtProvider *other = open_kind(kinds[j].alg, kinds[j].key);

			if (i == j)
				assert_good(other, token);
			else
				assert_refused(other, token, BAD_SIGNATURE);
			token_jwt_close(other);
		}
		free(token);
		token_jwt_close(provider);
	}
}

/*
 * Their claims are not ours, and claims are looked at only after the signature:
 * so the reason says that the signature was good.
 */
static void
test_examples_of_the_rfcs(void **state)
{
	static const struct
	{
		const char *alg;
		const char *pem;
		const char *token;
		const char *reason;
	} rows[] = {
		{"RS256", RFC7515_A2_PEM, RFC7515_A2,
		 "the claim username is missing or not a string"},
		{"ES256", RFC7515_A3_PEM, RFC7515_A3,
		 "the claim username is missing or not a string"},
		{"ES512", RFC7515_A4_PEM, RFC7515_A4, "the claims are malformed"},
		{"EdDSA", RFC8037_A2_PEM, RFC8037_A4, "the claims are malformed"},
	};
	uint8_t secret[64];
	size_t len;
	JwtProvider *provider;

	for (size_t i = 0; i < lengthof(rows); i++)
	{
		char setting[64];
		char token[1024];

		write_file("rfc.pub", rows[i].pem, strlen(rows[i].pem));
		snprintf(setting, sizeof(setting), "jwt,pub-key=rfc.pub,sign-method=%s",
				 rows[i].alg);
		provider = open_provider(setting);
		assert_refused(provider, rows[i].token, rows[i].reason);
		strcpy(token, rows[i].token);
		strrchr(token, '.')[3] ^= 1;
		assert_refused(provider, token, BAD_SIGNATURE);
		assert_refused(provider, RFC7519_6_1, BAD_SIGNATURE);
		token_jwt_close(provider);
	}

	assert_true(base64_decode(BASE64_URL, BYTES_LITERAL(RFC7515_A1_KEY), secret,
							  sizeof(secret), &len));
	write_file("rfc.key", secret, len);
	provider = open_provider("jwt,priv-key=rfc.key,sign-method=HS256");
	assert_refused(provider, RFC7515_A1,
				   "the claim username is missing or not a string");
	assert_refused(provider, RFC7519_6_1, BAD_SIGNATURE);
	token_jwt_close(provider);
}

static void
test_tokens_of_etcd(void **state)
{
	static const struct
	{
		const char *alg;
		const char *token;
		int64_t expires_s;
	} rows[] = {
		{"RS256", ETCD_RS256, 1797613478},
		{"PS256", ETCD_PS256, 1797613480},
	};

	write_file("etcd.pub", ETCD_PEM, strlen(ETCD_PEM));
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		char setting[64];
		JwtProvider *provider;
		JwtClaims claims;
		const char *why;

		snprintf(setting, sizeof(setting),
				 "jwt,pub-key=etcd.pub,sign-method=%s", rows[i].alg);
		provider = open_provider(setting);
		assert_true(token_jwt_verify(provider, bytes_from_cstr(rows[i].token),
									 rows[i].expires_s - 1, &claims, &why));
		assert_int_equal(claims.revision, 4);
		assert_int_equal(claims.expires_s, rows[i].expires_s);
		assert_int_equal(claims.user_len, 4);
		assert_memory_equal(claims.user, "root", 4);
		assert_refused_at(provider, rows[i].token, rows[i].expires_s,
						  "the token has expired");
		token_jwt_close(provider);
	}
}

/*
 * Tokens that the openssl command signs, and ours checked by it.  For PS it
 * signs with the longest salt, as old issuers do; ours must have the RFC's.
 */
static void
test_tokens_of_openssl(void **state)
{
	static const struct
	{
		const char *alg;
		const char *key;
		const char *sign;
		const char *verify;
	} rows[] = {
		{"RS512", "rsa", "dgst -sha512 -sign rsa.pem -out sig input",
		 "dgst -sha512 -verify rsa.pub -signature sig input"},
		{"PS384", "rsa",
		 "dgst -sha384 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max -sign rsa.pem -out sig input",
		 "dgst -sha384 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:-1 -verify rsa.pub -signature sig input"},
		{"EdDSA", "ed", "pkeyutl -sign -rawin -inkey ed.pem -in input -out sig",
		 "pkeyutl -verify -rawin -pubin -inkey ed.pub -in input -sigfile sig"},
	};

	for (size_t i = 0; i < lengthof(rows); i++)
	{
		JwtProvider *provider = open_kind(rows[i].alg, rows[i].key);
		char *ours = sign(provider);
		char *signature = strrchr(ours, '.');
		char token[2048] = "";
		char header[64];
		uint8_t raw[1024];
		size_t len;

		snprintf(header, sizeof(header), "{\"alg\":\"%s\"}", rows[i].alg);
		append_base64(token, header, strlen(header));
		strcat(token, ".");
		append_base64(token, GOOD_CLAIMS, strlen(GOOD_CLAIMS));
		write_file("input", token, strlen(token));
		run("openssl %s", rows[i].sign);
		len = read_file("sig", raw, sizeof(raw));
		strcat(token, ".");
		append_base64(token, raw, len);
		assert_good(provider, token);

		write_file("input", ours, (size_t) (signature - ours));
		assert_true(base64_decode(BASE64_URL, bytes_from_cstr(signature + 1),
								  raw, sizeof(raw), &len));
		write_file("sig", raw, len);
		run("openssl %s >verified", rows[i].verify);
		free(ours);
		token_jwt_close(provider);
	}
}

static void
test_forms_refused(void **state)
{
	static const char *const no_parts[] = {"", ".", "a", "aaaa.bbbb",
										   "abcDEFghiJKLmnoP.31"};
	JwtProvider *provider = open_kind("HS256", "hmac");
	char *good = sign(provider);
	char *token = malloc(TOKEN_JWT_MAX_BYTES + 2);
	JwtClaims claims;
	const char *why;

	for (size_t i = 0; i < lengthof(no_parts); i++)
		assert_refused(provider, no_parts[i], BAD_PARTS);
	assert_refused(provider, "..", BAD_SIGNATURE);
	/* padding, blanks, the other alphabet, and a fourth part */
	for (const char *c = "= \n+/"; *c != '\0'; c++)
	{
		sprintf(token, "%s%c", good, *c);
		assert_refused(provider, token, BAD_BASE64);
		sprintf(token, "%c%s", *c, good);
		assert_refused(provider, token, BAD_BASE64);
	}
	sprintf(token, "%s.", good);
	assert_refused(provider, token, BAD_PARTS);
	sprintf(token, "%sA", good);
	assert_refused(provider, token, BAD_SIGNATURE);
	/* libjwt would stop reading at a zero byte */
	assert_false(token_jwt_verify(provider, bytes_make(good, strlen(good) + 1),
								  NOW, &claims, &why));
	/* the last character of 32 bytes has two bits that mean nothing */
	strcpy(token, good);
	token[strlen(token) - 1]++;
	assert_refused(provider, token, BAD_BASE64);
	free(good);

	/* the greatest length is looked at, one more is not */
	memset(token, 'A', TOKEN_JWT_MAX_BYTES + 1);
	token[TOKEN_JWT_MAX_BYTES] = '\0';
	assert_refused(provider, token, BAD_PARTS);
	strcpy(token + TOKEN_JWT_MAX_BYTES, "A");
	assert_refused(provider, token, "the token is longer than 16 KB");
	free(token);
	token_jwt_close(provider);
}

static void
test_headers_refused(void **state)
{
	static const struct
	{
		const char *header;
		const char *reason;
	} rows[] = {
		{"{\"alg\":\"none\"}", BAD_ALG},
		{"{\"alg\":\"None\"}", BAD_ALG},
		{"{\"alg\":\"hs256\"}", BAD_ALG},
		{"{\"alg\":\"HS512\"}", BAD_ALG},
		{"{\"alg\":\"RS256\"}", BAD_ALG},
		{"{\"alg\":\"HS256 \"}", BAD_ALG},
		{"{\"alg\":null}", BAD_ALG},
		{"{\"alg\":[\"HS256\"]}", BAD_ALG},
		{"{\"ALG\":\"HS256\"}", BAD_ALG},
		{"{}", BAD_ALG},
		{"{\"alg\":\"HS256\",\"alg\":\"HS256\"}", TWICE},
		{"{\"alg\":\"HS256\",\"alg\":\"none\"}", TWICE},
		{"{\"alg\":\"HS256\",\"x\":{\"a\":1,\"a\":1}}", TWICE},
		{"{\"alg\":\"HS256\\u0000\"}", "the header is malformed"},
		{"{\"alg\":\"HS256\"}}", "the header is malformed"},
		{"{\"alg\":\"HS256\"", "the header is malformed"},
		{"[\"alg\",\"HS256\"]", "the header is malformed"},
		{"\"HS256\"", "the header is malformed"},
		{"", "the header is malformed"},
		{"{\"alg\":\"HS256\",\"crit\":[\"exp\"]}",
		 "the header has a member crit"},
		{"{\"alg\":\"HS256\",\"crit\":null}", "the header has a member crit"},
		{"{\"alg\":\"HS256\",\"kid\":1}", "the header's kid is not a string"},
	};
	static const char *const good[] = {
		"{\"alg\":\"HS256\",\"typ\":\"at+jwt\"}",
		HS256_HEADER,
		" { \"alg\" : \"\\u0048S256\" } ",
		"{\"alg\":\"HS256\",\"kid\":\"of another issuer\",\"jku\":\"http://evil\"}",
	};
	JwtProvider *provider = open_kind("HS256", "hmac");

	for (size_t i = 0; i < lengthof(good); i++)
		assert_good(provider, craft_text(good[i], GOOD_CLAIMS));
	for (size_t i = 0; i < lengthof(rows); i++)
		assert_refused(provider, craft_text(rows[i].header, GOOD_CLAIMS),
					   rows[i].reason);
	token_jwt_close(provider);
}

static void
test_claims_refused(void **state)
{
#define USER "the claim username is missing or not a string"
#define USER_LEN "the claim username is empty or too long"
#define REVISION "the claim revision is missing or not a whole number"
#define EXP "the claim exp is not a whole number"
#define NBF "the claim nbf is not a whole number"
#define MALFORMED "the claims are malformed"
	static const struct
	{
		const char *claims;
		const char *reason;
	} rows[] = {
		{"{\"revision\":7}", USER},
		{"{\"revision\":7,\"username\":7}", USER},
		{"{\"revision\":7,\"username\":null}", USER},
		{"{\"revision\":7,\"username\":[\"alice\"]}", USER},
		{"{\"revision\":7,\"username\":\"\"}", USER_LEN},
		{"{\"revision\":7,\"username\":\"alice\\u0000\"}", MALFORMED},
		{"{\"revision\":7,\"username\":\"\xff\"}", MALFORMED},
		{"{\"revision\":7,\"username\":\"\\ud800\"}", MALFORMED},
		{"{\"revision\":7,\"username\":\"a\",\"username\":\"root\"}",
		 MALFORMED},
		{"{\"revision\":7,\"username\":\"a\",\"user\\u006eame\":\"root\"}",
		 MALFORMED},
		{"{\"username\":\"a\"}", REVISION},
		{"{\"username\":\"a\",\"revision\":\"7\"}", REVISION},
		{"{\"username\":\"a\",\"revision\":true}", REVISION},
		{"{\"username\":\"a\",\"revision\":null}", REVISION},
		{"{\"username\":\"a\",\"revision\":7.0}", REVISION},
		{"{\"username\":\"a\",\"revision\":7e0}", REVISION},
		{"{\"username\":\"a\",\"revision\":-1}", REVISION},
		{"{\"username\":\"a\",\"revision\":9223372036854775808}", REVISION},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":" BIG "}", EXP},
		{"{\"id\":" BIG ",\"id\":1}", MALFORMED},
		{"{\"id\":" BIG ",\"a\":0" BIG "}", MALFORMED},
		{"{\"id\":" BIG ",\"a\":\"\\", MALFORMED},
		{"{\"username\":\"a\",\"revision\":1e999}", MALFORMED},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":\"1700000300\"}", EXP},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":null}", EXP},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":1700000300.5}", EXP},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":1e10}", EXP},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":-1}", EXP},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":0}",
		 "the token has expired"},
		{"{\"username\":\"a\",\"revision\":7,\"exp\":1700000000}",
		 "the token has expired"},
		{"{\"username\":\"a\",\"revision\":7,\"nbf\":\"1\"}", NBF},
		{"{\"username\":\"a\",\"revision\":7,\"nbf\":-1}", NBF},
		{"{\"username\":\"a\",\"revision\":7,\"nbf\":1700000001}",
		 "the token is not valid yet"},
		{"[]", MALFORMED},
		{"", MALFORMED},
	};
	JwtProvider *provider = open_kind("HS256", "hmac");
	char long_name[AUTH_MAX_NAME_BYTES + 64];
	JwtClaims claims;
	const char *why;
	char *token;

	for (size_t i = 0; i < lengthof(rows); i++)
		assert_refused(provider, craft_text(HS256_HEADER, rows[i].claims),
					   rows[i].reason);
	/* the longest name, and one more */
	snprintf(long_name, sizeof(long_name),
			 "{\"revision\":0,\"username\":\"%0*d\"}", AUTH_MAX_NAME_BYTES, 0);
	token = craft_text(HS256_HEADER, long_name);
	assert_true(
		token_jwt_verify(provider, bytes_from_cstr(token), NOW, &claims, &why));
	assert_int_equal(claims.user_len, AUTH_MAX_NAME_BYTES);
	assert_int_equal(claims.revision, 0);
	/* etcd: without exp a token never expires */
	assert_int_equal(claims.expires_s, INT64_MAX);
	snprintf(long_name, sizeof(long_name),
			 "{\"revision\":0,\"username\":\"%0*d\"}", AUTH_MAX_NAME_BYTES + 1,
			 0);
	assert_refused(provider, craft_text(HS256_HEADER, long_name), USER_LEN);
	/* nbf as of now, and claims that mean nothing to us */
	assert_good(
		provider,
		craft_text(HS256_HEADER,
				   "{\"exp\":1700000300,\"revision\":7,\"username\":\"alice\","
				   "\"nbf\":1700000000,\"iat\":1800000000,\"aud\":[\"x\"]}"));
	token_jwt_close(provider);
}

/* A big integer changes neither other numbers nor digits in strings. */
static void
test_big_integers(void **state)
{
	JwtProvider *provider = open_kind("HS256", "hmac");
	char *token = craft_text(
		"{\"alg\":\"HS256\",\"n\":" BIG "}",
		"{\"a\\\\\":[" BIG ", -" BIG ",0." BIG "," BIG "e1,true],"
		"\"username\":\"\\\"" BIG "\",\"revision\":9223372036854775807}");
	JwtClaims claims;
	const char *why;

	assert_true(
		token_jwt_verify(provider, bytes_from_cstr(token), NOW, &claims, &why));
	assert_true(
		bytes_equal_cstr(bytes_make(claims.user, claims.user_len), "\"" BIG));
	assert_int_equal(claims.revision, INT64_MAX);
	token_jwt_close(provider);
}

/* As in etcd, a line end is part of the secret.  The refusal says so. */
static void
test_secret_with_line_end(void **state)
{
	static const char secret[] = SECRET "\r\n";
	JwtProvider *provider;

	write_file("line.pem", secret, strlen(secret));
	provider = open_provider("jwt,priv-key=line.pem,sign-method=HS256");
	assert_good(provider, craft(HS256_HEADER, strlen(HS256_HEADER), GOOD_CLAIMS,
								strlen(GOOD_CLAIMS), secret, strlen(secret)));
	assert_refused(provider, craft_text(HS256_HEADER, GOOD_CLAIMS),
				   "the issuer omits the trailing newline of the HMAC secret");
	token_jwt_close(provider);
}

/* The classic: a public key as the secret of an HMAC. */
static void
test_public_key_is_no_secret(void **state)
{
	JwtProvider *provider = open_kind("RS256", "rsa");
	char pem[2048];
	size_t len = read_file("rsa.pub", pem, sizeof(pem));
	char *token = craft(HS256_HEADER, strlen(HS256_HEADER), GOOD_CLAIMS,
						strlen(GOOD_CLAIMS), pem, len);

	assert_refused(provider, token, BAD_SIGNATURE);
	token_jwt_close(provider);
	assert_not_opened("jwt,priv-key=rsa.pub,sign-method=HS256",
					  "priv-key \"rsa.pub\" is public");
}

/* A module may pass any key with any alg, even the alg that a token names. */
static void
test_jose_refuses_confused_keys(void **state)
{
	const JwsAlg *hs256 = jws_alg_find("HS256");
	char pem[2048];
	size_t len = read_file("rsa.pub", pem, sizeof(pem));
	BIO *bio = BIO_new_mem_buf(pem, (int) len);
	EVP_PKEY *pkey = PEM_read_bio_PUBKEY(bio, NULL, NULL, NULL);
	Jwk *public = jwk_from_pkey(pkey, false);
	Jwk *secret = jwk_from_secret(pem, len);
	Jwk *empty = jwk_from_secret("", 0);
	char *token = craft(HS256_HEADER, strlen(HS256_HEADER), GOOD_CLAIMS,
						strlen(GOOD_CLAIMS), pem, len);
	Jws jws;

	assert_null(jws_alg_find("none"));
	assert_null(jws_parse(&jws, token, strlen(token)));
	assert_true(jws_verify(&jws, hs256, secret));
	assert_false(jws_verify(&jws, hs256, public));
	assert_false(jws_verify(&jws, jws_alg_find("RS256"), public));
	assert_null(jws_sign(jws.claims, jws_alg_find("RS256"), public, NULL));
	jws_free(&jws);
	token = craft(HS256_HEADER, strlen(HS256_HEADER), GOOD_CLAIMS,
				  strlen(GOOD_CLAIMS), "", 0);
	assert_null(jws_parse(&jws, token, strlen(token)));
	assert_false(jws_verify(&jws, hs256, empty));
	jws_free(&jws);
	jwk_free(empty);
	jwk_free(secret);
	jwk_free(public);
	EVP_PKEY_free(pkey);
	BIO_free(bio);
}

/* The key in the file KEY.pem, which can sign, or in KEY.pub. */
static Jwk *
load_jwk(const char *key, bool is_private)
{
	char name[64];
	char pem[4096];
	BIO *bio;
	EVP_PKEY *pkey;
	Jwk *jwk;

	snprintf(name, sizeof(name), "%s.%s", key, is_private ? "pem" : "pub");
	bio = BIO_new_mem_buf(pem, (int) read_file(name, pem, sizeof(pem)));
	pkey = is_private ? PEM_read_bio_PrivateKey(bio, NULL, NULL, NULL) :
						PEM_read_bio_PUBKEY(bio, NULL, NULL, NULL);
	assert_non_null(pkey);
	jwk = jwk_from_pkey(pkey, is_private);
	assert_non_null(jwk);
	EVP_PKEY_free(pkey);
	BIO_free(bio);
	return jwk;
}

/*
 * With every version of libjwt, the signature alone decides.  Version 3 would
 * check exp and nbf by itself, and reads keys in another format.
 */
static void
test_jose_checks_only_the_signature(void **state)
{
	static const char *const keys[][3] = {
		{"RS256", "rsa", "rsa2"},	  {"RS384", "three_primes", "rsa"},
		{"RS512", "odd_size", "rsa"}, {"ES256", "compressed", "p256"},
		{"ES384", "p384", "p384b"},	  {"ES512", "p521", "p521b"},
	};
	static const char *const texts[] = {
		"{}",
		"{\"exp\":1}",
		"{\"exp\":1.5}",
		"{\"exp\":\"never\"}",
		"{\"nbf\":99999999999}",
		"{\"nbf\":null}",
		"{\"iat\":-1,\"iss\":1,\"sub\":{},\"aud\":[]}",
	};

	run("openssl genpkey -quiet -algorithm RSA -pkeyopt rsa_keygen_primes:3 "
		"-out three_primes.pem");
	run("openssl genpkey -quiet -algorithm RSA -pkeyopt rsa_keygen_bits:2050 "
		"-pkeyopt rsa_keygen_pubexp:3 -out odd_size.pem");
	run("openssl ec -in p256b.pem -conv_form compressed -out compressed.pem "
		"2>errors");
	run("for k in three_primes odd_size compressed; do "
		"openssl pkey -in $k.pem -pubout -out $k.pub || exit 1; done");
	for (size_t i = 0; i < lengthof(keys); i++)
	{
		const JwsAlg *alg = jws_alg_find(keys[i][0]);
		Jwk *private = load_jwk(keys[i][1], true);
		Jwk *public = load_jwk(keys[i][1], false);
		Jwk *other = load_jwk(keys[i][2], false);

		for (size_t j = 0; j < lengthof(texts); j++)
		{
			json_t *claims = json_loads(texts[j], 0, NULL);
			char *token = jws_sign(claims, alg, private, NULL);
			Jws jws;

			assert_non_null(token);
			assert_null(jws_parse(&jws, token, strlen(token)));
			assert_true(json_equal(jws.claims, claims));
			if (!jws_verify(&jws, alg, public))
				fail_msg("%s with %s is refused", texts[j], keys[i][1]);
			assert_false(jws_verify(&jws, alg, other));
			jws_free(&jws);
			free(token);
			json_decref(claims);
		}
		jwk_free(other);
		jwk_free(public);
		jwk_free(private);
	}
#if defined(JWT_VERSION_MAJOR) && JWT_VERSION_MAJOR >= 3
	/* src/tools/unstable-build also runs this with JWT_CRYPTO=gnutls */
	assert_string_equal(jwt_get_crypto_ops(), "openssl");
#endif
}

static int njson_allocations;

/* jansson's allocator.  libjwt cannot read a token without calling it. */
static void *
count_json_allocation(size_t size)
{
	njson_allocations++;
	return malloc(size);
}

/* These are the authenticator's calls for a token that nobody has accepted. */
static void
test_forged_tokens_are_not_parsed(void **state)
{
	json_set_alloc_funcs(count_json_allocation, free);
	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		JwtProvider *provider = open_kind(kinds[i].alg, kinds[i].key);
		JwtProvider *forger = open_kind(kinds[i].alg, kinds[i].other);
		Buf token = {0};
		JwtClaims claims;
		const char *why;

		assert_true(token_jwt_sign(forger, BYTES_LITERAL("root"),
								   &(JwtLogin) {.cluster = 42}, NOW, &token,
								   &why));
		njson_allocations = 0;
		assert_false(
			token_jwt_verify(provider, buf_bytes(&token), NOW, &claims, &why));
		assert_true(token_jwt_names_cluster(buf_bytes(&token), 42));
		assert_false(token_jwt_names_cluster(buf_bytes(&token), 4));
		assert_true(fingerprint_is_jwt(buf_bytes(&token)));
		assert_int_equal(njson_allocations, 0);
		assert_true(
			token_jwt_verify(forger, buf_bytes(&token), NOW, &claims, &why));
		assert_true(njson_allocations > 0);
		buf_free(&token);
		token_jwt_close(forger);
		token_jwt_close(provider);
	}
	assert_false(fingerprint_is_jwt(BYTES_LITERAL("v4.public.AAAA")));
}

/* A module must parse a token to find its key, but does so without libjwt. */
static void
test_libjwt_sees_only_authentic_tokens(void **state)
{
	JwtProvider *provider = open_kind("RS256", "rsa");
	Jwk *right = load_jwk("rsa", false);
	Jwk *wrong = load_jwk("rsa2", false);
	char *token = sign(provider);
	Jws jws;

	json_set_alloc_funcs(count_json_allocation, free);
	assert_null(jws_parse(&jws, token, strlen(token)));
	njson_allocations = 0;
	assert_false(jws_verify(&jws, jws_alg_find("RS256"), wrong));
	assert_int_equal(njson_allocations, 0);
	assert_true(jws_verify(&jws, jws_alg_find("RS256"), right));
	assert_true(njson_allocations > 0);
	jws_free(&jws);
	free(token);
	jwk_free(wrong);
	jwk_free(right);
	token_jwt_close(provider);
}

/* a member whose clock is ahead or behind; there is no tolerance, as in etcd */
static void
test_clocks_differ(void **state)
{
	JwtProvider *issuer = open_kind("ES256", "p256");
	JwtProvider *member = open_kind("ES256", "p256");
	char *token = sign(issuer);
	JwtClaims claims;
	const char *why;

	assert_true(token_jwt_verify(member, bytes_from_cstr(token), NOW - 86400,
								 &claims, &why));
	assert_true(token_jwt_verify(member, bytes_from_cstr(token), NOW + TTL - 1,
								 &claims, &why));
	assert_refused_at(member, token, NOW + TTL, "the token has expired");
	assert_refused_at(member, token, INT64_MAX, "the token has expired");
	free(token);
	token_jwt_close(issuer);
	token_jwt_close(member);
}

static void
test_options(void **state)
{
	static const char *const rows[][2] = {
		{"simple", "\"simple\" is not jwt"},
		{"jwtx,sign-method=RS256", "\"jwtx\" is not jwt"},
		{"jwt", "sign-method is missing"},
		{"jwt,sign-method=", "sign-method is missing"},
		{"jwt,pub-key=rsa.pub,sign-method=none",
		 "sign-method \"none\" is not one of"},
		{"jwt,pub-key=rsa.pub,sign-method=rs256",
		 "sign-method \"rs256\" is not one of"},
		{"jwt,pub-key=rsa.pub,sign-method=RS256,", "\"\" is not OPTION=VALUE"},
		{"jwt,pub-key,sign-method=RS256", "\"pub-key\" is not OPTION=VALUE"},
		{"jwt,pub-key=a=b,sign-method=RS256",
		 "\"pub-key=a=b\" is not OPTION=VALUE"},
		{"jwt,ttl=5m,ttl=5m,sign-method=RS256",
		 "ttl is specified more than once"},
		{"jwt,sign-method=RS256", "pub-key and priv-key are missing"},
		{"jwt,pub-key=rsa.pub,sign-method=HS256", "priv-key is missing"},
		{"jwt,pub-key=rsa.pub,sign-method=RS256,ttl=300",
		 "ttl \"300\" is not a time"},
		{"jwt,pub-key=rsa.pub,sign-method=RS256,ttl=-5m",
		 "ttl \"-5m\" is not a time"},
		{"jwt,pub-key=rsa.pub,sign-method=RS256,ttl=999ms",
		 "ttl \"999ms\" is not a time"},
		{"jwt,pub-key=rsa.pub,sign-method=RS256,ttl=5x",
		 "ttl \"5x\" is not a time"},
		{"jwt,pub-key=rsa.pub,sign-method=RS256,ttl=9999999h",
		 "ttl \"9999999h\" is not a time"},
	};
	static const struct
	{
		const char *ttl;
		int64_t sec;
	} ttls[] = {
		{"1s", 1},	   {"1h30m", 5400}, {"1.5s", 2},
		{"2500ms", 3}, {"", 300},		{"0s", 300},
	};
	char text[256];
	JwtProvider *provider;

	for (size_t i = 0; i < lengthof(rows); i++)
		assert_not_opened(rows[i][0], rows[i][1]);
	for (size_t i = 0; i < lengthof(ttls); i++)
	{
		char setting[128];
		char *token;

		snprintf(setting, sizeof(setting),
				 "jwt,ttl=%s,sign-method=HS256,priv-key=hmac.pem", ttls[i].ttl);
		provider = open_provider(setting);
		token = sign(provider);
		assert_refused_at(provider, token, NOW + ttls[i].sec,
						  "the token has expired");
		assert_refused_at(provider, token, NOW + ttls[i].sec - 1 + TTL,
						  "the token has expired");
		{
			JwtClaims claims;
			const char *why;

			assert_true(token_jwt_verify(provider, bytes_from_cstr(token),
										 NOW + ttls[i].sec - 1, &claims, &why));
		}
		free(token);
		token_jwt_close(provider);
	}
	/* etcd warns as well */
	provider = token_jwt_open("jwt,foo=bar,sign-method=HS256,priv-key=hmac.pem",
							  text, sizeof(text));
	assert_non_null(provider);
	assert_string_equal(text, "option \"foo\" is unknown and has no effect");
	token_jwt_close(provider);
}

static void
test_key_forms(void **state)
{
	static const struct
	{
		const char *alg;
		const char *issuer;	 /* options of a provider that signs */
		const char *checker; /* and of one that checks */
	} rows[] = {
		{"RS256", "priv-key=rsa.pem", "pub-key=rsa.pub"},
		{"RS256", "priv-key=pkcs1.pem,pub-key=pkcs1.pub", "pub-key=rsa.crt"},
		{"PS256", "priv-key=pkcs1.pem,pub-key=rsa.crt", "pub-key=pkcs1.pub"},
		{"RS256", "priv-key=both.pem", "pub-key=chain.crt"},
		{"ES256", "priv-key=sec1.pem", "pub-key=p256.pub"},
		{"ES256", "priv-key=sec1.pem,pub-key=p256.crt", "pub-key=p256.crt"},
		{"EdDSA", "priv-key=ed.pem", "pub-key=ed.crt"},
	};

	run("openssl rsa -in rsa.pem -traditional -out pkcs1.pem 2>errors");
	run("openssl rsa -in rsa.pem -RSAPublicKey_out -out pkcs1.pub 2>errors");
	/* with its EC PARAMETERS before it, as ecparam -genkey writes it */
	run("openssl ecparam -name P-256 >sec1.pem; "
		"openssl ec -in p256.pem >>sec1.pem 2>errors");
	run("for k in rsa rsa2 p256 ed; do openssl req -x509 -new -key $k.pem "
		"-subj /CN=x -out $k.crt || exit 1; done");
	run("cat rsa.crt rsa2.crt >chain.crt; cat rsa.crt rsa.pem >both.pem");
	run("grep -q 'BEGIN RSA PRIVATE KEY' pkcs1.pem && "
		"grep -q 'BEGIN RSA PUBLIC KEY' pkcs1.pub && "
		"grep -q 'BEGIN EC PRIVATE KEY' sec1.pem");
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		char setting[128];
		JwtProvider *issuer;
		JwtProvider *checker;
		char *token;
		Buf none;
		const char *why;

		snprintf(setting, sizeof(setting), "jwt,%s,sign-method=%s",
				 rows[i].issuer, rows[i].alg);
		issuer = open_provider(setting);
		snprintf(setting, sizeof(setting), "jwt,%s,sign-method=%s",
				 rows[i].checker, rows[i].alg);
		checker = open_provider(setting);
		token = sign(issuer);
		assert_good(issuer, token);
		assert_good(checker, token);
		free(token);
		assert_false(token_jwt_can_sign(checker));
		buf_init(&none, NULL);
		assert_false(token_jwt_sign(checker, BYTES_LITERAL("alice"),
									&(JwtLogin) {.revision = 7}, NOW, &none,
									&why));
		assert_string_equal(why, "there is no private key to sign with");
		assert_int_equal(none.len, 0);
		token_jwt_close(issuer);
		token_jwt_close(checker);
	}
	/* the authority behind a certificate does not sign tokens */
	{
		JwtProvider *authority = open_kind("RS256", "rsa2");
		JwtProvider *checker =
			open_provider("jwt,pub-key=chain.crt,sign-method=RS256");
		char *token = sign(authority);

		assert_refused(checker, token, BAD_SIGNATURE);
		free(token);
		token_jwt_close(authority);
		token_jwt_close(checker);
	}
}

static void
test_keys_refused(void **state)
{
	static const char *const rows[][3] = {
		{"RS256", "pub-key=nofile",
		 "pub-key \"nofile\" cannot be read: No such file"},
		{"RS256", "priv-key=.",
		 "priv-key \".\" cannot be read: Is a directory"},
		{"RS256", "pub-key=empty", "pub-key \"empty\" contains no public key"},
		{"RS256", "priv-key=rsa.pub",
		 "priv-key \"rsa.pub\" contains no private key"},
		{"RS256", "pub-key=rsa.pem",
		 "pub-key \"rsa.pem\" contains a private key"},
		{"RS256", "pub-key=p256.pub",
		 "contains a key of type EC, but RS256 needs RSA"},
		{"RS256", "priv-key=ed.pem",
		 "contains a key of type ED25519, but RS256 needs RSA"},
		{"PS256", "priv-key=pss.pem",
		 "contains a key of type RSA-PSS, but PS256 needs RSA"},
		{"ES256", "pub-key=rsa.pub",
		 "contains a key of type RSA, but ES256 needs EC"},
		{"ES256", "pub-key=p384.pub",
		 "on the curve secp384r1, but ES256 needs prime256v1"},
		{"ES512", "priv-key=p256.pem",
		 "on the curve prime256v1, but ES512 needs secp521r1"},
		{"EdDSA", "pub-key=ed448.pub",
		 "contains a key of type ED448, but EdDSA needs ED25519"},
		{"RS256", "pub-key=small.pub",
		 "RSA key of 1024 bits, but RS256 needs 2048 to 8192"},
		{"RS256", "priv-key=small.pem",
		 "RSA key of 1024 bits, but RS256 needs 2048 to 8192"},
		{"RS256", "pub-key=rsa.pub,priv-key=rsa2.pem",
		 "priv-key \"rsa2.pem\" does not match the key in pub-key"},
		{"RS256", "pub-key=rsa.pub,priv-key=nofile",
		 "priv-key \"nofile\" cannot be read"},
		{"RS256", "priv-key=locked.pem", "is protected by a passphrase"},
		{"RS256", "priv-key=locked1.pem", "is protected by a passphrase"},
		{"RS256", "pub-key=torn.pub", "that is damaged"},
		{"RS256", "pub-key=torn2.pub", "that is damaged"},
		{"RS256", "priv-key=torn.pem",
		 "contains a private key that is damaged"},
		{"RS256", "pub-key=mixed.pub",
		 "contains a certificate after a public key"},
		{"RS256", "pub-key=many.pub", "contains more than 8 keys"},
		{"RS256", "pub-key=large", "is larger than 65536 bytes"},
		{"HS256", "priv-key=short.key",
		 "has 31 bytes, but the secret of HS256 needs 32"},
		{"HS256", "priv-key=rsa.crt", "is public, and HS256 needs a secret"},
	};

	run("touch empty; head -c 65537 /dev/zero >large; head -c 31 hmac.pem >short.key");
	run("openssl genpkey -quiet -algorithm RSA -pkeyopt rsa_keygen_bits:1024 -out small.pem");
	run("openssl pkey -in small.pem -pubout -out small.pub");
	run("openssl genpkey -quiet -algorithm RSA-PSS -out pss.pem");
	run("openssl genpkey -algorithm ED448 | openssl pkey -pubout -out ed448.pub");
	run("openssl pkey -in rsa.pem -aes128 -passout pass:x -out locked.pem");
	run("openssl pkey -in rsa.pem -traditional -aes128 -passout pass:x -out locked1.pem");
	run("sed 3s/^...// rsa.pub >torn.pub; cat rsa.pub torn.pub >torn2.pub");
	run("sed 3s/^....// rsa.pem >torn.pem");
	run("openssl req -x509 -new -key rsa.pem -subj /CN=x -out rsa.crt");
	run("cat rsa.pub rsa.crt >mixed.pub");
	run("for i in 1 2 3 4 5 6 7 8 9; do cat rsa.pub; done >many.pub");
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		char setting[128];

		snprintf(setting, sizeof(setting), "jwt,%s,sign-method=%s", rows[i][1],
				 rows[i][0]);
		assert_not_opened(setting, rows[i][2]);
	}
}

/* the three steps of doc/internals/design/jwt.md, on two members */
static void
test_keys_are_exchanged(void **state)
{
	JwtProvider *a;
	JwtProvider *b;
	char error[512];
	char kid[17] = "";
	char header[128];
	char text[128] = "";
	char *old;
	char *new;

	run("cp rsa.pem now.pem; cp rsa.pub now.pub");
	a = open_kind("RS256", "now");
	b = open_kind("RS256", "now");
	old = sign(a);

	/* 1. both keys on each member; one is signed with as before */
	run("cat rsa.pub rsa2.pub >now.pub");
	assert_true(token_jwt_reload(a, error, sizeof(error)));
	new = sign(a);
	assert_good(b, new);
	free(new);
	assert_true(token_jwt_reload(b, error, sizeof(error)));
	assert_good(b, old);

	/* 2. the new private key on one member, then on the other */
	run("cp rsa2.pem now.pem");
	assert_true(token_jwt_reload(a, error, sizeof(error)));
	new = sign(a);
	assert_good(a, new);
	assert_good(b, new);
	assert_good(a, old);
	/* the key is named by its hash */
	run("openssl pkey -pubin -in rsa2.pub -outform DER | sha256sum | "
		"head -c 16 >kid");
	assert_int_equal(read_file("kid", kid, 16), 16);
	snprintf(header, sizeof(header),
			 "{\"alg\":\"RS256\",\"kid\":\"%s\",\"typ\":\"JWT\"}", kid);
	append_base64(text, header, strlen(header));
	assert_memory_equal(new, text, strlen(text));

	/* a file that is wrong changes nothing */
	run("cp p256.pub now.pub");
	assert_false(token_jwt_reload(a, error, sizeof(error)));
	assert_non_null(
		strstr(error, "pub-key \"now.pub\" contains a key of type EC"));
	assert_true(token_jwt_can_sign(a));
	assert_good(a, old);
	assert_good(a, new);

	/* 3. without the old key; its name in a token is unknown now */
	run("cp rsa2.pub now.pub");
	assert_true(token_jwt_reload(a, error, sizeof(error)));
	assert_good(a, new);
	assert_refused(a, old, BAD_SIGNATURE);
	free(old);
	free(new);
	token_jwt_close(a);
	token_jwt_close(b);
}

/* kid chooses among known keys, and cannot make one good that is not */
static void
test_kid_chooses_one_key(void **state)
{
	JwtProvider *provider;
	char *token;
	char forged[2048] = "";
	uint8_t signature[512];
	size_t len;
	char kid[17] = "";
	char header[128];

	run("cat rsa.pub rsa2.pub >two.pub; cp rsa.pem two.pem");
	provider = open_kind("RS256", "two");
	token = sign(provider);
	assert_good(provider, token);
	free(token);
	/* signed by the first key, named as the second */
	run("openssl pkey -pubin -in rsa2.pub -outform DER | sha256sum | "
		"head -c 16 >kid");
	assert_int_equal(read_file("kid", kid, 16), 16);
	snprintf(header, sizeof(header), "{\"alg\":\"RS256\",\"kid\":\"%s\"}", kid);
	append_base64(forged, header, strlen(header));
	strcat(forged, ".");
	append_base64(forged, GOOD_CLAIMS, strlen(GOOD_CLAIMS));
	write_file("input", forged, strlen(forged));
	strcat(forged, ".");
	run("openssl dgst -sha256 -sign rsa.pem -out sig input");
	len = read_file("sig", signature, sizeof(signature));
	append_base64(forged, signature, len);
	assert_refused(provider, forged, BAD_SIGNATURE);
	token_jwt_close(provider);
}

static void
test_names(void **state)
{
	JwtProvider *provider = open_kind("HS256", "hmac");
	char longest[AUTH_MAX_NAME_BYTES + 1];
	const Bytes good[] = {
		BYTES_LITERAL("a"),
		BYTES_LITERAL("\"\\</a>&\x7f\x01\n"),
		BYTES_LITERAL("J\xc3\xbcrgen \xf0\x9f\x94\x91"),
		bytes_make(longest, AUTH_MAX_NAME_BYTES),
	};
	const Bytes bad[] = {
		BYTES_EMPTY,
		BYTES_LITERAL("a\0b"),
		BYTES_LITERAL("\xff"),
		BYTES_LITERAL("\xed\xa0\x80"),
		bytes_make(longest, sizeof(longest)),
	};
	const char *why;

	/* six bytes each in JSON */
	memset(longest, '\x02', sizeof(longest));
	for (size_t i = 0; i < lengthof(good); i++)
	{
		Buf token;
		JwtClaims claims;

		buf_init(&token, NULL);
		assert_true(token_jwt_sign(provider, good[i],
								   &(JwtLogin) {.revision = INT64_MAX}, NOW,
								   &token, &why));
		assert_true(
			token_jwt_verify(provider, buf_bytes(&token), NOW, &claims, &why));
		assert_true(
			bytes_equal(good[i], bytes_make(claims.user, claims.user_len)));
		assert_int_equal(claims.revision, INT64_MAX);
		buf_free(&token);
	}
	for (size_t i = 0; i < lengthof(bad); i++)
	{
		Buf token;

		buf_init(&token, NULL);
		assert_false(token_jwt_sign(
			provider, bad[i], &(JwtLogin) {.revision = 7}, NOW, &token, &why));
		assert_non_null(why);
		assert_int_equal(token.len, 0);
	}
	token_jwt_close(provider);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_alg),
		cmocka_unit_test(test_algs_do_not_mix),
		cmocka_unit_test(test_examples_of_the_rfcs),
		cmocka_unit_test(test_tokens_of_etcd),
		cmocka_unit_test(test_tokens_of_openssl),
		cmocka_unit_test(test_forms_refused),
		cmocka_unit_test(test_headers_refused),
		cmocka_unit_test(test_claims_refused),
		cmocka_unit_test(test_big_integers),
		cmocka_unit_test(test_secret_with_line_end),
		cmocka_unit_test(test_public_key_is_no_secret),
		cmocka_unit_test(test_jose_refuses_confused_keys),
		cmocka_unit_test(test_jose_checks_only_the_signature),
		cmocka_unit_test(test_clocks_differ),
		cmocka_unit_test(test_options),
		cmocka_unit_test(test_forged_tokens_are_not_parsed),
		cmocka_unit_test(test_libjwt_sees_only_authentic_tokens),
		cmocka_unit_test(test_key_forms),
		cmocka_unit_test(test_keys_refused),
		cmocka_unit_test(test_keys_are_exchanged),
		cmocka_unit_test(test_kid_chooses_one_key),
		cmocka_unit_test(test_names),
	};

	return cmocka_run_group_tests(tests, make_keys, remove_keys);
}
