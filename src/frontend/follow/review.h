/*
 * review.h
 *    The comparison of who may do what, before and after a move.
 *
 *  review.c ---- gathers a Member for etcd, and one for each Claviger member
 *     |-- member.c      derives listeners, CAs and revocations from a policy
 *     |-- logins.c      compares the credentials that each user needs
 *     |-- access.c      compares all other settings
 *     |-- report.c      collects the differences
 *     '-- etcdcrl.c     writes the members' revocations as a list for etcd
 *
 * The comparisons take the member before the move and the member after it, so
 * they serve both directions.
 */
#ifndef FOLLOW_REVIEW_H
#define FOLLOW_REVIEW_H

#include <openssl/x509.h>

#include "authn/hba/hba.h"
#include "command/accesspolicy.h"
#include "follow.h"

/* in the order of the report */
typedef enum Change
{
	CHANGE_OPENS,	  /* stops the move without --accept */
	CHANGE_LOCKS_OUT, /* stops it without --skip-login-check */
	CHANGE_CLOSES,
	CHANGE_OTHER
} Change;

/* where a client is */
typedef enum Scope
{
	SCOPE_LOCAL, /* on a member's host */
	SCOPE_REMOTE,
	NSCOPES
} Scope;

/* the TCP listeners of one protocol */
typedef struct Listeners
{
	bool reaches[NSCOPES][2]; /* without TLS, and with it */
	bool has_wildcard;		  /* one is bound to all addresses */
	bool has_unix_socket;
} Listeners;

typedef struct Member
{
	/* set by the caller of member_complete() */
	AccessPolicy policy;
	bool is_etcd;
	bool is_guessed;		  /* etcd's settings are not known */
	bool checks_certificates; /* it asks TLS clients for one */
	bool checks_peers;		  /* of etcd: the same on its peer port */

	/* derived from the policy */
	const Hba *hba; /* NULL: no rules */
	Listeners api;
	Listeners console;
	Listeners metrics;
	Listeners peers;
	STACK_OF(X509) *cas;
} Member;

/* Does some listener have TLS (true), or lack it (false)? */
static inline bool
listeners_have(const Listeners *listeners, bool is_tls)
{
	return listeners->reaches[SCOPE_LOCAL][is_tls];
}

/* ---- member.c ---- */
extern void member_complete(Member *member, MemContext *mcx);
extern bool member_revokes(const Member *member, const CertificateOp *cert);
extern PolicyUser *member_user(const Member *member, Bytes name);

/* ---- logins.c ---- */
extern void logins_compare(const Member *before, const Member *after,
						   MemContext *mcx);

/* ---- access.c ---- */
extern void access_compare(const Member *before, const Member *after,
						   MemContext *mcx);

/* ---- report.c ---- */
extern void report_use_rules(const AccessPolicy *policy);
extern void report_add(Change change, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));
extern void report_add_names(Change change, const char *text,
							 const NameList *list);
extern void report_enforce(const ReviewOptions *options);

/* ---- etcdcrl.c ---- */
extern void etcdcrl_write(const char *path, const Member *members,
						  uint32_t nmembers, MemContext *mcx);

#endif /* FOLLOW_REVIEW_H */
