/*
 * repair.c
 *    Takes a member with a mismatch out of service, and fetches a snapshot.
 *
 *  serving --mismatch--> marked --restart--> fetching --restart--> serving
 *
 * The mark is the file tables/differs.  It lies among the tables, so the rename
 * that replaces them also removes the mark
 * (raftworker/bootstrap/snapshot_install.c).  It lists the members to fetch
 * from, by their ids in hexadecimal; an empty file means any other member.
 *
 * The first restart of the worker ends all connections of clients and peers.  A
 * worker that finds the mark starts neither raft nor its listener, so the
 * member cannot lead or send a snapshot.  Log and vote stay, as for any fetched
 * snapshot.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/corrupt/corrupt_check.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/* between two fetches that have failed */
#define PAUSE_SEC 1

typedef struct Mark
{
	uint32_t nsources;
	uint64_t sources[STATUS_MAX_MEMBERS];
} Mark;

/* set at start */
static pid_t postmaster;
static char tables_dir[PATH_MAX];
static char mark_path[PATH_MAX];

static int write_mark(const Round *round);
static Mark read_mark(void);
static void add_other_members(Mark *mark);
static bool pause_unless_stopped(void);

/*
 * If the tables are marked with a mismatch, fetch another member's snapshot and
 * restart the worker.  Returns only if there is no mark.
 */
void
repair_if_marked(void)
{
	uint32_t attempt = 0;
	Mark mark;

	postmaster = getppid();
	datadir_path(tables_dir, guc_data_dir, "tables");
	datadir_path(mark_path, tables_dir, MISMATCH_FILE);
	if (access(mark_path, F_OK) != 0 && errno == ENOENT)
		return;
	mark = read_mark();
	raftstatus_note(CONDITION_CORRUPT, true);
	elog_write(
		LOG_LEVEL_WARNING, NULL, CORRUPT_CHECK_HINT,
		"this member has diverged from the majority: it will serve clients again after fetching a snapshot from another member");
	(void) INJECTION_POINT("repair-before-fetch");
	/*
	 * The snapshot is never older than the tables, so the log reaches back to
	 * it.
	 */
	while (!snapshot_receive_now(mark.sources[attempt % mark.nsources], 0) &&
		   pause_unless_stopped())
		attempt++;
	worker_start_over();
}

/*
 * The consensus thread then hands leadership over, and the worker starts over.
 */
void
repair_mark(const Round *round)
{
	int rc;

	Assert(round->result == CHECK_RESULT_MINORITY);
	if (!raftstatus_note(CONDITION_CORRUPT, true))
		return;
	if ((rc = write_mark(round)) == 0)
		return;
	/* without the mark, the next worker would serve this state again */
	elog_write_errno(
		rc, LOG_LEVEL_ERROR,
		"This member differs from the majority, so the server is stopping.",
		NULL, "could not write file \"%s\": %m", mark_path);
	if (getppid() == postmaster)
		(void) kill(postmaster, SIGINT);
}

bool
repair_is_marked(void)
{
	return (raftstatus_worker_conditions() & CONDITION_CORRUPT) != 0;
}

/*
 * Returns 0 or an errno.  An empty file is a mark too, so a full disk will do.
 */
static int
write_mark(const Round *round)
{
	int rc = INJECTION_POINT("repair-before-mark");
	Buf ids;
	int fd;

	if (rc != 0 || (rc = datadir_touch(tables_dir, MISMATCH_FILE)) != 0)
		return rc;
	buf_init(&ids, NULL);
	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		if (round->members[i].status == ROUND_MEMBER_EQUAL)
			buf_printf(&ids, "%" PRIx64 "\n", round->members[i].id);
	}
	fd = open(mark_path, O_WRONLY | O_SYNC | O_CLOEXEC);
	if (fd < 0 || write(fd, ids.data, ids.len) < 0)
		elog_warning("could not record the majority in file \"%s\": %m",
					 mark_path);
	if (fd >= 0)
		close(fd);
	buf_free(&ids);
	return 0;
}

/* FATAL for other text than ids: a slip of an operator must not mean "any". */
static Mark
read_mark(void)
{
	FILE *file = fopen(mark_path, "re");
	Mark mark = {0};

	if (file == NULL)
		elog_fatal("could not open file \"%s\": %m", mark_path);
	while (mark.nsources < lengthof(mark.sources) &&
		   fscanf(file, "%16" SCNx64 " ", &mark.sources[mark.nsources]) == 1)
		mark.nsources++;
	if (!feof(file))
		elog_fatal_hint(NULL, CORRUPT_CHECK_HINT,
						"file \"%s\" is not a list of member ids", mark_path);
	fclose(file);
	if (mark.nsources == 0)
		add_other_members(&mark);
	if (mark.nsources == 0)
		elog_fatal_hint(
			NULL, CORRUPT_CHECK_HINT,
			"file \"%s\" asks for a snapshot from another member, but there is no other member",
			mark_path);
	return mark;
}

/* Add the other members as sources for the repair, as far as there is room. */
static void
add_other_members(Mark *mark)
{
	const StoreVersion *v = store_pin();
	CowCursor cursor;

	for (const CowItem *item = cowtree_seek(&v->members, &cursor, BYTES_EMPTY);
		 item != NULL && mark->nsources < lengthof(mark->sources);
		 item = cowtree_next(&cursor))
	{
		uint64_t id = container_of(item, MemberEntry, item)->id;

		if (id != atomic_load(&raftstatus_get()->member_id))
			mark->sources[mark->nsources++] = id;
	}
	store_unpin();
}

/* False if the postmaster asks for a stop, or is gone. */
static bool
pause_unless_stopped(void)
{
	sigset_t stop;

	sigemptyset(&stop);
	sigaddset(&stop, CONTROL_STOP_SIGNAL);
	return getppid() == postmaster &&
		   sigtimedwait(&stop, NULL, &(struct timespec) {.tv_sec = PAUSE_SEC}) <
			   0;
}
