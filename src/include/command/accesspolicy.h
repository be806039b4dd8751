/*
 * accesspolicy.h
 *    Everything that decides whom a member serves, in a form that can be sent.
 *
 * A member reports its policy in Migration.Follow.  clav_follow builds the same
 * description of etcd from etcd's settings and snapshot, and compares the two
 * (doc/internals/design/live-migration.md).  A policy contains no password
 * hash, no key and no option of a module.
 */
#ifndef COMMAND_ACCESSPOLICY_H
#define COMMAND_ACCESSPOLICY_H

#include "common/logop.h"
#include "lib/codec.h"
#include "storage/cow/store.h"

typedef struct NameList
{
	Bytes *names;
	uint32_t n;
	uint32_t capacity;
} NameList;

typedef struct PolicyUser
{
	Bytes name; /* first, for bytes_compare_pointed() */
	NameList roles;
	bool can_login; /* false after NOLOGIN */
	bool has_password;
	bool has_empty_password; /* known only from a hash, so never sent */
	bool survives_import;	 /* auth_import() keeps it if etcd lacks it */
} PolicyUser;

#define ACCESS_TYPE_STRING const char *
#define ACCESS_TYPE_INT int64_t
#define ACCESS_TYPE_BOOL bool

typedef struct AccessPolicy
{
	/* set by accesspolicy_take_settings() */
#define ACCESS_SETTING(kind, name) ACCESS_TYPE_##kind name;
#include "command/accesssettinglist.h"
#undef ACCESS_SETTING

	/* set by accesspolicy_take_state() */
	bool auth_enabled; /* false also in permissive mode */
	PolicyUser *users; /* sorted by name */
	uint32_t nusers;
	NameList limited_prefixes; /* those that have storage limits */
	CertificateOp *revoked;	   /* by REVOKE CERTIFICATE; without at_s */
	uint32_t nrevoked;

	/* set by the caller */
	Bytes trusted_cas;		/* the certificates of trusted_ca_file, or empty */
	Bytes revocation_lists; /* the same for client_crl_file */
	bool has_hba;
	Bytes hba_rules; /* hba_put_rules() */
	Bytes hba_maps;
	NameList modules;		 /* of the setting `modules` */
	int64_t capacity_bytes;	 /* the quota, or less for lack of memory */
	int64_t max_connections; /* in effect now; 0: no limit */
	int64_t max_user_leases; /* the same */
} AccessPolicy;

/* Copy the settings of this process into mcx. */
extern void accesspolicy_take_settings(AccessPolicy *policy, MemContext *mcx);

/* Describe the users, roles and revocations.  The texts borrow from v. */
extern void accesspolicy_take_state(AccessPolicy *policy, const StoreVersion *v,
									MemContext *mcx);

/* Does any listener for clients use TLS?  Otherwise no CA is loaded. */
extern bool accesspolicy_has_tls(const AccessPolicy *policy);

/*
 * Encode or decode; false if the input is malformed.  A decoder needs a zeroed
 * policy and a memory context, and borrows from its input.
 */
extern bool accesspolicy_code(Codec *c, AccessPolicy *policy);

/* Append a name, which is not copied. */
extern void namelist_add(NameList *list, Bytes name, MemContext *mcx);
extern bool namelist_contains(const NameList *list, Bytes name);

#endif /* COMMAND_ACCESSPOLICY_H */
