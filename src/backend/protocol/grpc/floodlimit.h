/*
 * floodlimit.h
 *    Limits on frames that cost the server work and carry no request.
 *
 * There is a token bucket for each kind of frame.  Time refills it; for kinds
 * that honest clients send in reaction to the server, frames of the server do
 * so too.  Pings are also counted as gRPC servers do (doc/internals/etcd-api.md
 * 9).  No clock and no I/O in here.
 */
#ifndef PROTOCOL_GRPC_FLOODLIMIT_H
#define PROTOCOL_GRPC_FLOODLIMIT_H

#include <stdbool.h>
#include <stdint.h>

typedef enum FloodKind
{
	FLOOD_RESET, /* RST_STREAM: "rapid reset" */
	FLOOD_SETTINGS,
	FLOOD_PING,
	FLOOD_WINDOW_UPDATE,
	FLOOD_EMPTY, /* DATA or HEADERS that carry nothing */
	FLOOD_OTHER, /* PRIORITY and the like */
	FLOOD_KINDS
} FloodKind;

typedef struct FloodLimit
{
	int64_t refilled_ms;
	int64_t tokens[FLOOD_KINDS];
	uint32_t peak_streams; /* the most that were open at one time */
	/* ping strikes */
	int64_t last_ping_ms;
	int strikes;
	bool has_ping;
	bool has_sent; /* by the server, since the last ping */
} FloodLimit;

extern void floodlimit_init(FloodLimit *limit, int64_t now_ms);
/* false: the client sends too many frames of this kind */
extern bool floodlimit_count(FloodLimit *limit, FloodKind kind, int64_t now_ms);
extern const char *floodlimit_kind_name(FloodKind kind);
/* so many streams are open now */
extern void floodlimit_note_streams(FloodLimit *limit, uint32_t nstreams);
/* the server has sent HEADERS or DATA */
extern void floodlimit_sent(FloodLimit *limit);

/* false: end the connection with "too_many_pings" */
extern bool floodlimit_ping(FloodLimit *limit, int64_t now_ms, bool has_streams,
							int64_t min_interval_ms);

#endif /* PROTOCOL_GRPC_FLOODLIMIT_H */
