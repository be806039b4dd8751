/*
 * tlschain.c
 *    Loads the server's certificate and those above it from cert_file.
 *
 * The file may contain the private key, too; cert_file and key_file are then
 * often the same file.  OpenSSL would decode the key on its way through the
 * file and leave it in freed memory, which all backends inherit.  So the file
 * is read here, and a key in it is blanked out before OpenSSL sees the text.
 */
#include "server.h"

/* system */
#include <sys/mman.h>

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "tls_internal.h"

#define MAX_FILE_BYTES (1 << 20)

static void blank_keys(char *text, size_t len);
static bool use_certificates(SSL_CTX *ctx, BIO *bio);

/*
 * Private keys in the file are blanked before OpenSSL reads it, so that no copy
 * stays in the heap that backends inherit.
 */
bool
tls_load_chain(TlsJob *job)
{
	const char *path = job->options->cert_file;
	Buf text = {.cap = MAX_FILE_BYTES};
	bool is_good = false;
	int rc;

	/* in pages of its own, which the kernel takes back with their contents */
	text.data = mmap(NULL, text.cap, PROT_READ | PROT_WRITE,
					 MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	rc = text.data == MAP_FAILED ? errno :
								   file_read_any(path, text.cap - 1, &text);
	if (rc == 0)
	{
		BIO *bio;

		blank_keys((char *) text.data, text.len);
		bio = BIO_new_mem_buf(text.data, (int) text.len);
		is_good = bio != NULL && use_certificates(job->ctx, bio);
		BIO_free(bio);
	}
	if (text.data != MAP_FAILED)
		munmap(text.data, text.cap);
	if (rc != 0)
		return tls_complain(job, "%s \"%s\": %s", tls_names(job)->cert, path,
							rc == EFBIG ? "the file is too long" :
										  strerror(rc));
	return is_good || tls_complain_openssl(job, tls_names(job)->cert, path);
}

/* Compare the server's own certificates, and then the rest of their chains. */
bool
tls_chain_equal(SSL_CTX *a, SSL_CTX *b)
{
	STACK_OF(X509) *of_a = NULL;
	STACK_OF(X509) *of_b = NULL;
	bool is_same = X509_cmp(SSL_CTX_get0_certificate(a),
							SSL_CTX_get0_certificate(b)) == 0 &&
				   SSL_CTX_get0_chain_certs(a, &of_a) == 1 &&
				   SSL_CTX_get0_chain_certs(b, &of_b) == 1 &&
				   sk_X509_num(of_a) == sk_X509_num(of_b);

	for (int i = 0; is_same && i < sk_X509_num(of_a); i++)
		is_same = X509_cmp(sk_X509_value(of_a, i), sk_X509_value(of_b, i)) == 0;
	return is_same;
}

/* ---- static ---- */

/* From "-----BEGIN ... PRIVATE KEY-----" up to the next "-----END ". */
static void
blank_keys(char *text, size_t len)
{
	static const char begin[] = "-----BEGIN ";
	static const char end[] = "-----END ";
	static const char kind[] = "PRIVATE KEY-----";
	char *stop = text + len;
	char *from = text;

	while ((from = memmem(from, (size_t) (stop - from), begin,
						  sizeof(begin) - 1)) != NULL)
	{
		char *line_end = memchr(from, '\n', (size_t) (stop - from));
		char *to = memmem(from, (size_t) (stop - from), end, sizeof(end) - 1);

		if (line_end == NULL)
			line_end = stop;
		if (to == NULL)
			to = stop;
		if (memmem(from, (size_t) (line_end - from), kind, sizeof(kind) - 1) !=
			NULL)
			memset(from, '\n', (size_t) (to - from));
		from = to;
	}
}

/* The server's own comes first. */
static bool
use_certificates(SSL_CTX *ctx, BIO *bio)
{
	X509 *cert = PEM_read_bio_X509_AUX(bio, NULL, NULL, NULL);
	bool is_good = cert != NULL && SSL_CTX_use_certificate(ctx, cert) == 1;

	X509_free(cert);
	while (is_good && (cert = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL)
	{
		/* takes it over if it succeeds */
		is_good = SSL_CTX_add0_chain_cert(ctx, cert) == 1;
		if (!is_good)
			X509_free(cert);
	}
	/* the end of the file is an error, too: "no start line" */
	if (!is_good ||
		ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)
		return false;
	ERR_clear_error();
	return true;
}
