/*
 * snapinput.c
 *    Reads and checks a snapshot file for a tool.
 *
 * A tool uses a file only after all of it was checked.  So the file is read
 * twice, and mapped into memory for that.  To check users, roles and leases,
 * they are loaded into a store of this process by the same code as in the
 * server.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/snapshot/snapcheck.h"
#include "storage/cow/store.h"

/* this program */
#include "etcdfile/pbfields.h"
#include "snapinput.h"

/* address space beyond the machine's memory; pages appear as they are used */
#define STORE_BYTES ((size_t) 4 * 1024 * 1024 * 1024)
/* of SnapshotResponse */
#define FIELD_BLOB 3

static StorePinWord pin_word;

static StorePinWord *get_pin_word(uint32_t i);
static const char *snapinput_check_record(const SnapMeta *meta,
										  const SnapRecord *record);

Bytes
snapinput_map(const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	Bytes file;

	if (fd < 0)
		elog_fatal("could not open snapshot \"%s\": %s", path, strerror(errno));
	file = snapinput_map_fd(fd, path);
	close(fd);
	return file;
}

Bytes
snapinput_map_fd(int fd, const char *path)
{
	struct stat st;
	void *data;

	Assert(fd >= 0);
	if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode))
		elog_fatal("snapshot \"%s\" is not a regular file", path);
	if (st.st_size == 0)
		elog_fatal("snapshot \"%s\" is empty", path);
	data = mmap(NULL, (size_t) st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
	if (data == MAP_FAILED)
		elog_fatal("could not read snapshot \"%s\": %s", path, strerror(errno));
	return bytes_make(data, (size_t) st.st_size);
}

/* The default is /var/tmp, because /tmp is often memory. */
const char *
snapinput_temporary_dir(void)
{
	const char *dir = getenv("TMPDIR");

	if (dir != NULL && dir[0] != '\0')
		return dir;
	return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp";
}

FILE *
snapinput_create_temporary(void)
{
	const char *dir = snapinput_temporary_dir();
	char path[PATH_MAX];
	FILE *file;
	int fd;

	snprintf(path, sizeof(path), "%s/claviger-XXXXXX", dir);
	fd = mkostemp(path, O_CLOEXEC);
	if (fd < 0 || unlink(path) != 0 || (file = fdopen(fd, "w+")) == NULL)
		elog_fatal_hint(NULL, SNAPINPUT_TEMPORARY_HINT,
						"could not make a "
						"temporary file in \"%s\": %s",
						dir, strerror(errno));
	return file;
}

/* Uses a connection of its own.  The caller closes the file. */
FILE *
snapinput_fetch(const RemoteOptions *options)
{
	Remote *remote = remote_create(options);
	FILE *file = snapinput_create_temporary();
	RemoteEvent event;
	Bytes message;
	Bytes blob;

	if (!remote_begin(remote, "/etcdserverpb.Maintenance/Snapshot",
					  &BYTES_EMPTY, 1))
		elog_fatal("%s", remote_error(remote));
	while ((event = remote_next(remote, REMOTE_TIMEOUT_MS, &message)) ==
		   REMOTE_MESSAGE)
	{
		Cursor fields = cursor_make(message);

		if (pbfields_next_of(&fields, FIELD_BLOB, &blob) &&
			fwrite(blob.data, 1, blob.len, file) != blob.len)
			break;
	}
	if (ferror(file) || fflush(file) != 0)
		elog_fatal_hint(NULL, SNAPINPUT_TEMPORARY_HINT,
						"could not write to a temporary file: %s",
						strerror(errno));
	if (event != REMOTE_END)
		elog_fatal("%s", remote_error(remote));
	remote_destroy(remote);
	return file;
}

/* The file is open for reading too, and not empty. */
bool
snapinput_append_hash(FILE *file)
{
	uint8_t hash[SNAPFILE_HASH_BYTES];
	size_t len;
	void *data;

	if (fflush(file) != 0 || fseeko(file, 0, SEEK_END) != 0)
		return false;
	/* snapinput_hash() does not touch the bytes that hold the hash */
	len = (size_t) ftello(file) + sizeof(hash);
	data = mmap(NULL, len, PROT_READ, MAP_PRIVATE, fileno(file), 0);
	if (data == MAP_FAILED)
		return false;
	snapinput_hash(bytes_make(data, len), hash);
	(void) munmap(data, len);
	return fwrite(hash, sizeof(hash), 1, file) == 1 && fflush(file) == 0;
}

