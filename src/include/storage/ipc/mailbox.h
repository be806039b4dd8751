/*
 * mailbox.h
 *	  Questions of a backend to a process that serves all backends.
 *
 *	backend                                  service (authenticator, signer)
 *	mailbox_send()    --- question, wake --->  mailbox_next()
 *	mailbox_poll()   <--- answer, wake -----  mailbox_reply()
 *
 * Each process slot has a mailbox in each lane, with room for one question and one
 * answer.  So a connection has at most one question with a service at a time, and
 * cannot fill the service's queue.
 *
 * A question that is asked while the service is not there waits for its start.  A
 * question that was with the service when it died is lost: the asker is told, and
 * the client may try again.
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
	MAILBOX_PASSWORDS,			/* take milliseconds, and may wait in a queue */
	MAILBOX_TOKENS,
	MAILBOX_SIGNATURES,
	MAILBOX_AUDIT,
	MAILBOX_ADMIN,
	MAILBOX_CHANNELS
} MailboxChannel;

/* of a question, and of an answer; a process that sends more ends (FATAL) */
#define MAILBOX_MAX_BYTES (36 * 1024)

/* subsystemlist.h */
extern size_t mailbox_shmem_size(const ControlSizes *sizes);
extern void mailbox_shmem_init(void *memory, const ControlSizes *sizes);
extern void mailbox_reap(int slot);
extern void mailbox_seal(int slot);

/* ---- the asking side: the one thread of a process that uses its mailboxes ---- */

/*
 * Replaces an earlier question of the lane, whose answer will not be seen.  At most
 * MAILBOX_MAX_BYTES.
 */
extern void mailbox_send(MailboxChannel channel, Bytes request);

typedef enum MailboxState
{
	MAILBOX_WAITING,			/* or nothing was asked */
	MAILBOX_REPLIED,
	MAILBOX_LOST				/* the service died with the question */
} MailboxState;

/*
 * Look for the answer to the last question.  Tells of it once; the answer is good
 * until mailbox_send() or mailbox_wipe().  The eventfd of the slot (wakeup.h) is
 * written when there is something to see.
 */
extern MailboxState mailbox_poll(MailboxChannel channel, Bytes *answer);

/* Has the service yet to take the last question?  It would be lost with the asker. */
extern bool mailbox_is_unread(MailboxChannel channel);

/* Overwrite question and answer: they may hold a password or a token. */
extern void mailbox_wipe(MailboxChannel channel);

/* ---- the answering side: one thread of the service at a time ---- */

typedef struct MailboxRequest
{
	int			slot;
	uint64_t	generation;		/* of the slot's owner */
	uint64_t	id;
	Bytes		text;			/* a copy, good until the next mailbox_next() */
} MailboxRequest;

/* This process answers the questions of this lane from now on. */
extern void mailbox_serve(MailboxChannel channel);
/* Wake the process that does; any process and thread may call this. */
extern void mailbox_wake_service(MailboxChannel channel);

/*
 * The next question, or false if there is none.  A question that a broken backend
 * has made too long is passed over.  Each question is to be answered.
 */
extern bool mailbox_next(MailboxChannel channel, MailboxRequest *request);

/* Does another question seem to wait?  Any thread of the service. */
extern bool mailbox_has_more(MailboxChannel channel);

/* At most MAILBOX_MAX_BYTES.  Harmless if the asker is gone. */
extern void mailbox_reply(MailboxChannel channel, int slot, uint64_t id,
						   Bytes answer);

#endif							/* STORAGE_IPC_MAILBOX_H */
