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
#include <openssl/x509v3.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/file_utils.h"
#include "lib/pathwalk.h"
#include "utils/mmgr.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

/* OpenSSL's level for 112 bits, which Debian demands for TLS */
#define SECURITY_LEVEL 2

static X509 *make_certificate(const CertRequest *request, const Pair *ca,
							  EVP_PKEY **key);
static void keep_replaced(const char *stem);
static bool is_external(const char *stem);
static X509 *read_if_intact(const char *path);
static void write_certificates(const char *path, STACK_OF(X509) *certs);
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

/*
 * Resolve a path for a settings file, so that the server can start in any
 * directory.  Paths that would need escaping there are rejected.
 */
const char *
ctl_absolute_path(const char *path)
{
	char resolved[PATH_MAX];

	must(pathwalk_resolve(path, resolved), "find", path);
	if (strpbrk(resolved, "\"\\") != NULL)
		ctl_fail("%s has a quote or a backslash in its name", resolved);
	return ctl_text("%s", resolved);
}

/* A FIFO in a fetched directory must not block the program. */
Bytes
ctl_read_file(const char *path)
{
	Buf text = {.mcx = ctl_context()};

	errno = file_read(path, FILE_NO_LIMIT, &text);
	if (errno == EISDIR || errno == EINVAL)
		ctl_fail("%s is not a regular file", path);
	must(errno == 0, "read", path);
	return buf_bytes(&text);
}

void
ctl_create_file(const char *path, Bytes text)
{
	must((errno = file_create(path, text)) == 0, "write", path);
}

void
ctl_replace_file(const char *dir, const char *name, Bytes text)
{
	must((errno = file_replace(dir, name, text)) == 0, "write",
		 ctl_text("%s/%s", dir, name));
}

void
ctl_make_dir(const char *path)
{
	must((errno = file_make_dir(path)) == 0 || errno == EEXIST, "create", path);
}

/*
 * Expand a pattern with {,} below dir, whose own name is taken literally.  The
 * next call frees the result.
 */
const char *const *
ctl_glob(const char *dir, const char *pattern)
{
	static const char *const none[] = {NULL};
	static glob_t found;
	Buf whole;
	int rc;

	/* escape the directory's name */
	buf_init(&whole, NULL);
	for (const char *c = dir; *c != '\0'; c++)
		buf_printf(&whole, "%s%c", strchr("*?[{,}\\", *c) != NULL ? "\\" : "",
				   *c);
	buf_printf(&whole, "/%s%c", pattern, '\0');
	globfree(&found);
	rc = glob((const char *) whole.data, GLOB_BRACE, is_fatal_for_glob, &found);
	must(rc == 0 || rc == GLOB_NOMATCH, "read", (const char *) whole.data);
	buf_free(&whole);
	return rc == 0 ? (const char *const *) found.gl_pathv : none;
}

const char *
ctl_text(const char *format, ...)
{
	char text[2 * PATH_MAX];
	va_list args;

	/* a path that is truncated here is still too long for the kernel */
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	return mcx_strdup(ctl_context(), text);
}

MemContext *
ctl_context(void)
{
	static MemContext *mcx;

	if (mcx == NULL)
		mcx = mcx_create(NULL, "program");
	return mcx;
}

/*
 * Read a CA's key, its certificate and, if it has one, its chain.  The caller
 * must call pem_free_pair().
 */
Pair
pem_read_pair(const char *stem)
{
	const char *path = ctl_text("%s.key", stem);
	Pair pair = {.trusted = pem_read_certificates(ctl_text("%s.crt", stem))};
	FILE *file;

	pem_refuse_external(stem);
	file = fopen(path, "re");
	if (file == NULL && errno == ENOENT)
		ctl_fail(
			"%s does not exist; if somebody else has this key, " PEM_EXTERNAL_HINT,
			path);
	must(file != NULL &&
			 PEM_read_PrivateKey(file, &pair.key, NULL, NULL) != NULL,
		 "read", path);
	fclose(file);
	if ((pair.cert = pem_find_by_key(pair.trusted, pair.key)) == NULL)
		ctl_fail(
			"could not find the certificate of %s; if that CA is retired, " PEM_EXTERNAL_HINT,
			path);
	path = ctl_text("%s" PEM_CHAIN_SUFFIX, stem);
	if (ctl_exists(path))
		pair.chain = pem_read_certificates(path);
	/* during change-ca, the chain is still that of the old CA */
	if (pem_find(pair.chain, pair.cert) != 0)
	{
		sk_X509_pop_free(pair.chain, X509_free);
		pair.chain = NULL;
	}
	return pair;
}

