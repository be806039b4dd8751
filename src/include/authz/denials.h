/*
 * denials.h
 *    The last refusals of each connection, with their reasons: for the console.
 *
 * A refusal stays until its slot has had ten newer ones, also when the
 * connection has ended.
 */
#ifndef AUTHZ_DENIALS_H
#define AUTHZ_DENIALS_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/tokenvalid.h"
#include "authz/authorize.h"
#include "common/certid.h"
#include "storage/ipc/control.h"

#define DENIAL_KEY_BYTES 100
#define DENIAL_MODULE_BYTES 64
#define DENIAL_ROLE_BYTES 16

typedef struct Denial
{
	int64_t at_ms;	/* CLOCK_REALTIME */
	uint16_t rpc;	/* RpcId; 0: another request */
	uint16_t error; /* ErrCode */
	uint8_t need; /* AccessNeed that was not met; NEED_NOBODY: the user was not
					 known */
	uint8_t range_kind;	 /* KeyRangeKind, for NEED_READ and NEED_WRITE */
	uint8_t is_enforced; /* 0: permissive mode has let the request go on */
	uint8_t begin_len;	 /* both keys are cut */
	uint8_t end_len;
	/* of the connection; the reason is CERT_ACCEPTED for a request */
	RefusedCertificate certificate;
	uint8_t begin[DENIAL_KEY_BYTES];
	uint8_t end[DENIAL_KEY_BYTES];
	char user[SLOT_USER_BYTES]; /* cut, NUL-terminated; empty: none */
	char peer[SLOT_PEER_BYTES];
	char role[DENIAL_ROLE_BYTES]; /* the predefined one that was missing; empty:
									 none */
	uint8_t password;			  /* TokenPassword */
	uint8_t has_token;
	uint8_t token[CREDENTIAL_FINGERPRINT_BYTES]; /* its fingerprint */
	char module[DENIAL_MODULE_BYTES]; /* whose policy refused; empty: none */
	char rule[POLICY_MAX_RULE_BYTES + 1];
} Denial;

typedef struct DenialCause
{
	uint16_t rpc;
	Bytes user;
	const AccessOp *failed; /* may be NULL */
	PolicySource source;	/* may be empty */
	ErrCode error;
	bool is_enforced;
	CredentialInfo token; /* that the client has presented, if any */
	TokenPassword password;
} DenialCause;

extern void denials_note(const DenialCause *cause);

/* Backend: all later refusals name this certificate, which is borrowed. */
extern void denials_set_certificate(const CertSummary *summary);

/* Authenticator: record a refused handshake at this index of its records. */
extern void denials_note_certificate(uint32_t index, Bytes address,
									 const RefusedCertificate *refused);

/* The next refusal after *position, which begins at 0.  False at the end. */
extern bool denials_next(uint32_t *position, Denial *denial);

#endif /* AUTHZ_DENIALS_H */