void
snapinput_hash(Bytes file, uint8_t hash[SNAPFILE_HASH_BYTES])
{
	Assert(file.len >= SNAPFILE_HASH_BYTES);
	if (EVP_Digest(file.data, file.len - SNAPFILE_HASH_BYTES, hash, NULL,
				   EVP_sha256(), NULL) != 1)
		elog_fatal("could not compute a SHA-256");
}

void
snapinput_check_hash(const char *path, Bytes file)
{
	uint8_t hash[SNAPFILE_HASH_BYTES];

	if (file.len < sizeof(hash))
		elog_fatal("snapshot \"%s\" cannot be used: it is too short", path);
	snapinput_hash(file, hash);
	if (memcmp(hash, file.data + file.len - sizeof(hash), sizeof(hash)) != 0)
		elog_fatal("snapshot \"%s\" cannot be used: its contents do not match "
				   "the SHA-256 at its end",
				   path);
}

void
snapinput_check(const char *path, Bytes file, SnapMeta *meta,
				uint64_t counts[8])
{
	SnapReader reader;
	SnapRecord record;
	const char *problem = NULL;
	uint64_t n = 0;

	if (!snapreader_open(&reader, file))
		elog_fatal("snapshot \"%s\" cannot be used: %s (at byte %" PRIu64 ")",
				   path, reader.error, reader.offset);
	while (problem == NULL && snapreader_next(&reader, &record))
	{
		problem = snapinput_check_record(&reader.meta, &record);
		if (record.table < 8)
			counts[record.table]++;
		n++;
	}
	if (reader.error != NULL)
		elog_fatal("snapshot \"%s\" cannot be used: %s (at byte %" PRIu64 ")",
				   path, reader.error, reader.offset);
	if (problem != NULL)
		elog_fatal("snapshot \"%s\" cannot be used: record %" PRIu64
				   " (%s): %s",
				   path, n, snaptable_name(record.table), problem);
	if (counts[SNAP_AUTH] != 2)
		elog_fatal("snapshot \"%s\" cannot be used: it does not say whether "
				   "authentication is on",
				   path);
	*meta = reader.meta;
}

/*
 * The store may grow to the memory of the machine, or as far as ulimit allows.
 */
void
snapinput_open_store(void)
{
	size_t bytes =
		(size_t) sysconf(_SC_PHYS_PAGES) * (size_t) getpagesize() + STORE_BYTES;

	store_use_populate_thread(false);
	while (!store_create(bytes))
	{
		bytes /= 2;
		if (errno != ENOMEM || bytes == 0)
			elog_fatal("could not reserve memory: %s", strerror(errno));
	}
	store_attach_writer();
	store_set_pin_words(get_pin_word, 1);
	store_set_own_pin_word(&pin_word);
}

static StorePinWord *
get_pin_word(uint32_t i)
{
	return &pin_word;
}

/* Is this a record that the server would load?  NULL, or why not. */
static const char *
snapinput_check_record(const SnapMeta *meta, const SnapRecord *record)
{
	const char *problem = snapshot_check_record(record, meta);
	bool is_new = true;

	if (problem != NULL)
		return problem;
	if (record->table == SNAP_AUTH)
		return auth_load(store_draft(), record->key, record->value);
	if (record->table == SNAP_META)
		store_draft()->format =
			(uint32_t) format_decode(record->key, record->value);
	else if (record->table == SNAP_ROLES)
		is_new = role_load(store_draft(), record->key, record->value);
	else if (record->table == SNAP_USERS)
		is_new = user_load(store_draft(), record->key, record->value);
	else if (record->table == SNAP_LEASES)
		is_new = lease_load(store_draft(), record->key, record->value);
	return is_new ? NULL : "an earlier record has the same key";
}
