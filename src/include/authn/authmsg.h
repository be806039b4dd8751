/*
 * authmsg.h
 *    The requests of backends to the authenticator, and its replies.
 *
 * Both travel as bytes through a mailbox (storage/ipc/mailbox.h).  The
 * authenticator decodes a request like input from outside, because an attacker
 * may control the backend.
 */
#ifndef AUTHN_AUTHMSG_H
#define AUTHN_AUTHMSG_H

#include <stdbool.h>
#include <stdint.h>

#include "authn/hba/hba.h"
#include "common/identity.h"
#include "lib/buf.h"
#include "utils/errcodes.h"

typedef enum AuthRequestKind
{
	AUTHREQ_LOGIN = 1, /* check a password; gives a token */
	AUTHREQ_HASH = 2,  /* hash this new password */
	AUTHREQ_TOKEN = 3, /* validate a token; gives its user */
	/* decrypt the password hashes of users, for a snapshot */
	AUTHREQ_STORED_HASHES = 4,
	AUTHREQ_AUDIT = 5, /* keep these events */
	/* the user has done this (authstore/usage.h) */
	AUTHREQ_USAGE = 6,

	/*
	 * to the admin worker (bgworker/adminworker.c); the process id is a decimal
	 * number
	 */
	AUTHREQ_CANCEL = 7, /* end the statement of this console session; user:
						   process id, secret: its key */
	AUTHREQ_KILL = 8,	/* end a client's connection; secret: a MemberRequest */
	AUTHREQ_SET = 9,	/* user: name of a setting, secret: its value */
	AUTHREQ_RESET = 10, /* user: name of a setting */
	AUTHREQ_RELOAD = 11, /* read settings, rules and certificates again */

	/*
	 * to the authenticator, for administrators: see authn/tokenlist.h; secret:
	 * only say whether there is a token with this hash
	 */
	AUTHREQ_LIST_TOKENS = 12,
	AUTHREQ_TOKEN_IF_KNOWN = 13, /* as TOKEN, but ERR_NOT_CHECKED unless it is a
									valid one of the server */
	AUTHREQ_CONNECTION_USER = 14, /* as TOKEN, for a client without a token;
									secret: the connection's user */
	/* secret: an ExplainRequest; the text of the reply is an ExplainReply */
	AUTHREQ_EXPLAIN = 15,

	/*
	 * to the raft worker, for the admin worker of another member; user:
	 * identity_encode(), secret: a MemberRequest (raftworker/memberrequest.h)
	 */
	AUTHREQ_MEMBER = 16,

	/* secret: a token; is it recent enough for a change of its own password? */
	AUTHREQ_RECENT_LOGIN = 17,
	/* a key for one snapshot file, from keywrap_make_file_key() */
	AUTHREQ_FILE_KEY = 18
} AuthRequestKind;

/* user and secret together: a token of 32 kB, and a name beside it */
#define AUTHREQ_MAX_BYTES (34 * 1024)
/*
 * events in one request; with the longest names, they fit into a packet for a
 * module
 */
#define AUDIT_MAX_BATCH 8

typedef struct AuthRequest
{
	AuthRequestKind kind;
	Bytes user;	  /* LOGIN, HASH; AUDIT, USAGE: identity_encode() */
	Bytes secret; /* a password or a token; STORED_HASHES: a list made with
					 hashcipher_list_add(); AUDIT: for each event a line with
					 the members of a JSON object; USAGE: usageitem_put() */
	uint32_t token_slot; /* TOKEN: see authn/sessionauth.h */
	/* this stays in the backend */
	uint64_t incarnation; /* TOKEN: see authn/sessiontoken.h */
} AuthRequest;

/*
 * If error is set, all other fields are empty, but for the text of
 * ERR_PASSWORD_REFUSED: the reason for the client.  If a policy module refuses
 * the user of a TOKEN, or fails, the text is one source (common/policy.h).
 */
typedef struct AuthReply
{
	ErrCode error;
	/*
	 * LOGIN: the token; HASH: a PHC string; from the admin worker: a SQLSTATE
	 * and a message; STORED_HASHES: a list of PHC strings, each with its length
	 * (buf_put_bytes()); LIST_TOKENS: a list; TOKEN: the sources of the policy
	 */
	Bytes text;
	int64_t revision;  /* LOGIN: key revision for the response header */
	Identity identity; /* TOKEN: its identity; LOGIN: only the user */
	int64_t good_ms;   /* TOKEN: how long the backend may use this reply */
	bool is_revocable; /* TOKEN: running watches end with it; see
						  authn/sessionauth.h */
	/* this stays in the authenticator */
	int64_t expires_s; /* TOKEN: its expiry, since 1970; 0: none */
} AuthReply;

/* Which identity would a client of this user get at this origin? */
typedef struct ExplainRequest
{
	Bytes user;
	Bytes roles; /* that a module gives, by role_names_add(); empty: the user is
					stored */
	HbaOrigin origin; /* of a connection to etcd's API */
} ExplainRequest;

typedef struct ExplainReply
{
	Bytes hba_rule; /* the one that fits, in words; empty: none */
	Bytes refusal;	/* why the client gets no identity; empty: it gets one, or
					   error is set */
	ErrCode error;	/* a module has refused the user, or has failed */
	Identity identity; /* with its policy */
	Bytes sources;	   /* of the policy, or of the error (common/policy.h) */
} ExplainReply;

extern void authmsg_encode_request(const AuthRequest *authreq, Buf *out);
/* Returns false if the text is malformed.  The request borrows from it. */
extern bool authmsg_decode_request(Bytes text, AuthRequest *authreq);

/*
 * The name of a failed login as logs may show it.  is_stored: a user has this
 * name.  The result borrows from name, or is in mcx.
 */
extern Bytes authmsg_loggable_name(MemContext *mcx, Bytes name, bool is_stored);

extern void authmsg_encode_reply(const AuthReply *reply, Buf *out);
extern bool authmsg_decode_reply(Bytes text, AuthReply *reply);

/* The decoders return false for a malformed text, and borrow from the text. */
extern void authmsg_encode_explain(const ExplainRequest *request, Buf *out);
extern bool authmsg_decode_explain(Bytes text, ExplainRequest *request);
extern void authmsg_encode_explanation(const ExplainReply *reply, Buf *out);
extern bool authmsg_decode_explanation(Bytes text, ExplainReply *reply);

#endif /* AUTHN_AUTHMSG_H */
