/*
 * mutant.c
 *    Disables one access check or sync, and records which ones have an effect.
 *
 * Only the instrumented copy of the server contains this file.  MUTANT is the
 * id of the check to disable.  MUTANT_REACHED names a file with one byte for
 * each id.  It is mapped before main(), so that processes can write to it from
 * inside their sandbox, and lose nothing when they are killed.
 */

/* system */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

/* this layer and below */
#include "mutant.h"

#define MAX_NEEDS 64
#define MAX_CALLERS 16

static int active = -1;
static volatile char *reached;

/* the sites that listed the permissions for this thread's latest decision */
static _Thread_local int needs[MAX_NEEDS];
static _Thread_local int nneeds;
static _Thread_local bool needs_are_decided;

/* the MUTANT_SYNCING sites that this thread is in */
static _Thread_local int callers[MAX_CALLERS];
static _Thread_local int ncallers;
/* only a test that simulates power cuts can notice a missing sync */
static bool has_disk_journal;

/* Record that a check refuses.  Returns true if the check is disabled. */
bool
mutant_refusal(int id)
{
	if (reached != NULL)
		reached[id] = 1;
	return id == active;
}

/*
 * Return the result of a check, or ERR_NONE if the check is disabled.  Any of
 * the permissions listed before may have caused an error, so all are recorded.
 */
int
mutant_error(int id, int error)
{
	needs_are_decided = true;
	if (error == 0)
		return 0;
	for (int i = 0; i < nneeds; i++)
		(void) mutant_refusal(needs[i]);
	return mutant_refusal(id) ? 0 : error;
}

/* Note that a permission is required.  Returns true if it is to be weakened. */
bool
mutant_need(int id)
{
	int i = 0;

	if (needs_are_decided)
		nneeds = 0;
	needs_are_decided = false;
	while (i < nneeds && needs[i] != id)
		i++;
	if (i == nneeds && nneeds < MAX_NEEDS)
		needs[nneeds++] = id;
	return id == active;
}

/* Begin a call that may sync. */
void
mutant_enter(int id)
{
	if (ncallers == MAX_CALLERS)
		abort();
	callers[ncallers++] = id;
}

/* End that call, and pass its result on. */
bool
mutant_leave(bool result)
{
	ncallers--;
	return result;
}

/* Record a sync and its callers.  Returns true if one of them is disabled. */
bool
mutant_skips_sync(int id)
{
	bool skips = has_disk_journal && mutant_refusal(id);

	for (int i = 0; has_disk_journal && i < ncallers; i++)
		skips |= mutant_refusal(callers[i]);
	return skips;
}

/* Read the environment.  A process that cannot map the file records nothing. */
__attribute__((constructor)) static void
mutant_init(void)
{
	const char *id = getenv("MUTANT");
	const char *path = getenv("MUTANT_REACHED");
	int fd = path != NULL ? open(path, O_RDWR) : -1;
	void *map;

	has_disk_journal = getenv("DISKJOURNAL_FILE") != NULL;
	if (id != NULL)
		active = atoi(id);
	if (fd < 0)
		return;
	map = mmap(NULL, (size_t) lseek(fd, 0, SEEK_END), PROT_READ | PROT_WRITE,
			   MAP_SHARED, fd, 0);
	if (map != MAP_FAILED)
		reached = map;
	close(fd);
}
