/*
 * b_jwt.c
 *    How many tokens one thread signs and verifies with each algorithm.
 *
 *    b_jwt [MILLISECONDS]
 *
 * Counted by the processor time of the thread, so that other load matters
 * little. Prints a line of JSON for each algorithm.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <unistd.h>

/* libraries */
#include <openssl/evp.h>
#include <openssl/pem.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authn/jwt/token_jwt.h"

#define NOW INT64_C(1700000000)

static const struct
{
	const char *alg;
	const char *type; /* NULL: a secret */
	const char *curve;
} rows[] = {
	{"RS256", "RSA", NULL},	  {"RS384", "RSA", NULL},
	{"RS512", "RSA", NULL},	  {"PS256", "RSA", NULL},
	{"PS384", "RSA", NULL},	  {"PS512", "RSA", NULL},
	{"ES256", "EC", "P-256"}, {"ES384", "EC", "P-384"},
	{"ES512", "EC", "P-521"}, {"EdDSA", "ED25519", NULL},
	{"HS256", NULL, NULL},	  {"HS384", NULL, NULL},
	{"HS512", NULL, NULL},
};

static void
require(bool condition, const char *what)
{
	if (condition)
		return;
	fprintf(stderr, "b_jwt: %s\n", what);
	exit(1);
}

/* a fresh key in a file without a name */
static FILE *
make_key(const char *type, const char *curve)
{
	FILE *file = fdopen(memfd_create("key", MFD_CLOEXEC), "w");
	EVP_PKEY *pkey = NULL;

	require(file != NULL, "no file for the key");
	if (type == NULL)
		fprintf(file, "0123456789abcdef0123456789abcdef");
	else
	{
		/* its arguments depend on the type */
		if (curve != NULL)
			pkey = EVP_PKEY_Q_keygen(NULL, NULL, type, curve);
		else if (strcmp(type, "RSA") == 0)
			pkey = EVP_PKEY_Q_keygen(NULL, NULL, type, (size_t) 2048);
		else
			pkey = EVP_PKEY_Q_keygen(NULL, NULL, type);
		require(PEM_write_PrivateKey(file, pkey, NULL, NULL, 0, NULL, NULL) ==
					1,
				"no key");
		EVP_PKEY_free(pkey);
	}
	fflush(file);
	return file;
}

/* signs with token empty, otherwise verifies; how often in a second */
static double
rate(JwtProvider *provider, Bytes token, int64_t limit_ms)
{
	int64_t began_ms = clock_ms(CLOCK_THREAD_CPUTIME_ID);
	int64_t spent_ms;
	uint64_t n = 0;
	JwtClaims claims;
	const char *why;

	do
	{
		for (int i = 0; i < 20; i++)
		{
			Buf made;

			if (token.len > 0)
			{
				require(token_jwt_verify(provider, token, NOW, &claims, &why),
						why);
				continue;
			}
			buf_init(&made, NULL);
			require(token_jwt_sign(provider, BYTES_LITERAL("alice"),
								   &(JwtLogin) {.revision = 7}, NOW, &made,
								   &why),
					why);
			buf_free(&made);
		}
		n += 20;
		spent_ms = clock_ms(CLOCK_THREAD_CPUTIME_ID) - began_ms;
	} while (spent_ms < limit_ms);
	return (double) n * 1000 / (double) spent_ms;
}

int
main(int argc, char **argv)
{
	int64_t limit_ms = argc > 1 ? atoi(argv[1]) : 500;

	require(limit_ms > 0, "usage: b_jwt [MILLISECONDS]");
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		FILE *key = make_key(rows[i].type, rows[i].curve);
		char setting[128];
		char text[256];
		JwtProvider *provider;
		Buf token;
		const char *why;

		snprintf(setting, sizeof(setting),
				 "jwt,priv-key=/proc/self/fd/%d,sign-method=%s", fileno(key),
				 rows[i].alg);
		provider = token_jwt_open(setting, text, sizeof(text));
		require(provider != NULL, text);
		fclose(key);
		buf_init(&token, NULL);
		require(token_jwt_sign(provider, BYTES_LITERAL("alice"),
							   &(JwtLogin) {.revision = 7}, NOW, &token, &why),
				why);
		printf("{\"alg\":\"%s\",\"signatures_per_second\":%.0f,"
			   "\"verifications_per_second\":%.0f}\n",
			   rows[i].alg, rate(provider, BYTES_EMPTY, limit_ms),
			   rate(provider, buf_bytes(&token), limit_ms));
		fflush(stdout);
		buf_free(&token);
		token_jwt_close(provider);
	}
	return 0;
}
