/*
 * ctl_pem.c
 *    Keys and certificates in PEM files, for the commands of clav_ctl.
 *
 * A file is written under another name, flushed, and renamed.  So a kill or a
 * full disk leaves the old file or the new one.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <glob.h>
#include <libgen.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/mmgr.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

static int is_fatal_for_glob(const char *path, int error);
static const char *temporary_for(const char *path);

void
ctl_fail_step(const char *verb, const char *path)
{
	int error = errno;
	const char *reason = ERR_reason_error_string(ERR_peek_last_error());

	ctl_fail("could not %s %s: %s", verb, path,
			 reason != NULL ? reason : strerror(error));
}

void
ctl_fail(const char *format, ...)
{
	va_list args;

	fprintf(stderr, "clav_ctl: ");
	va_start(args, format);
	vfprintf(stderr, format, args);
	va_end(args);
	fprintf(stderr, "\n");
	exit(CTL_FAILED);
}

bool
ctl_exists(const char *path)
{
	return access(path, F_OK) == 0 || errno != ENOENT;
}

void
ctl_make_dir(const char *path)
{
	must(mkdir(path, 0700) == 0 || errno == EEXIST, "create", path);
}

const char *const *
ctl_glob(const char *dir, const char *pattern)
{
	static const char *const none[] = {NULL};
	static glob_t found;
	Buf whole;
	int rc;

	/* the name of the directory is no pattern */
	buf_init(&whole, NULL);
	for (const char *c = dir; *c != '\0'; c++)
		buf_printf(&whole, "%s%c", strchr("*?[\\", *c) != NULL ? "\\" : "", *c);
	buf_printf(&whole, "/%s%c", pattern, '\0');
	globfree(&found);
	rc = glob((const char *) whole.data, 0, is_fatal_for_glob, &found);
	must(rc == 0 || rc == GLOB_NOMATCH, "read", (const char *) whole.data);
	buf_free(&whole);
	return rc == 0 ? (const char *const *) found.gl_pathv : none;
}

const char *
ctl_text(const char *format, ...)
{
	static MemContext *mcx;
	char text[2 * PATH_MAX];
	va_list args;

	if (mcx == NULL)
		mcx = mcx_create(NULL, "texts");
	/* a path that is cut here is still too long for the kernel */
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	return mcx_strdup(mcx, text);
}

Pair
pem_read_pair(const char *stem)
{
	const char *path = ctl_text("%s.key", stem);
	Pair pair = {.trusted = pem_read_certificates(ctl_text("%s.crt", stem))};
	FILE *file = fopen(path, "re");

	must(file != NULL &&
			 PEM_read_PrivateKey(file, &pair.key, NULL, NULL) != NULL,
		 "read", path);
	fclose(file);
	for (int i = 0; i < sk_X509_num(pair.trusted); i++)
	{
		if (X509_check_private_key(sk_X509_value(pair.trusted, i), pair.key) ==
			1)
			pair.cert = sk_X509_value(pair.trusted, i);
	}
	must(pair.cert != NULL, "find the certificate of", path);
	ERR_clear_error();
	return pair;
}

void
pem_free_pair(Pair *pair)
{
	EVP_PKEY_free(pair->key);
	sk_X509_pop_free(pair->trusted, X509_free);
}

STACK_OF(X509) *
pem_read_certificates(const char *path)
{
	STACK_OF(X509) *certs = sk_X509_new_null();
	FILE *file = fopen(path, "re");
	X509 *cert;

	must(file != NULL, "read", path);
	while ((cert = PEM_read_X509(file, NULL, NULL, NULL)) != NULL)
		must(sk_X509_push(certs, cert) > 0, "read", path);
	/* OpenSSL reports the end of the file as the error "no start line" */
	must(sk_X509_num(certs) > 0 &&
			 ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE,
		 "read", path);
	ERR_clear_error();
	fclose(file);
	return certs;
}

X509 *
pem_read_certificate(const char *path)
{
	STACK_OF(X509) *certs = pem_read_certificates(path);
	X509 *first = sk_X509_shift(certs);

	sk_X509_pop_free(certs, X509_free);
	return first;
}

/* Both files are written before one is renamed: the disk may be full. */
void
pem_issue(const char *stem, const CertRequest *request, const Pair *ca)
{
	const char *key_path = ctl_text("%s.key", stem);
	const char *cert_path = ctl_text("%s.crt", stem);
	const char *new_key = temporary_for(key_path);
	const char *new_cert = temporary_for(cert_path);
	X509 *cert;
	EVP_PKEY *key;

	must(certmake_issue(request, ca->cert, ca->key, &cert, &key), "issue",
		 stem);
	must(certmake_write(new_key, NULL, key), "write", key_path);
	must(certmake_write(new_cert, cert, NULL), "write", cert_path);
	must(rename(new_key, key_path) == 0, "write", key_path);
	pem_rename(new_cert, cert_path);
	X509_free(cert);
	EVP_PKEY_free(key);
}

void
pem_write_certificates(const char *path, STACK_OF(X509) *certs)
{
	const char *temporary = temporary_for(path);
	FILE *file = fopen(temporary, "wxe");

	must(file != NULL, "create", path);
	for (int i = 0; i < sk_X509_num(certs); i++)
		must(PEM_write_X509(file, sk_X509_value(certs, i)) == 1, "write", path);
	must(fflush(file) == 0 && fsync(fileno(file)) == 0 && fclose(file) == 0,
		 "write", path);
	pem_rename(temporary, path);
}

void
pem_rename(const char *from, const char *to)
{
	char copy[PATH_MAX];
	int fd;

	must(rename(from, to) == 0, "write", to);
	snprintf(copy, sizeof(copy), "%s", to);
	fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	must(fd >= 0 && fsync(fd) == 0, "write", to);
	close(fd);
}

int
pem_find(STACK_OF(X509) *certs, const X509 *cert)
{
	for (int i = 0; i < sk_X509_num(certs); i++)
	{
		if (X509_cmp(sk_X509_value(certs, i), cert) == 0)
			return i;
	}
	return -1;
}

bool
pem_is_issuer(X509 *ca, X509 *cert)
{
	bool is_issuer = X509_verify(cert, X509_get0_pubkey(ca)) == 1;

	ERR_clear_error();
	return is_issuer;
}

const char *
pem_serial(const X509 *cert)
{
	BIGNUM *number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(cert), NULL);
	char *hex = number == NULL ? NULL : BN_bn2hex(number);
	const char *text;

	must(hex != NULL, "read", "a serial number");
	text = ctl_text("%s", hex);
	OPENSSL_free(hex);
	BN_free(number);
	return text;
}

/* A directory that cannot be read must not look empty. */
static int
is_fatal_for_glob(const char *path, int error)
{
	return error != ENOENT && error != ENOTDIR;
}

/* A free name beside path.  A killed run may have left a file there. */
static const char *
temporary_for(const char *path)
{
	const char *temporary = ctl_text("%s.new", path);

	(void) unlink(temporary);
	return temporary;
}
