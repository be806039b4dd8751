/*
 * expiry.h
 *    Until when the certificates and revocation lists in force are valid.
 *
 * The postmaster fills a CertExpiry when it loads the files.  It logs warnings
 * from it, and publishes it in shared memory for /metrics.
 */
#ifndef NET_TLS_EXPIRY_H
#define NET_TLS_EXPIRY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/identity.h"
#include "storage/ipc/control.h"

/* if there are more, certificates of trusted_ca_file are left out */
#define VALIDITY_MAX 256

typedef struct ValidityDate
{
	char setting[24];  /* the setting that names the file */
	char subject[128]; /* RFC 2253, cut; of a list: its CA */
	char serial[44];   /* hexadecimal; of a list: empty */
	/* certid_fingerprint() of the whole subject, without a serial number */
	uint8_t subject_digest[CREDENTIAL_FINGERPRINT_BYTES];
	bool is_list;
	bool is_early;	/* the log has a warning: not valid yet */
	uint8_t warned; /* how many limits the log has warned of */
	int64_t from_s; /* since 1970 */
	int64_t until_s;
} ValidityDate;

typedef struct CertExpiry
{
	uint32_t n;
	ValidityDate dates[VALIDITY_MAX];
} CertExpiry;

/*
 * Add a date.  Of two with the same setting, subject and serial, the one that
 * ends earlier is kept.
 */
extern void expiry_add(CertExpiry *validity, const ValidityDate *date);

/*
 * Log certificates that are not valid yet, that expire within 30, 7 or 1 days,
 * or that have expired: each warning once.  For the postmaster, after a load
 * and from time to time.
 */
extern void expiry_warn(CertExpiry *validity, int64_t now_s);

/* Only the postmaster publishes. */
extern void expiry_publish(const CertExpiry *validity);
/* n is 0 if there is no TLS, or the postmaster died while it published */
extern void expiry_read(CertExpiry *validity);

/* subsystemlist.h */
extern size_t expiry_shmem_size(const ControlSizes *sizes);
extern void expiry_shmem_init(void *memory, const ControlSizes *sizes);

#endif /* NET_TLS_EXPIRY_H */
