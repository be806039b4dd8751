/*
 * floodlimit.h
 *	  Limits on frames that cost the server work and carry no request.
 *
 * There is a token bucket for each kind of frame.  Time refills it; for kinds
 * that honest clients send in answer to the server, frames of the server do so
 * too.  Pings are also counted as gRPC servers do (doc/reference/etcd-api.md
 * 9).  No clock and no I/O in here.
 */
#ifndef PROTOCOL_GRPC_FLOODLIMIT_H
#define PROTOCOL_GRPC_FLOODLIMIT_H

#include <stdbool.h>
#include <stdint.h>

typedef enum GuardKind
{
	GUARD_RESET,				/* RST_STREAM: "rapid reset" */
	GUARD_SETTINGS,
	GUARD_PING,
	GUARD_WINDOW_UPDATE,
	GUARD_EMPTY,				/* DATA or HEADERS that carry nothing */
	GUARD_OTHER,				/* PRIORITY and the like */
	GUARD_KINDS
} GuardKind;

typedef struct Guard
{
	int64_t		refilled_ms;
	int64_t		tokens[GUARD_KINDS];
	/* ping strikes */
	int64_t		last_ping_ms;
	int			strikes;
	bool		has_ping;
	bool		has_sent;		/* by the server, since the last ping */
} Guard;

extern void floodlimit_init(Guard *guard, int64_t now_ms);
/* false: the client sends too many frames of this kind */
extern bool floodlimit_count(Guard *guard, GuardKind kind, int64_t now_ms);
extern const char *floodlimit_kind_name(GuardKind kind);
/* the server has sent HEADERS or DATA */
extern void floodlimit_sent(Guard *guard);

/* false: end the connection with "too_many_pings" */
extern bool floodlimit_ping(Guard *guard, int64_t now_ms, bool has_streams,
					   int64_t min_interval_ms);

#endif							/* PROTOCOL_GRPC_FLOODLIMIT_H */
