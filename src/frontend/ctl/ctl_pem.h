/*
 * ctl_pem.h
 *    Keys and certificates in PEM files, for the commands of clav_ctl.
 *
 * Each function ends the program after a message if it fails.  A stem is the
 * path of STEM.crt and STEM.key without the suffix.
 */
#ifndef CTL_PEM_H
#define CTL_PEM_H

#include <stdbool.h>

#include <openssl/x509.h>

#include "lib/bytes.h"
#include "net/tls/certmake.h"

/* after the stem of an intermediate CA: its certificate and its parents */
#define PEM_CHAIN_SUFFIX "-chain.crt"

/* for messages about a CA whose key clav_ctl does not have */
#define PEM_EXTERNAL_HINT "see \"An external CA\" in access/certificates.md"

/* a CA; an external one has only `trusted`, and cannot sign */
typedef struct Pair
{
	X509 *cert; /* the element of trusted that belongs to key */
	EVP_PKEY *key;
	STACK_OF(X509) *trusted; /* all certificates in the file of the CA */
	STACK_OF(X509) *chain;	 /* cert, then its parents; may be NULL */
} Pair;

/* ctl_fail() with "could not VERB PATH", and OpenSSL's reason or errno. */
extern _Noreturn void ctl_fail_step(const char *verb, const char *path);

static inline void
must(bool is_done, const char *verb, const char *path)
{
	if (!is_done)
		ctl_fail_step(verb, path);
}

/* Print one line behind "clav_ctl: ", and end with CTL_FAILED. */
extern _Noreturn void ctl_fail(const char *format, ...)
	__attribute__((format(printf, 1, 2)));

/* False only if the file is known to be missing. */
extern bool ctl_exists(const char *path);

/*
 * The path for a settings file: absolute and without links.  It need not exist.
 */
extern const char *ctl_absolute_path(const char *path);

/* The contents of a regular file; they last until the program ends. */
extern Bytes ctl_read_file(const char *path);

/* Write and flush a file that must not exist yet. */
extern void ctl_create_file(const char *path, Bytes text);

/* Create or replace a file atomically and durably. */
extern void ctl_replace_file(const char *dir, const char *name, Bytes text);

/* With mode 0700, unless it exists. */
extern void ctl_make_dir(const char *path);

/*
 * The sorted paths below dir that match a pattern of the shell, and then NULL.
 * They last until the next call.
 */
extern const char *const *ctl_glob(const char *dir, const char *pattern);

/* The text lives until the program ends. */
extern const char *ctl_text(const char *format, ...)
	__attribute__((format(printf, 1, 2)));

/* Memory that lasts until the program ends. */
extern MemContext *ctl_context(void);

/* Read STEM.key, and find its certificate among those of STEM.crt. */
extern Pair pem_read_pair(const char *stem);
/* The same, but if STEM.external exists, the result is a CA without a key. */
extern Pair pem_read_ca(const char *stem);
extern void pem_refuse_external(const char *stem);
extern void pem_free_pair(Pair *pair);

/* ctl_importca.c: read an existing CA, and then store it under a stem. */
extern Pair pem_import_ca(const char *cert_path, const char *key_path);
extern void pem_store_ca(const char *stem, const Pair *ca);

/* At least one; the caller frees them. */
extern STACK_OF(X509) *pem_read_certificates(const char *path);

/* The first certificate of a file; the caller frees it. */
extern X509 *pem_read_certificate(const char *path);

/*
 * Make a key and its certificate, and replace STEM.key and STEM.crt, with mode
 * 0600.  With an empty ca the certificate signs itself.  If the certificate is
 * only for a client, its predecessor is kept as STEM.SERIAL.replaced, and that
 * name is printed.
 */
extern void pem_issue(const char *stem, const CertRequest *request,
					  const Pair *ca);

/* Fail as pem_issue() would if the CA cannot issue this, but write nothing. */
extern void pem_check_issue(const CertRequest *request, const Pair *ca);

/* Replace a file.  A running server sees the old file or the new one. */
extern void pem_write_certificates(const char *path, STACK_OF(X509) *certs);

/* Add the certificates of a text in PEM to such a file, unless it has them. */
extern void pem_add_certificates(const char *path, Bytes text);

/* rename(), and a flush of the directory of `to`. */
extern void pem_rename(const char *from, const char *to);

/* The position of cert among certs; -1: it is not there. */
extern int pem_find(STACK_OF(X509) *certs, const X509 *cert);

/* The certificate for this key that expires last, or NULL. */
extern X509 *pem_find_by_key(STACK_OF(X509) *certs, const EVP_PKEY *key);

/* Whole days until the certificate expires. */
extern int pem_days_left(const X509 *cert);

/*
 * Does the file begin with a certificate that none of these CAs has signed?
 * False if the file is missing or damaged.
 */
extern bool pem_has_other_issuer(const char *path, STACK_OF(X509) *cas);

/* Has the key of ca signed cert? */
extern bool pem_is_issuer(X509 *ca, X509 *cert);

/* Hexadecimal, as in the server's log; lives until the program ends. */
extern const char *pem_serial(const X509 *cert);

#endif /* CTL_PEM_H */
