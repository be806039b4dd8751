/*
 * nearest.c
 *    Which name did the user mean?  The distance of Damerau and Levenshtein.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <strings.h>

/* this program */
#include "nearest.h"

/* longer names are compared by their beginning */
#define MAX_LETTERS 31

static unsigned distance(const char *a, const char *b);
static bool same_letter(char a, char b);

/* The name that is most like the typed one.  The list ends with NULL. */
const char *
nearest_name(const char *typed, const char *const *names)
{
	const char *best = names[0];
	unsigned least = UINT_MAX;

	Assert(names[0] != NULL);
	for (; *names != NULL; names++)
	{
		size_t len = size_min(strlen(typed), strlen(*names));
		/* "quit" is meant by "q", and the other way round */
		unsigned d =
			strncasecmp(typed, *names, len) == 0 ? 1 : distance(typed, *names);

		if (d < least)
		{
			least = d;
			best = *names;
		}
	}
	return best;
}

/* cost[i][j]: from the first i letters of a to the first j of b */
static unsigned
distance(const char *a, const char *b)
{
	unsigned cost[MAX_LETTERS + 1][MAX_LETTERS + 1];
	size_t na = size_min(strlen(a), MAX_LETTERS);
	size_t nb = size_min(strlen(b), MAX_LETTERS);

	for (size_t i = 0; i <= na; i++)
		cost[i][0] = (unsigned) i;
	for (size_t j = 0; j <= nb; j++)
		cost[0][j] = (unsigned) j;
	for (size_t i = 1; i <= na; i++)
		for (size_t j = 1; j <= nb; j++)
		{
			unsigned least =
				cost[i - 1][j - 1] + !same_letter(a[i - 1], b[j - 1]);

			least = least < cost[i - 1][j] + 1 ? least : cost[i - 1][j] + 1;
			least = least < cost[i][j - 1] + 1 ? least : cost[i][j - 1] + 1;
			if (i > 1 && j > 1 && same_letter(a[i - 1], b[j - 2]) &&
				same_letter(a[i - 2], b[j - 1]) &&
				cost[i - 2][j - 2] + 1 < least)
				least = cost[i - 2][j - 2] + 1;
			cost[i][j] = least;
		}
	return cost[na][nb];
}

static bool
same_letter(char a, char b)
{
	return tolower((unsigned char) a) == tolower((unsigned char) b);
}
