/*
 * authenticator.h
 *    Shared by the files of the authenticator.
 *
 * A file calls only files in lower rows.  The README says what each is for.
 *
 *  authenticator.c
 *  login.c  rescue.c  staleness_probe.c  expiry.c
 *  validate.c  faildelay.c  issuer_setup.c
 *  externaltoken.c  auditcheckpoint.c
 *  token_ttl.c  auditqueue.c  tokenqueue.c  usagebatch.c  moduleuser.c
 *  authconfig.c  authreply.c  keyissue.c  refusedcert.c
 *  authn/module/manager.c
 */
#ifndef AUTHN_AUTHENTICATOR_AUTHENTICATOR_H
#define AUTHN_AUTHENTICATOR_AUTHENTICATOR_H

#include <stdbool.h>
#include <stdint.h>

#include "authn/authenticator/hashpool.h"
#include "authn/service.h"
#include "authn/hba/hba.h"
#include "authn/jwt/token_jwt.h"
#include "authn/module/manager.h"
#include "authstore/simpletoken.h"
#include "claviger/module.h"
#include "common/label.h"
#include "common/policy.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/mailbox.h"

/* the mailbox that waits for a reply, and the id of its request */
typedef struct AuthRequester
{
	MailboxChannel channel;
	int slot;
	uint64_t generation; /* of the slot's owner */
	uint64_t id;
} AuthRequester;

/* ---- authreply.c ---- */

/*
 * Decode and authorize a message of this channel.  If the result is true, the
 * caller owes *requester a reply; otherwise the error has been sent.  *service
 * borrows from from->text.
 */
extern bool authreply_accept(MailboxChannel channel, const MailboxRequest *from,
							 AuthRequester *requester, ServiceRequest *service);

/*
 * A reply with an error has no other content, except for the texts that
 * authn/authmsg.h names.
 */
extern void authreply_send(const AuthRequester *requester,
						   const AuthReply *reply);
extern void authreply_send_error(const AuthRequester *requester, ErrCode error);

/* ---- authconfig.c ---- */

/* The caller has read the generation before these two read the key files. */
extern void authconfig_open_jwt(uint64_t reload_generation);
extern void authconfig_reload(uint64_t reload_generation);
extern void authconfig_choose_modules(void);
extern void authconfig_note_hooks(void);
/* Do the backends know what each module of the setting `modules` wants? */
extern bool authconfig_hooks_are_known(void);

/* NULL unless the setting auth_token is jwt */
extern JwtProvider *authconfig_jwt(void);

/*
 * The module at this position of the setting `modules`; NULL: there are no
 * more.
 */
extern ModuleUse *authconfig_hook_module(uint32_t i);

/*
 * Grows with each change of the HBA rules.  A change invalidates all pointers
 * to rules.
 */
extern uint64_t authconfig_hba_serial(void);

/* ---- moduleuser.c ---- */

/* The response of a rule's module, after the rule's map. */
typedef struct ModuleUser
{
	ModuleReport report; /* with the mapped user, roles and is_stored */
	const char *refusal; /* why the user of a CLAV_OK is refused; or NULL */
	Bytes subject;		 /* the name before the map */
	bool is_literal;	 /* the map has spelled out or qualified the name */
	Label label;		 /* cleaned; report.label is empty */
	Identity identity;	 /* after CLAV_OK; no user if the map gives none */
} ModuleUser;

/* *user and its texts are valid until the function returns. */
typedef void (*ModuleUserFn)(void *arg, const ModuleUser *user);

/*
 * Have the module of a rule check the credentials in the request, as
 * module_send_for() does.  If authconfig_hba_serial() changes meanwhile, the
 * result is CLAV_UNAVAILABLE.  done is called by moduleuser_work(), with the
 * store pinned.
 */
extern void moduleuser_authenticate(const LoginQueueEntry *client,
									const HbaRule *rule, ModuleRequest request,
									ModuleUserFn done, void *arg);
/* Pass on responses for one time slice. */
extern void moduleuser_work(void);
extern bool moduleuser_has_work(void);

/*
 * Turn a mapped response into an identity, which borrows from the response and
 * is valid until the next call.  is_qualified: the name belongs to the source
 * of the response.  Returns the reason of a refusal, or NULL.
 */
