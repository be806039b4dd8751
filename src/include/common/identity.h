/*
 * identity.h
 *    The user on whose behalf a request runs.
 *
 * Authentication produces an Identity, and authorization consumes it.  Each log
 * entry contains one, so common/logop.c has the encoding.
 */
#ifndef COMMON_IDENTITY_H
#define COMMON_IDENTITY_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "utils/mmgr.h"

/* these numbers are in the log: never renumber */
typedef enum IdentityKind
{
	IDENTITY_NONE = 0,	   /* anonymous, or auth was off */
	IDENTITY_TOKEN = 1,	   /* a stored user, by a token */
	IDENTITY_CN = 2,	   /* the user of the connection */
	IDENTITY_INTERNAL = 3, /* the server itself; never from a client */
	IDENTITY_MODULE = 4	   /* a module has given the name and roles */
} IdentityKind;

#define CREDENTIAL_FINGERPRINT_BYTES 32

/* values of LoginMethod.accepted_by; stored in logs, rows and JWTs */
#define LOGIN_UNKNOWN 0 /* signed by etcd */
#define LOGIN_BY_TRUST 1
#define LOGIN_BY_PASSWORD 2
/* no login here: a module checks the token itself */
#define LOGIN_ELSEWHERE 3
/* a bit; the others identify the module */
#define LOGIN_BY_MODULE 0x80000000u
/* a bit with LOGIN_BY_MODULE: the map has spelled out or qualified the user */
#define LOGIN_IS_LITERAL 1u

/* Which checks the login of a token has passed; see hba_permits_token(). */
typedef struct LoginMethod
{
	uint32_t accepted_by;
	/* a digest of the modules that answered "not mine" before; 0: none did */
	uint32_t declined_by;
} LoginMethod;

/*
 * What tells an older token of a user from a newer one.  These numbers are
 * stored in logs and rows.
 */
typedef enum TokenOrder
{
	TOKEN_UNORDERED = 0,	 /* nothing: an opaque token of a module */
	TOKEN_BY_REVISION = 1,	 /* the auth revision at its login */
	TOKEN_BY_ISSUE_TIME = 2, /* the claim iat of another issuer */
	TOKEN_BY_EXPIRY = 3		 /* the claim exp of another issuer */
} TokenOrder;

/*
 * Describes the token or certificate from which an identity was derived.  It
 * contains no secret.  All fields are zero if the credential is not known.
 */
typedef struct CredentialInfo
{
	bool is_known;
	/* a SHA-256 digest, by which the credential is listed and revoked */
	uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES];
	LoginMethod method;
	TokenOrder order;
	uint64_t position; /* in that order; it never changes for a token */
} CredentialInfo;

typedef struct Identity
{
	IdentityKind kind;
	Bytes user;
	uint64_t cred_rev; /* TOKEN: see authstore/authstore.h */
	Bytes roles;	   /* MODULE: written by role_names_add() */
	/*
	 * MODULE: the name belongs to the module's source (authn/hba/hba_owner.h).
	 * Otherwise the identity is invalid while a stored user has the name.
	 */
	bool is_qualified;
	Bytes policy; /* the policy of modules (common/policy.h); empty: none */
	/* of its simple token (authstore/simpletoken.h), or 0 */
	uint64_t login_index;
	CredentialInfo credential;
} Identity;

/*
 * Does the identity describe a token, as opposed to a certificate or nothing?
 */
static inline bool
identity_has_token(const Identity *identity)
{
	return identity->credential.is_known && (identity->kind == IDENTITY_TOKEN ||
											 identity->kind == IDENTITY_MODULE);
}

/* The encoding of log entries, which messages between processes use too. */
extern void identity_encode(const Identity *identity, Buf *out);

/*
 * Move *text behind the identity, which borrows from the text.  Returns false
 * if the text is malformed.
 */
extern bool identity_decode(Bytes *text, Identity *identity);

/* Are all fields the same? */
extern bool identity_equal(const Identity *a, const Identity *b);

/* The copy has texts of its own, allocated in mcx. */
extern Identity identity_copy(MemContext *mcx, const Identity *identity);

/*
 * Add a name to a list of roles.  Names are sorted and different, and have 1 to
 * 1024 bytes.
 */
extern void role_names_add(Buf *roles, Bytes name);
/* Write a whole list from names in any order.  Reorders the array. */
extern void role_names_encode(Bytes *names, uint32_t n, Buf *roles);
extern bool role_names_are_valid(Bytes roles);

#endif /* COMMON_IDENTITY_H */
