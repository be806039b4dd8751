/*
 * attribution.c
 *    Who made a change, and when.
 *
 *  attribution := time varint, kind u8, user bytes
 *  kind        := an AuthorKind, plus ATTRIBUTION_UNCONFIRMED
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "common/attribution.h"

#define MAX_TIME_MS ((int64_t) CLOCK_MAX_S * 1000)

/*
 * A backend needs no proof for an anonymous identity, so a name in one is
 * ignored.
 */
Attribution
attribution_make(const Identity *identity, int64_t time_ms)
{
	const Bytes user =
		bytes_make(identity->user.data,
				   size_min(identity->user.len, ATTRIBUTION_MAX_NAME_BYTES));

	Assert(time_ms >= 0 && time_ms <= MAX_TIME_MS);
	switch (identity->kind)
	{
		case IDENTITY_TOKEN:
		case IDENTITY_CN:
			return (Attribution) {time_ms, AUTHOR_USER, user, false};
		case IDENTITY_MODULE:
			return (Attribution) {time_ms, AUTHOR_MODULE, user, false};
		case IDENTITY_INTERNAL:
			return (Attribution) {time_ms, AUTHOR_SERVER, BYTES_EMPTY, false};
		case IDENTITY_NONE:
			break;
	}
	return (Attribution) {time_ms, AUTHOR_ANONYMOUS, BYTES_EMPTY, false};
}

/* Whatever the clock says, the result can be encoded. */
int64_t
attribution_now_ms(void)
{
	const int64_t now_ms = clock_realtime_ms();

	return now_ms < 1 ? 1 : now_ms < MAX_TIME_MS ? now_ms : MAX_TIME_MS;
}

/* A decoded name borrows from the input. */
bool
attribution_code(Codec *c, Attribution *attribution)
{
	uint8_t kind = codec_is_decoder(c) ? 0 : attribution_pack_kind(attribution);

	if (!attribution_code_time(c, &attribution->time_ms) ||
		!codec_raw(c, &kind, 1))
		return false;
	if (codec_is_decoder(c))
		attribution_unpack_kind(attribution, kind);
	return attribution->kind <= AUTHOR_SERVER &&
		   codec_bytes(c, &attribution->user) &&
		   attribution->user.len <= ATTRIBUTION_MAX_NAME_BYTES;
}

/* Milliseconds since 1970, up to the year 9999. */
bool
attribution_code_time(Codec *c, int64_t *time_ms)
{
	return codec_int(c, time_ms) && *time_ms > 0 && *time_ms <= MAX_TIME_MS;
}

/* The word that tables and tools show. */
const char *
attribution_kind_name(AuthorKind kind)
{
	static const char *const names[] = {
		[AUTHOR_ANONYMOUS] = "anonymous",
		[AUTHOR_USER] = "user",
		[AUTHOR_MODULE] = "module",
		[AUTHOR_SERVER] = "server",
	};

	Assert(kind < lengthof(names));
	return names[kind];
}