extern const char *moduleuser_resolve(const ModuleReport *response,
									  const StoreVersion *v, bool is_qualified,
									  Identity *identity);
/* Does moduleuser_resolve() keep a role of this name? */
extern bool moduleuser_keeps_role(const StoreVersion *v, Bytes name);
/* AuthReply.attribution for a user whom this rule has accepted, in mcx. */
extern Bytes moduleuser_attribution(const ModuleUser *user, const HbaRule *rule,
									MemContext *mcx);

/* ---- claimedusers.c ---- */

/* Log the stored users that maps claim, after a start and after an import. */
extern void claimedusers_work(void);

/* ---- externaltoken.c ---- */

typedef struct ExternalToken
{
	/*
	 * ERR_NONE, ERR_INVALID_AUTH_TOKEN or ERR_NOT_CHECKED; or ERR_ISSUER_NEEDED
	 * if a module has deferred the token, so that the check must be repeated
	 */
	ErrCode error;

	/* without an error */
	ModuleUser user; /* its identity describes the token */
	const HbaRule *rule;

	/* with an error */
	PolicySource reason; /* for the administrator; it never quotes the token */
	bool is_recognized;	 /* the text is known to be a token, not a password */
	int64_t turn_ms;	 /* the longest module_latest_turn_ms() on its way */
} ExternalToken;

/* *result and its texts are valid until the function returns. */
typedef void (*ExternalTokenFn)(void *arg, const ExternalToken *result);

/*
 * Find the HBA rule that accepts a token of another issuer.  There must be
 * rules.  Unless source_id is 0, only rules with that source are tried.  Copies
 * its arguments, and calls done later, exactly once.  If
 * authconfig_hba_serial() changes meanwhile, the result is ERR_NOT_CHECKED.
 */
extern void externaltoken_check(const AuthRequester *requester, Bytes token,
								uint64_t source_id, ExternalTokenFn done,
								void *arg);
/* A number, never 0, for the source of a rule's module. */
extern uint64_t externaltoken_source_id(const HbaRule *rule);
/* Returns how long to sleep at most; -1: until woken. */
extern int64_t externaltoken_work(void);

/* ---- login.c ---- */
extern void login_begin(void);
extern void login_reload(void);
/* Returns how long to sleep at most; -1: until woken. */
extern int64_t login_work(void);

/* ---- faildelay.c ---- */

/* Learn how long the slowest hash takes, before the first login fails. */
extern void faildelay_measure(void);
/* Before each login: the same for passwords that have been retained since. */
extern void faildelay_measure_retained(void);
/*
 * Called for each finished job.  Frees the jobs that faildelay.c has submitted;
 * they have no owner.
 */
extern void faildelay_note(HashJob *job);
/*
 * The earliest time (CLOCK_MONOTONIC) at which a login may be refused.  Its
 * hash began at begun_ms, and it might have waited for max_rounds hashes from
 * queued_ms on.  Returns -1 if a measurement must end first; its end wakes the
 * authenticator.
 */
extern int64_t faildelay_refusal_ms(int64_t begun_ms, int64_t queued_ms,
									int64_t max_rounds);

/* ---- validate.c ---- */
extern void validate_begin(void);
extern void validate_work(void);
/* Put a JWT that was just signed into the token cache. */
extern void validate_preload(Bytes token);

/* ---- keyissue.c ---- */
/*
 * Reply to requests for the keys of values, for a short time.  Returns how long
 * to sleep at most; -1: until woken.
 */
extern int64_t keyissue_work(void);
/* Append the reply to one request, which may be malformed. */
extern void keyissue_answer(const StoreVersion *v,
							const MailboxRequest *request, Buf *reply);

/* ---- tokenqueue.c ---- */
extern bool tokenqueue_next(MailboxChannel *channel, MailboxRequest *request);
extern bool tokenqueue_is_empty(void);

/* ---- token_ttl.c ---- */
/* The limits on simple tokens, of the cluster and of one user; at least 1. */
extern uint32_t token_ttl_max_tokens(const StoreVersion *v);
extern uint32_t token_ttl_max_per_user(const StoreVersion *v);
/* For TokenLookupOps. */
extern int64_t token_ttl_unreported_use_ms(const SimpleToken *token);
/* The time until the token expires without use; 0 or less: it has expired. */
extern int64_t token_ttl_left_ms(const StoreVersion *v,
								 const SimpleToken *token);
