/*
 * vote.c
 *    Term and vote on disk: two slots, written in turn.
 *
 *  <data>/log/vote: two slots of 512 bytes, little-endian
 *     0  u64  magic "CLVGVOTE"        24  u64  term
 *     8  u32  format version          32  u64  voted for (0: nobody)
 *    12  u32  0                       40  u32  CRC32C of bytes 0 to 39
 *    16  u64  sequence number         44       with encryption: tag of 0 to 43
 *
 * Sequence number n goes to slot n modulo 2, and the newest valid slot counts.
 * A write that a crash has torn hits the older slot, and the member has not
 * acted on that vote yet.  A slot is one sector, so that writing one never
 * harms the other.
 *
 * A member that forgets its vote may vote twice in a term, and two leaders in
 * one term lose data.  So a missing file is an error, and so are two bad slots.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "raft/log.h"
#include "storage/encryption/keyring.h"

#define VOTE_MAGIC UINT64_C(0x45544f5647564c43) /* "CLVGVOTE" */
#define VOTE_FORMAT_VERSION 1
#define SLOT_BYTES 512
#define SLOT_CRC_OFFSET 40
#define SLOT_TAG_OFFSET 44
#define PATH_BYTES 4096

typedef struct Vote
{
	uint64_t sequence;
	uint64_t term;
	uint64_t voted_for;
	bool is_authentic; /* set by reading */
} Vote;

static void vote_path(const char *dir, char *path);
static int read_newest(int fd, Vote *vote, uint32_t *nvalid);
static int read_vote(const char *dir, Vote *vote);
static bool slot_decode(Bytes slot, uint64_t position, Vote *vote);
static int slot_write(int fd, const Vote *vote);

/*
 * Create the vote file durably; the file must not exist.  Returns 0 or an
 * errno.
 */
int
vote_create(const char *dir, uint64_t term, uint64_t voted_for)
{
	char path[PATH_BYTES];
	int fd;
	int rc;

	vote_path(dir, path);
	fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return errno;
	/* write both slots, so that a bad one is always a sign of damage */
	if ((rc = slot_write(fd, &(Vote) {1, term, voted_for, true})) == 0 &&
		(rc = slot_write(fd, &(Vote) {2, term, voted_for, true})) == 0)
		rc = file_sync_dir(dir);
	close(fd);
	return rc;
}

/*
 * Read the newest valid copy of term and vote.  A missing file is an error,
 * because a member could otherwise vote twice.
 */
bool
vote_load(const char *dir, uint64_t *term, uint64_t *voted_for, char *error,
		  size_t error_size)
{
	char path[PATH_BYTES];
	Vote vote;
	uint32_t nvalid = 0;
	int fd;
	int rc;

	vote_path(dir, path);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	rc = fd < 0 ? errno : read_newest(fd, &vote, &nvalid);
	/*
	 * A process that died before its sync may have left it in the page cache
	 * only
	 */
	if (rc == 0 && fdatasync(fd) != 0)
		rc = errno;
	if (fd >= 0)
		close(fd);
	if (rc != 0 || nvalid == 0)
	{
		if (rc == 0)
			snprintf(error, error_size,
					 "vote file \"%s\" is damaged: neither of "
					 "its two copies is valid; a member must not forget how it "
					 "voted; " DAMAGE_ADVICE,
					 path);
		else if (rc == ENOENT)
			snprintf(error, error_size,
					 "vote file \"%s\" is missing; a member must "
					 "not forget how it voted; " DAMAGE_ADVICE,
					 path);
		else
			snprintf(error, error_size, "could not read vote file \"%s\": %s",
					 path, strerror(rc));
		errno = rc;
		return false;
	}
	if (nvalid == 1)
		elog_warning("one of the two copies in vote file \"%s\" is not valid; "
					 "the other is used",
					 path);
	*term = vote.term;
	*voted_for = vote.voted_for;
	return true;
}

/*
 * Replace term and vote.  Returns 0 or an errno; then the caller must end the
 * process, because either vote may be the one on disk.
 */
