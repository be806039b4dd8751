/*
 * pgsession.h
 *    PostgreSQL's protocol, version 3, on the server's side: bytes in, bytes
 *    out.
 *
 * No I/O: the event loop of the backend passes bytes between the socket and
 * these functions, as for the other protocols (session/protocol.c).
 */
#ifndef CONSOLE_PGSESSION_H
#define CONSOLE_PGSESSION_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "utils/mmgr.h"

typedef struct PgSession PgSession;

typedef struct PgConn
{
	Bytes common_name; /* user of the connection, or empty */
	bool is_tls;
	bool offers_tls; /* the client came in clear, but could have asked for TLS
						(net/conn.h) */
	bool is_local;	 /* a Unix socket, or a loopback address: passwords may come
						in clear */
	/* the client came in clear, but the server demands this of each client */
	bool lacks_tls;
	bool lacks_certificate;
	/* why the session must not see the member's store; NULL: it may */
	const char *refusal;
	int32_t pid; /* for BackendKeyData, with a secret of 4 random bytes */
	uint32_t cancel_key;
	/*
	 * called once, after a good login; false: the user has too many sessions.
	 * May be NULL.
	 */
	bool (*claim_slot)(void);
	/*
	 * another connection wants to cancel; checks and tells, and returns at once
	 */
	void (*cancel)(int32_t pid, uint32_t key);
} PgConn;

extern PgSession *pgsession_create(MemContext *mcx, const PgConn *conn);
extern void pgsession_destroy(PgSession *session);

/*
 * Copies what it needs.  False: it takes no more, and the connection ends when
 * all is sent.
 */
extern bool pgsession_receive(PgSession *session, Bytes data);
/*
 * False while output waits, or a statement runs whose response must come first.
 */
extern bool pgsession_wants_input(const PgSession *session);
/*
 * The next bytes to send; empty: none now.  They are good until the next pull,
 * which means that they are all sent.
 */
extern Bytes pgsession_pull(PgSession *session);
extern bool pgsession_is_over(const PgSession *session);

/* The server stops: end the session with 57P01 as soon as no statement runs. */
extern void pgsession_shutdown(PgSession *session);
/* This session's statement shall end (CancelRequest, KILL). */
extern void pgsession_cancel(PgSession *session);

/*
 * CLOCK_MONOTONIC ms; -1: none.  Ends the session if the login takes too long,
 * and long statements.
 */
extern int64_t pgsession_next_timer_ms(const PgSession *session);
extern void pgsession_on_timer(PgSession *session, int64_t now_ms);

/* 1 while a statement runs, else 0. */
extern uint32_t pgsession_streams(const PgSession *session);

/* Has the client logged in? */
extern bool pgsession_has_succeeded(const PgSession *session);

#endif /* CONSOLE_PGSESSION_H */
