/*
 * proctitle.c
 *    The command line that ps shows for a process.
 *
 * Linux reads /proc/PID/cmdline from the memory where exec() has put the
 * arguments.  If their last byte is not zero, it reads on into the environment,
 * up to the next zero.  So a title needs no system call.
 *
 *  | arguments        | environment                       |
 *  | claviger: name activity 0 0 0 0 | rest, not touched  |
 *
 * Every local user can read the title, and the environment may hold secrets.
 * So the area is cleared before the first title, and its last byte stays zero.
 * A title that does not fit is cut.  A reader may see parts of two titles.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/proctitle.h"
#include "utils/mmgr.h"

#define PREFIX "claviger: "
/* enough for a user's name, an IPv6 address and an activity */
#define WANTED_BYTES 160

static MemContext *copies; /* of the strings that were in the area */
static char *area;		   /* NULL: this program has no titles */
static size_t area_bytes;
static size_t dirty_bytes; /* the rest of the area is zero */
static char *activity_at;
static size_t activity_room; /* 0: no title yet, or the name fills the area */

static void take_string(char **string);
static size_t append(size_t used, const char *text);

void
proctitle_init(int argc, char **argv)
{
	if (argc < 1)
		return;
	copies = mcx_create(NULL, "arguments");
	area = argv[0];
	for (int i = 0; i < argc; i++)
		take_string(&argv[i]);
	for (char **var = environ; *var != NULL && area_bytes < WANTED_BYTES; var++)
		take_string(var);
	dirty_bytes = area_bytes;
	/* the C library names the program in its own messages */
	program_invocation_name = argv[0];
	program_invocation_short_name = basename(argv[0]);
}

void
proctitle_set(const char *name)
{
	size_t used;

	if (area == NULL)
		return;
	memset(area, 0, dirty_bytes);
	used = append(append(0, PREFIX), name);
	activity_at = area + used;
	activity_room = size_min(area_bytes - 1 - used, sizeof(ProcActivity));
	dirty_bytes = used + activity_room;
}

void
proctitle_set_activity(const ProcActivity *activity)
{
	/* with a constant size the copy is two stores */
	if (likely(activity_room == sizeof(*activity)))
		memcpy(activity_at, activity, sizeof(*activity));
	else if (activity_room > 0)
		memcpy(activity_at, activity, activity_room);
}

/* If the string follows the area directly, add its memory to the area. */
static void
take_string(char **string)
{
	if (*string != area + area_bytes)
		return;
	area_bytes += strlen(*string) + 1;
	*string = mcx_strdup(copies, *string);
}

/* Returns the new length of the title. */
static size_t
append(size_t used, const char *text)
{
	size_t len = strnlen(text, area_bytes - 1 - used);

	Assert(used < area_bytes);
	memcpy(area + used, text, len);
	return used + len;
}