int
vote_store(const char *dir, uint64_t term, uint64_t voted_for)
{
	char path[PATH_BYTES];
	Vote vote;
	uint32_t nvalid;
	int fd;
	int rc;

	vote_path(dir, path);
	fd = open(path, O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return errno;
	rc = read_newest(fd, &vote, &nvalid);
	if (rc == 0 && nvalid == 0)
		rc = EIO;
	/* a forged number could wrap around, and new votes would be lost */
	if (rc == 0 && vote.sequence >= INT64_MAX)
		rc = EOVERFLOW;
	if (rc == 0)
	{
		vote = (Vote) {vote.sequence + 1, term, voted_for, true};
		rc = slot_write(fd, &vote);
	}
	close(fd);
	return rc;
}

/* Returns 0 if the vote is authentic, EBADMSG if not, or another errno. */
int
vote_check_tag(const char *dir)
{
	Vote vote = {0};
	int rc = read_vote(dir, &vote);

	return rc != 0 || vote.is_authentic ? rc : EBADMSG;
}

/* Write the vote to both slots again, with the current key.  0 or an errno. */
int
vote_renew_tag(const char *dir)
{
	Vote vote = {0};
	int rc = read_vote(dir, &vote);

	for (int i = 0; rc == 0 && i < 2; i++)
		rc = vote_store(dir, vote.term, vote.voted_for);
	return rc;
}

static void
vote_path(const char *dir, char *path)
{
	snprintf(path, PATH_BYTES, "%s/vote", dir);
}

/* The newest valid slot into *vote.  Returns 0 also if there is none. */
static int
read_newest(int fd, Vote *vote, uint32_t *nvalid)
{
	uint8_t bytes[2 * SLOT_BYTES] = {0};

	*vote = (Vote) {0};
	*nvalid = 0;
	if (pread(fd, bytes, sizeof(bytes), 0) < 0)
		return errno;
	for (uint64_t i = 0; i < 2; i++)
	{
		Vote found;

		if (!slot_decode(bytes_make(bytes + i * SLOT_BYTES, SLOT_BYTES), i,
						 &found))
			continue;
		(*nvalid)++;
		if (found.sequence > vote->sequence)
			*vote = found;
	}
	return 0;
}

/* The same for the vote file in a directory. */
static int
read_vote(const char *dir, Vote *vote)
{
	char path[PATH_BYTES];
	uint32_t nvalid;
	int fd;
	int rc;

	vote_path(dir, path);
	if ((fd = open(path, O_RDONLY | O_CLOEXEC)) < 0)
		return errno;
	rc = read_newest(fd, vote, &nvalid);
	close(fd);
	return rc;
}

/*
 * Decode one copy.  Returns false if the copy is damaged or belongs in the
 * other slot.
 */
static bool
slot_decode(Bytes slot, uint64_t position, Vote *vote)
{
	Cursor cur = cursor_make(slot);
	uint64_t magic;
	uint32_t version;
	uint32_t zero;
	uint32_t crc;

	Assert(position < 2 && slot.len == SLOT_BYTES);
	vote->is_authentic = keyring_check_tag(
		bytes_make(slot.data, SLOT_TAG_OFFSET),
		bytes_make(slot.data + SLOT_TAG_OFFSET, ENVELOPE_BYTES));
	return cursor_get_u64(&cur, &magic) && cursor_get_u32(&cur, &version) &&
		   cursor_get_u32(&cur, &zero) &&
		   cursor_get_u64(&cur, &vote->sequence) &&
		   cursor_get_u64(&cur, &vote->term) &&
		   cursor_get_u64(&cur, &vote->voted_for) &&
		   cursor_get_u32(&cur, &crc) && magic == VOTE_MAGIC &&
		   version == VOTE_FORMAT_VERSION && zero == 0 && vote->sequence > 0 &&
		   vote->sequence % 2 == position &&
		   crc32_iscsi((unsigned char *) slot.data, SLOT_CRC_OFFSET, 0) == crc;
}

/* Write and sync.  After an error it is unknown what the slot holds. */
static int
slot_write(int fd, const Vote *vote)
{
	int rc = INJECTION_POINT("vote-before-store");
	Buf tag = {0};
	Buf buf;

	if (rc != 0)
		return rc;
	buf_init(&buf, NULL);
	buf_put_u64(&buf, VOTE_MAGIC);
	buf_put_u32(&buf, VOTE_FORMAT_VERSION);
	buf_put_u32(&buf, 0);
	buf_put_u64(&buf, vote->sequence);
	buf_put_u64(&buf, vote->term);
	buf_put_u64(&buf, vote->voted_for);
	buf_put_u32(&buf, crc32_iscsi(buf.data, (int) buf.len, 0));
	Assert(buf.len == SLOT_TAG_OFFSET);
	if (keyring_current() != NULL)
		envelope_encrypt(&keyring_current()->key, buf_bytes(&buf), BYTES_EMPTY,
						 &tag);
	buf_append(&buf, tag.data, tag.len);
	buf_free(&tag);
	memset(buf_reserve(&buf, SLOT_BYTES - buf.len), 0, SLOT_BYTES - buf.len);
	buf.len = SLOT_BYTES;
	if (pwrite(fd, buf.data, buf.len,
			   (off_t) (vote->sequence % 2) * SLOT_BYTES) != (ssize_t) buf.len)
		rc = errno != 0 ? errno : EIO;
	if (rc == 0)
		rc = INJECTION_POINT("vote-before-sync");
	if (rc == 0 && fdatasync(fd) != 0)
		rc = errno;
	buf_free(&buf);
	return rc != 0 ? rc : INJECTION_POINT("vote-after-store");
}