extern void token_ttl_note_use(const StoreVersion *v, const SimpleToken *token);
/* Returns how long to sleep at most; -1: until woken. */
extern int64_t token_ttl_work(void);

/* ---- issuer_setup.c ---- */
extern void issuer_setup_work(void);
/* While this is true, no JWT may be signed. */
extern bool issuer_setup_is_due(void);
/* Needs the provider jwt.  Arguments and result: see auxprocess_propose(). */
extern bool issuer_setup_propose(AuxiliaryDoneFn done, void *arg);

/* ---- expiry.c ---- */
/* Returns how long to sleep at most. */
extern int64_t expiry_work(void);

/* ---- staleness_probe.c ---- */
/* Returns how long to sleep at most; -1: until woken. */
extern int64_t staleness_probe_work(void);

/* ---- usagebatch.c ---- */
/* Take a SERVICE_USAGE.  Returns the error for the reply. */
extern ErrCode usagebatch_take(const AuthRequester *requester,
							   const ServiceRequest *service);
extern void usagebatch_note_login(const Identity *identity);
/* A module has accepted a password or a token, and reported this label. */
extern void usagebatch_note_accepted(const Identity *identity,
									 const Label *label);
/* Returns how long to sleep at most; -1: until woken. */
extern int64_t usagebatch_work(void);

/* ---- auditcheckpoint.c ---- */
extern void auditcheckpoint_begin(void);
extern void auditcheckpoint_reload(void);
/* Returns how long to sleep at most; -1: until woken. */
extern int64_t auditcheckpoint_work(void);
/* Between auditqueue_drain() and auditqueue_end(). */
extern void auditcheckpoint_end(void);

/* ---- auditqueue.c ---- */
extern void auditqueue_begin(void);
/* At the end: wait for the sinks.  All calls together have a time limit. */
extern void auditqueue_drain(void);
extern void auditqueue_end(void);
/*
 * `clav_ctl rescue` has given root a new password.  requester: the person who
 * ran it.
 */
extern void auditqueue_note_rescue(const char *requester);

/*
 * error: ERR_NONE, ERR_NOT_AUDITED if a module has not kept the event, or
 * ERR_AUDIT_SHARE_USED if the event was suppressed for lack of space.
 */
typedef void (*AuditDoneFn)(void *arg, ErrCode error);

/* If true, a login must wait for its event, which would be lost otherwise. */
extern bool auditqueue_has_backlog(void);

typedef struct LoginEvent
{
	const HbaOrigin *origin;
	Bytes name;
	ErrCode error;			  /* ERR_NONE: the login is permitted, */
	const Identity *identity; /* and this is the identity of its token */
	Bytes attribution;		  /* see AuthReply */
	Bytes label;			  /* of a permitted login; may be empty */
	PolicySource reason; /* of a lockout or another refusal; may be empty */
} LoginEvent;

/*
 * Give the event of a login to the modules.  done may be NULL, and may be
 * called before this returns.
 */
extern void auditqueue_note_login(const LoginEvent *login, AuditDoneFn done,
								  void *arg);
/* Returns how long to sleep at most; -1: until woken. */
extern int64_t auditqueue_work(void);
/* After a flush: are the sinks done with the events that waited then? */
extern void auditqueue_flush(void);
extern bool auditqueue_is_flushed(void);
/*
 * Give the modules an event with these members, each after a comma.  Its
 * failure is no loss.  done may be called before this returns.
 */
extern void auditqueue_note_checkpoint(Bytes members, AuditDoneFn done);
/* Append a comma and a member with a time (ms since 1970) to an event. */
extern void auditqueue_put_time(Buf *event, const char *name, int64_t time_ms);
/* Keep the label for the login event that a backend will send for a token. */
extern void auditqueue_note_label(const Identity *identity, const Label *label);

/* ---- refusedcert.c ---- */

/* Take a SERVICE_REFUSED_CERTIFICATE, and terminate the texts in *refused. */
extern void refusedcert_note(const HbaOrigin *origin,
							 RefusedCertificate *refused);

#endif /* AUTHN_AUTHENTICATOR_AUTHENTICATOR_H */
