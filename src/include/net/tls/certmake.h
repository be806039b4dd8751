/*
 * certmake.h
 *    Keys and certificates made here: for clav_ctl init --tls and auto_tls.
 */
#ifndef NET_TLS_CERTMAKE_H
#define NET_TLS_CERTMAKE_H

#include <stdbool.h>
#include <stddef.h>

struct x509_st;
struct evp_pkey_st;

typedef struct CertRequest
{
	const char *common_name;
	const char *alternative_names; /* of certmake_alternative_names(); NULL */
	const char *usage;			   /* extended key usage; NULL: a CA */
	long days;
} CertRequest;

/*
 * Make a key on P-256 and its certificate, signed by ca, or by itself if ca is
 * NULL.  The caller frees both.  On failure returns false with the reason in
 * OpenSSL's error queue.
 */
extern bool certmake_issue(const CertRequest *request, struct x509_st *ca,
						   struct evp_pkey_st *ca_key, struct x509_st **cert,
						   struct evp_pkey_st **key);

/*
 * Write the certificate, or the key if cert is NULL, to a new file with mode
 * 0600.  Never overwrites a file.  On failure returns false with errno set.
 */
extern bool certmake_write(const char *path, struct x509_st *cert,
						   struct evp_pkey_st *key);

/*
 * convert "a,10.0.0.1" to "DNS:a,IP:10.0.0.1"; false if it is empty or too
 * long
 */
extern bool certmake_alternative_names(const char *hosts, char *text,
									   size_t size);

#endif /* NET_TLS_CERTMAKE_H */
