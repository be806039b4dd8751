/*
 * spill.c
 *    A temporary file for the batches that do not fit into persist.c's queue.
 *
 * The file has no name and is never synced, because the raft log has the same
 * changes.  It is a sequence of envelopes (storage/encryption/envelope.h), each
 * with its offset as the context.  Their key exists only in this process, so
 * the file reveals nothing of a member whose data is encrypted.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "spill.h"
#include "storage/encryption/envelope.h"

struct SpillFile
{
	/* never changed */
	int fd;
	EnvelopeKey key;
};

/* only until the file is open */
#define SPILL_NAME "spill.tmp"
/* the plaintext of an envelope, so that a large batch is not copied at once */
#define PIECE_BYTES ((size_t) 128 * 1024)

SpillFile *
spill_create(const char *dir)
{
	char path[PATH_MAX + sizeof(SPILL_NAME)];
	SpillFile *file;
	int fd;

	snprintf(path, sizeof(path), "%s/" SPILL_NAME, dir);
	/* a crash may have left the name */
	(void) unlink(path);
	if ((fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600)) < 0)
		return NULL;
	(void) unlink(path);
	file = xmalloc(sizeof(*file));
	file->fd = fd;
	envelope_make_key(&file->key);
	return file;
}

void
spill_destroy(SpillFile *file)
{
	if (file == NULL)
		return;
	close(file->fd);
	secret_wipe(file, sizeof(*file));
	free(file);
}

/* What a failed write has left stays in the file, and is never read. */
int
spill_write(SpillFile *file, Bytes data, uint64_t *offset)
{
	const off_t end = lseek(file->fd, 0, SEEK_END);
	uint64_t at = *offset = (uint64_t) end;
	Buf envelope = {0};
	int rc = end < 0 ? errno : INJECTION_POINT("spill-before-write");

	for (size_t done = 0; rc == 0 && done < data.len; done += PIECE_BYTES)
	{
		const size_t n = size_min(data.len - done, PIECE_BYTES);

		envelope.len = 0;
		envelope_encrypt(&file->key, bytes_make(&at, sizeof(at)),
						 bytes_make(data.data + done, n), &envelope);
		rc = file_write_all(file->fd, buf_bytes(&envelope));
		at += envelope.len;
	}
	buf_free(&envelope);
	return rc;
}

int
spill_read(const SpillFile *file, uint64_t offset, size_t len, Buf *out)
{
	uint8_t *envelope = xmalloc(PIECE_BYTES + ENVELOPE_BYTES);
	int rc = INJECTION_POINT("spill-before-read");

	buf_reserve(out, len);
	for (size_t done = 0; rc == 0 && done < len; done += PIECE_BYTES)
	{
		const size_t n = size_min(len - done, PIECE_BYTES) + ENVELOPE_BYTES;
		const ssize_t got = pread(file->fd, envelope, n, (off_t) offset);

		if (got < 0)
			rc = errno;
		else if (!envelope_decrypt(&file->key,
								   bytes_make(&offset, sizeof(offset)),
								   bytes_make(envelope, (size_t) got), out))
			rc = EBADMSG;
		offset += n;
	}
	free(envelope);
	return rc;
}