/* The caller must call pem_free_pair(), and check `key` before it signs. */
Pair
pem_read_ca(const char *stem)
{
	if (!is_external(stem))
		return pem_read_pair(stem);
	return (Pair) {.trusted = pem_read_certificates(ctl_text("%s.crt", stem))};
}

/* End the program if STEM.external marks the CA as external. */
void
pem_refuse_external(const char *stem)
{
	if (is_external(stem))
		ctl_fail(
			"%s.crt is an external CA, so only its owner can issue certificates or replace it; " PEM_EXTERNAL_HINT,
			stem);
}

void
pem_free_pair(Pair *pair)
{
	EVP_PKEY_free(pair->key);
	sk_X509_pop_free(pair->trusted, X509_free);
	sk_X509_pop_free(pair->chain, X509_free);
}

/*
 * Read all certificates of a file.  An empty or partly damaged file is an
 * error.
 */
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

/*
 * Generate a key and a certificate, and replace both files.  Both are written
 * before either is renamed, so a full disk leaves the old pair intact.
 */
void
pem_issue(const char *stem, const CertRequest *request, const Pair *ca)
{
	const char *key_path = ctl_text("%s.key", stem);
	const char *cert_path = ctl_text("%s.crt", stem);
	const char *new_key = temporary_for(key_path);
	const char *new_cert = temporary_for(cert_path);
	STACK_OF(X509) *certs = sk_X509_new_null();
	EVP_PKEY *key;
	X509 *cert = make_certificate(request, ca, &key);

	/* with the intermediate CAs, for a client that knows only their root */
	must(sk_X509_push(certs, cert) > 0 &&
			 X509_add_certs(certs, ca->chain, X509_ADD_FLAG_NO_SS) == 1,
		 "issue", stem);
	if (request->usage != NULL && strcmp(request->usage, "clientAuth") == 0)
		keep_replaced(stem);
	must(certmake_write(new_key, NULL, key), "write", key_path);
	write_certificates(new_cert, certs);
	must(rename(new_key, key_path) == 0, "write", key_path);
	pem_rename(new_cert, cert_path);
	sk_X509_free(certs);
	X509_free(cert);
	EVP_PKEY_free(key);
}

/* Issue a certificate, and discard it. */
void
pem_check_issue(const CertRequest *request, const Pair *ca)
{
	EVP_PKEY *key;

	X509_free(make_certificate(request, ca, &key));
	EVP_PKEY_free(key);
}

void
pem_write_certificates(const char *path, STACK_OF(X509) *certs)
{
	const char *temporary = temporary_for(path);

	write_certificates(temporary, certs);
	pem_rename(temporary, path);
}

