/*
 * passwordpair.c
 *    The passwords of a user: the current one and, for some time, the one
 *    before it.
 */
#include "server.h"

/* this layer and below */
#include "authstore/passwordpair.h"

static Bytes join(Bytes a, Bytes b, uint8_t out[AUTH_MAX_PHC_BYTES]);

/*
 * The text is the current hash, optionally followed by a line "UNTIL EARLIER".
 */
PasswordPair
passwordpair_split(Bytes text)
{
	PasswordPair pair = {.current = text};
	const uint8_t *line = bytes_find(text, '\n');
	const uint8_t *end;

	if (line == NULL)
		return pair;
	end = text.data + text.len;
	pair.current.len = (size_t) (line - text.data);
	for (line++; line < end && *line >= '0' && *line <= '9' &&
				 pair.until_s < INT64_MAX / 10 - 1;
		 line++)
		pair.until_s = pair.until_s * 10 + (*line - '0');
	if (line < end && *line == ' ')
		pair.earlier = bytes_make(line + 1, (size_t) (end - line - 1));
	return pair;
}

Bytes
passwordpair_change(Bytes change, Bytes old, uint8_t out[AUTH_MAX_PHC_BYTES])
{
	PasswordPair requested = passwordpair_split(change);
	Bytes earlier = passwordpair_split(old).current;

	if (requested.until_s == 0 || earlier.len == 0 ||
		requested.current.len == 0 ||
		change.len + 1 + earlier.len > AUTH_MAX_PHC_BYTES)
		return requested.current;
	(void) join(change, BYTES_LITERAL(" "), out);
	return join(bytes_make(out, change.len + 1), earlier, out);
}

/* The inverse of passwordpair_split(). */
Bytes
passwordpair_join(const PasswordPair *pair, uint8_t out[AUTH_MAX_PHC_BYTES])
{
	char until[32];

	snprintf(until, sizeof(until), "\n%" PRId64 " ", pair->until_s);
	if (pair->current.len == 0 || pair->earlier.len == 0 ||
		pair->current.len + strlen(until) + pair->earlier.len >
			AUTH_MAX_PHC_BYTES)
		return BYTES_EMPTY;
	return join(join(pair->current, bytes_from_cstr(until), out), pair->earlier,
				out);
}

Bytes
passwordpair_rehash(Bytes hash, Bytes old, uint8_t out[AUTH_MAX_PHC_BYTES])
{
	size_t begin = passwordpair_split(old).current.len;
	Bytes rest = bytes_make(old.data + begin, old.len - begin);

	return hash.len + rest.len > AUTH_MAX_PHC_BYTES ? hash :
													  join(hash, rest, out);
}

/* a may be out itself; both fit. */
static Bytes
join(Bytes a, Bytes b, uint8_t out[AUTH_MAX_PHC_BYTES])
{
	Assert(a.len + b.len <= AUTH_MAX_PHC_BYTES);
	memmove(out, a.data, a.len);
	if (b.len > 0)
		memcpy(out + a.len, b.data, b.len);
	return bytes_make(out, a.len + b.len);
}
