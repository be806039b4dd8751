/*
 * like.c
 *    The patterns of SQL's LIKE.
 */
#include "server.h"

/* lib and utils */
#include "lib/like.h"
#include "lib/utf8.h"

#define STEPS_BETWEEN_CALLS 100000

/*
 * Match with backtracking: after a mismatch, the last % consumes one more
 * character.  A byte that is not valid UTF-8 counts as one character.
 */
bool
like_matches(Bytes pattern, Bytes text, bool (*go_on)(void))
{
	size_t p = 0;
	size_t t = 0;
	size_t after_percent = SIZE_MAX; /* in the pattern */
	size_t retry = 0;				 /* in the text */
	uint32_t steps = 0;

	while (t < text.len || p < pattern.len)
	{
		bool is_escaped = p + 1 < pattern.len && pattern.data[p] == '\\';

		if (++steps % STEPS_BETWEEN_CALLS == 0 && go_on != NULL && !go_on())
			return false;
		if (p < pattern.len && pattern.data[p] == '%')
		{
			after_percent = ++p;
			retry = t;
		}
		else if (p < pattern.len && t < text.len && pattern.data[p] == '_')
		{
			p++;
			t += size_max(1, utf8_sequence(text.data + t, text.len - t));
		}
		else if (p < pattern.len && t < text.len &&
				 pattern.data[p + is_escaped] == text.data[t])
		{
			p += 1 + is_escaped;
			t++;
		}
		else if (after_percent != SIZE_MAX && retry < text.len)
		{
			p = after_percent;
			retry +=
				size_max(1, utf8_sequence(text.data + retry, text.len - retry));
			t = retry;
		}
		else
			return false;
	}
	return true;
}