void
pem_add_certificates(const char *path, Bytes text)
{
	STACK_OF(X509) *certs = pem_read_certificates(path);
	BIO *bio = BIO_new_mem_buf(text.data, (int) size_min(text.len, INT_MAX));
	X509 *cert;

	must(bio != NULL, "write", path);
	while ((cert = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL)
	{
		must(X509_add_cert(certs, cert,
						   X509_ADD_FLAG_UP_REF | X509_ADD_FLAG_NO_DUP) == 1,
			 "write", path);
		X509_free(cert);
	}
	BIO_free(bio);
	ERR_clear_error();
	pem_write_certificates(path, certs);
	sk_X509_pop_free(certs, X509_free);
}

void
pem_rename(const char *from, const char *to)
{
	must((errno = file_rename(from, to)) == 0, "write", to);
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

/*
 * Find the key's certificate that expires last.  A CA that was renewed has
 * several certificates for one key.
 */
X509 *
pem_find_by_key(STACK_OF(X509) *certs, const EVP_PKEY *key)
{
	X509 *found = NULL;

	for (int i = 0; i < sk_X509_num(certs); i++)
	{
		X509 *cert = sk_X509_value(certs, i);

		if (X509_check_private_key(cert, key) == 1 &&
			(found == NULL || pem_days_left(cert) >= pem_days_left(found)))
			found = cert;
	}
	ERR_clear_error();
	return found;
}

/* Zero or negative for a certificate that has expired. */
int
pem_days_left(const X509 *cert)
{
	int days;
	int seconds;

	must(ASN1_TIME_diff(&days, &seconds, NULL, X509_get0_notAfter(cert)) == 1,
		 "read", "the dates of a certificate");
	return days;
}

bool
pem_has_other_issuer(const char *path, STACK_OF(X509) *cas)
{
	X509 *cert = read_if_intact(path);
	bool is_other = cert != NULL;

	for (int i = 0; is_other && i < sk_X509_num(cas); i++)
		is_other = !pem_is_issuer(sk_X509_value(cas, i), cert);
	X509_free(cert);
	return is_other;
}

/* Check only the signature, not the names or the dates. */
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

/*
 * Issue a certificate, and verify it as the other side will.  The CA may have
 * expired, or may be restricted to other names or purposes.  The caller frees
 * the result and *key.
 */
static X509 *
make_certificate(const CertRequest *request, const Pair *ca, EVP_PKEY **key)
{
	X509 *top = ca->chain == NULL ?
					ca->cert :
					sk_X509_value(ca->chain, sk_X509_num(ca->chain) - 1);
	X509_STORE_CTX *ctx;
	X509_STORE *store;
	X509 *cert;

	must(certmake_issue(request, ca->cert, ca->key, &cert, key),
		 "issue a certificate for", request->common_name);
	if (ca->cert == NULL)
		return cert;
	Assert(request->usage != NULL);
	store = X509_STORE_new();
	ctx = X509_STORE_CTX_new();
	must(store != NULL && ctx != NULL && X509_STORE_add_cert(store, top) == 1 &&
			 X509_STORE_CTX_init(ctx, store, cert, ca->chain) == 1 &&
			 X509_STORE_CTX_set_purpose(
				 ctx, strstr(request->usage, "serverAuth") != NULL ?
						  X509_PURPOSE_SSL_SERVER :
						  X509_PURPOSE_SSL_CLIENT) == 1,
		 "verify the certificate for", request->common_name);
	X509_STORE_CTX_set_flags(ctx, X509_V_FLAG_PARTIAL_CHAIN);
	X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(ctx),
									 SECURITY_LEVEL);
	if (X509_verify_cert(ctx) != 1)
		ctl_fail("the CA cannot issue a valid certificate for %s: %s",
				 request->alternative_names != NULL ?
					 request->alternative_names :
					 request->common_name,
				 X509_verify_cert_error_string(X509_STORE_CTX_get_error(ctx)));
	X509_STORE_CTX_free(ctx);
	X509_STORE_free(store);
	return cert;
}

/*
 * Save a copy of a certificate that is about to be replaced.  It stays valid,
 * and the operator needs it in order to revoke it.  A damaged file must not
 * prevent its own replacement.
 */
static void
keep_replaced(const char *stem)
{
	const char *path = ctl_text("%s.crt", stem);
	const char *kept;
	STACK_OF(X509) *certs;
	X509 *old;

	if (!ctl_exists(path))
		return;
	if ((old = read_if_intact(path)) == NULL)
	{
		printf("%s is damaged, so no copy of it is kept\n", path);
		return;
	}
	kept = ctl_text("%s.%s.replaced", stem, pem_serial(old));
	certs = sk_X509_new_null();
	must(sk_X509_push(certs, old) > 0, "write", kept);
	pem_write_certificates(kept, certs);
	printf("the previous certificate remains valid unless you revoke it: %s\n",
		   kept);
	sk_X509_pop_free(certs, X509_free);
}

/* Has the operator marked this CA as external? */
static bool
is_external(const char *stem)
{
	return ctl_exists(ctl_text("%s.external", stem));
}

/* A file's first certificate, or NULL if the file is missing or damaged. */
static X509 *
read_if_intact(const char *path)
{
	FILE *file = fopen(path, "re");
	X509 *cert;

	must(file != NULL || errno == ENOENT, "read", path);
	if (file == NULL)
		return NULL;
	cert = PEM_read_X509(file, NULL, NULL, NULL);
	must(!ferror(file), "read", path);
	fclose(file);
	ERR_clear_error();
	return cert;
}

/* Write and flush a new file. */
static void
write_certificates(const char *path, STACK_OF(X509) *certs)
{
	BIO *bio = BIO_new(BIO_s_mem());
	char *text;
	long len;

	must(bio != NULL, "write", path);
	for (int i = 0; i < sk_X509_num(certs); i++)
		must(PEM_write_bio_X509(bio, sk_X509_value(certs, i)) == 1, "write",
			 path);
	len = BIO_get_mem_data(bio, &text);
	ctl_create_file(path, bytes_make(text, (size_t) len));
	BIO_free(bio);
}

/*
 * Error callback for glob(): a directory that cannot be read must not look
 * empty.
 */
static int
is_fatal_for_glob(const char *path, int error)
{
	return error != ENOENT && error != ENOTDIR;
}

/*
 * Return a temporary name next to path, after removing any file that a killed
 * run has left there.
 */
static const char *
temporary_for(const char *path)
{
	const char *temporary = ctl_text("%s.new", path);

	(void) unlink(temporary);
	return temporary;
}
