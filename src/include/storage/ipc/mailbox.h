/*
 * mailbox.h
 *    Requests from a backend to a process that serves all backends.
 *
 *  backend                                    service (e.g. the signer)
 *  mailbox_send()    --- request, wake ---->  mailbox_next()
 *  mailbox_poll()    <--- reply, wake ------  mailbox_reply()
 *
 * Each process slot has a mailbox in each channel, with room for one request
 * and one reply.  So a connection has at most one request with a service at a
 * time, and cannot fill the service's queue.
 *
 * A request that is sent while the service is not running waits for its start.
 * A request that was with the service when it died is lost: the requester is
 * told, and the client may try again.
 */
#ifndef STORAGE_IPC_MAILBOX_H
#define STORAGE_IPC_MAILBOX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "storage/ipc/control.h"

typedef enum MailboxChannel
{
	MAILBOX_PASSWORDS, /* take milliseconds, and may wait in a queue */
	MAILBOX_TOKENS,
	MAILBOX_SIGNATURES,
	MAILBOX_AUDIT,
	MAILBOX_ADMIN,
	MAILBOX_MEMBERS, /* the raft worker passes them to other members */
	MAILBOX_VALUE_KEYS,
	MAILBOX_AUTHENTICATOR, /* its other services */
	MAILBOX_ISSUER_TOKENS, /* may wait for the service behind a module */
	MAILBOX_CHANNELS
} MailboxChannel;

/*
 * limit for a request and for a reply; a process that sends more ends (FATAL)
 */
#define MAILBOX_MAX_BYTES (36 * 1024)

/* subsystemlist.h */
extern size_t mailbox_shmem_size(const ControlSizes *sizes);
extern void mailbox_shmem_init(void *memory, const ControlSizes *sizes);
extern void mailbox_reap(int slot);
extern void mailbox_seal(int slot);

/* ---- the requester's side: one thread of a process uses its mailboxes ---- */

/*
 * Send a request of at most MAILBOX_MAX_BYTES.  It replaces an earlier request
 * of the channel, whose reply will not be seen.
 */
extern void mailbox_send(MailboxChannel channel, Bytes request);

typedef enum MailboxState
{
	MAILBOX_WAITING, /* or no request was sent */
	MAILBOX_REPLIED,
	MAILBOX_LOST /* the service died with the request */
} MailboxState;

/*
 * Check for the reply to the last request.  A reply is returned once, and is
 * valid until mailbox_send() or mailbox_wipe().  The process is woken
 * (wakeup.h) when the state changes.
 */
extern MailboxState mailbox_poll(MailboxChannel channel, Bytes *reply);

/*
 * Has the service not yet taken the last request?  Such a request is lost if
 * the requester ends.
 */
extern bool mailbox_is_unread(MailboxChannel channel);

/* Is this process's very first request in the channel still unanswered? */
extern bool mailbox_awaits_first_reply(MailboxChannel channel);

/* Overwrite request and reply: they may hold a password or a token. */
extern void mailbox_wipe(MailboxChannel channel);

/* ---- the service's side: one thread of the service at a time ---- */

typedef struct MailboxRequest
{
	int slot;
	uint64_t generation; /* of the slot's owner */
	uint64_t id;
	Bytes text; /* a copy, good until the next mailbox_next() */
} MailboxRequest;

/* This process serves the requests of this channel from now on. */
extern void mailbox_serve(MailboxChannel channel);
/* Wake the process that does; any process and thread may call this. */
extern void mailbox_wake_service(MailboxChannel channel);

/*
 * Get the next request, or return false if there is none.  A request that a
 * broken backend has made too long is skipped.  The service must reply to each
 * request that it gets.
 */
extern bool mailbox_next(MailboxChannel channel, MailboxRequest *request);

/* Does another request seem to wait?  Any thread of the service. */
extern bool mailbox_has_more(MailboxChannel channel);

/* At most MAILBOX_MAX_BYTES.  Harmless if the requester is gone. */
extern void mailbox_reply(MailboxChannel channel, int slot, uint64_t id,
						  Bytes reply);

#endif /* STORAGE_IPC_MAILBOX_H */
