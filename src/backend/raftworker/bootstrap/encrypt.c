/*
 * encrypt.c
 *    The keyring of a data directory, and the rewrite of its data.
 *
 * The file is replaced by one rename, and is durable before a key in it is
 * used.
 *
 * A rewrite encrypts all data with the current data key.  It serves two cases:
 * a directory that was not encrypted, and one with records from before a
 * rotation. It runs before the raft worker starts:
 *
 *  1. copy the tables, and install the copy like a fetched snapshot
 *  2. replace each segment of the log
 *  3. replace each file of the archive's spool that is not encrypted
 *  4. write the keyring without the older keys, and without is_converting
 *
 * Each step takes old and new data alike, so after a crash the next start does
 * all of them again.  New files leave no free pages or spare segments behind.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/archive/archive.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/bootstrap/snapshot_install.h"
#include "storage/bdb/bulk.h"
#include "storage/encryption/keyprovider.h"
#include "storage/encryption/keyring.h"
#include "storage/ipc/raftstatus.h"

static void begin_conversion(const char *data_dir);
static bool write_keyring(const char *data_dir, char *error, size_t error_size);
static bool rewrite(const char *data_dir, char *error, size_t error_size);
static bool rewrite_tables(const char *data_dir, char *error,
						   size_t error_size);
static bool rewrite_spool(const char *data_dir, char *error, size_t error_size);
static int rewrite_spool_file(const char *dir, const ArchiveFile *file);
static void warn_of_plaintext(const char *data_dir);
static bool is_former_data(const char *name);

bool
encrypt_is_configured(void)
{
	return guc_encryption_key_file[0] != '\0' ||
		   guc_encryption_key_command[0] != '\0';
}

bool
encrypt_load_keys(char *error, size_t error_size)
{
	int64_t timeout_ms = guc_encryption_key_timeout;

	if (!encrypt_is_configured())
		return true;
	if (guc_encryption_key_file[0] != '\0' ?
			!keyprovider_load_file(guc_encryption_key_file, timeout_ms, error,
								   error_size) :
			!keyprovider_load_command(guc_encryption_key_command, timeout_ms,
									  error, error_size))
		return false;
	if (!keywrap_has_master_key())
		return errtext_fail(error, error_size,
							"a master key must stand before the recovery key");
	return guc_encryption_recovery_key_file[0] == '\0' ||
		   keyprovider_load_recovery_file(guc_encryption_recovery_key_file,
										  timeout_ms, error, error_size);
}

void
encrypt_create_keyring(const char *data_dir)
{
	char error[PATH_MAX + 256];

	keyring_clear();
	if (keywrap_has_master_key())
	{
		if (!encrypt_rotate(data_dir, error, sizeof(error)))
			elog_fatal("%s", error);
	}
	else if (datadir_has(data_dir, KEYRING_FILE) &&
			 (errno = datadir_remove(data_dir, KEYRING_FILE)) != 0)
		elog_fatal("could not remove \"%s/" KEYRING_FILE "\": %s", data_dir,
				   strerror(errno));
}

bool
encrypt_read_keyring(const char *data_dir, char *error, size_t error_size)
{
	char path[PATH_MAX];
	char why[256];
	Buf file = {0};
	bool is_good;
	int rc;

	datadir_path(path, data_dir, KEYRING_FILE);
	rc = archive_read_file(path, &file);
	is_good = rc == 0 && keyring_decode(buf_bytes(&file), why, sizeof(why));
	buf_free(&file);
	return is_good ||
		   errtext_fail(error, error_size, "could not open keyring \"%s\": %s",
						path, rc != 0 ? strerror(rc) : why);
}

/*
 * Only a setting admits plaintext.  Anything in the directory could have been
 * put there together with forged data.
 */
void
encrypt_check_data_dir(const char *data_dir)
{
	bool has_keyring = datadir_has(data_dir, KEYRING_FILE);
	char error[PATH_MAX + 512];

	if (!encrypt_is_configured())
	{
		if (has_keyring)
			elog_fatal_hint(
				NULL, "Set encryption_key_file or encryption_key_command.",
				"data directory \"%s\" is encrypted", data_dir);
		return;
	}
	if (has_keyring && !encrypt_read_keyring(data_dir, error, sizeof(error)))
		elog_fatal_hint(NULL,
						"Add the earlier master key, or the private recovery "
						"key, behind the current master key.",
						"%s", error);
	if (guc_encrypt_existing_data)
		return;
	if (!has_keyring)
		elog_fatal_hint(
			NULL,
			"If its data is encrypted, put the file back.  Otherwise "
			"start once with encrypt_existing_data, or without a key.",
			"data directory \"%s\" has no " KEYRING_FILE, data_dir);
	if (keyring_is_converting())
		elog_fatal_hint(NULL, "Start once more with encrypt_existing_data.",
						"data directory \"%s\" is only partly encrypted",
						data_dir);
}

void
encrypt_open_data_dir(const char *data_dir)
{
	char error[2 * PATH_MAX];

	encrypt_check_data_dir(data_dir);
	/* a process that was killed may have renamed the keyring without a sync */
	if (log_io_system.fsync_dir(data_dir) != 0)
		elog_fatal("could not sync directory \"%s\": %s", data_dir,
				   strerror(errno));
	if (keyring_current() == NULL)
		begin_conversion(data_dir);
	else if (guc_encrypt_existing_data && !keyring_is_converting())
		elog_write(
			LOG_LEVEL_WARNING,
			"The server would accept data that has been put in its place.",
			"Remove the setting.",
			"encrypt_existing_data is set, but the data is encrypted");
	if ((keyring_current() == NULL || !keywrap_is_current(keyring_current())) &&
		!encrypt_rotate(data_dir, error, sizeof(error)))
		elog_fatal("%s", error);
	if (keyring_count() == 1 && !keyring_is_converting())
		return;

	elog_info("encrypting all data with data key " KEY_ID,
			  keyring_current()->key.id);
	if (!rewrite(data_dir, error, sizeof(error)))
	{
		if (keyring_is_converting())
			elog_fatal_hint("The next start begins with it again.", NULL, "%s",
							error);
		elog_write(LOG_LEVEL_WARNING,
				   "The older data keys stay in use until the next start.",
				   NULL, "%s", error);
		return;
	}
	if (keyring_is_converting())
		warn_of_plaintext(data_dir);
	keyring_drop_older();
	keyring_set_converting(false);
	if (!write_keyring(data_dir, error, sizeof(error)))
		elog_fatal("%s", error);
}

bool
encrypt_rotate(const char *data_dir, char *error, size_t error_size)
{
	const DataKey *key = keyring_current();
	const bool had_recovery_key = key != NULL && key->recovery_id != 0;

	if (!keyring_add_new_key())
		return errtext_fail(error, error_size,
							"the keyring is full; restart the server with its "
							"current master key, which drops the older keys");
	if (!write_keyring(data_dir, error, error_size))
		return false;
	key = keyring_current();
	if (key->recovery_id == 0)
		elog_write(had_recovery_key ? LOG_LEVEL_WARNING : LOG_LEVEL_INFO, NULL,
				   NULL,
				   "new data key " KEY_ID " under master key " KEY_ID
				   ", without a recovery key",
				   key->key.id, key->master_id);
	else
		elog_info("new data key " KEY_ID " under master key " KEY_ID
				  " and recovery key " KEY_ID,
				  key->key.id, key->master_id, key->recovery_id);
	return true;
}

void
encrypt_take_keys(void)
{
	EncryptionStatus *status = &raftstatus_get()->encryption;
	const DataKey *key;

	keyring_store_refresh();
	if ((key = keyring_current()) == NULL)
		return;
	status->master_key_id = key->master_id;
	status->recovery_key_id = key->recovery_id;
	status->older_keys = keyring_count() - 1;
	status->created_ms = key->created_ms;
	status->data_key_id = key->key.id;
}

/* Once the keyring exists, no raft worker runs until the conversion is over. */
static void
begin_conversion(const char *data_dir)
{
	char dir[PATH_MAX];

	if (snapshot_install_is_pending(data_dir))
		elog_fatal_hint(NULL, "Start it once more without encryption.",
						"this member is fetching or installing a snapshot");
	datadir_path(dir, data_dir, "log");
	if (log_is_encrypted(dir))
		elog_fatal_hint(NULL, "Put the file back.",
						"data directory \"%s\" is encrypted, but has "
						"no " KEYRING_FILE,
						data_dir);
	keyring_set_converting(true);
}

static bool
write_keyring(const char *data_dir, char *error, size_t error_size)
{
	Buf file = {0};
	int rc = INJECTION_POINT("keyring-before-write");

	keyring_encode(&file);
	if (rc == 0)
		rc = archive_write_file(data_dir, KEYRING_FILE, buf_bytes(&file));
	if (rc == 0)
		rc = INJECTION_POINT("keyring-after-write");
	buf_free(&file);
	return rc == 0 ||
		   errtext_fail(error, error_size,
						"could not write \"%s/" KEYRING_FILE "\": %s", data_dir,
						strerror(rc));
}

/* ---- the rewrite ---- */

static bool
rewrite(const char *data_dir, char *error, size_t error_size)
{
	char dir[PATH_MAX];
	LogOptions options = {
		.dir = dir,
		.segment_bytes = (uint64_t) guc_raft_log_segment_bytes,
	};

	datadir_path(dir, data_dir, "log");
	return rewrite_tables(data_dir, error, error_size) &&
		   log_rewrite(&options, error, error_size) &&
		   rewrite_spool(data_dir, error, error_size);
}

static bool
rewrite_tables(const char *data_dir, char *error, size_t error_size)
{
	char from[PATH_MAX];
	char to[PATH_MAX];
	int rc;

	snapshot_install_tables(data_dir);
	if (snapshot_install_is_pending(data_dir))
		return errtext_fail(error, error_size,
							"could not rewrite the tables: this member is "
							"fetching or installing a snapshot");
	datadir_path(from, data_dir, "tables");
	if ((rc = snapshot_install_begin(data_dir, to)) != 0 ||
		(rc = bulk_copy(from, to)) != 0 ||
		(rc = snapshot_install_copy(data_dir)) != 0)
	{
		snapshot_install_abandon(data_dir);
		return errtext_fail(error, error_size,
							"could not rewrite the tables in \"%s\": %s", from,
							tables_ops()->text(NULL, rc));
	}
	return true;
}

static bool
rewrite_spool(const char *data_dir, char *error, size_t error_size)
{
	char dir[PATH_MAX];
	ArchiveList list = {0};
	int rc;

	if (!keyring_is_converting() || !datadir_has(data_dir, SPOOL_DIR))
		return true;
	datadir_path(dir, data_dir, SPOOL_DIR);
	rc = archive_list_add(&list, dir);
	for (uint32_t i = 0; rc == 0 && i < list.n; i++)
		rc = rewrite_spool_file(dir, &list.files[i]);
	archive_list_free(&list);
	if (rc == 0 && log_io_system.fsync_dir(dir) != 0)
		rc = errno;
	return rc == 0 || errtext_fail(error, error_size,
								   "could not rewrite the files in \"%s\": %s",
								   dir, strerror(rc));
}

/* What is not valid goes, as it would in the archive thread.  0 or an errno. */
static int
rewrite_spool_file(const char *dir, const ArchiveFile *file)
{
	const DataKey *key = keyring_current();
	char name[ARCHIVE_NAME_BYTES];
	Buf old = {0};
	Buf new = {0};
	Buf envelope = {0};
	ArchiveReader reader;
	ArchiveRecord record;
	int rc = archive_read_file(file->path, &old);

	if (rc == 0 && !archive_reader_open(&reader, buf_bytes(&old)))
		rc = unlink(file->path) == 0 ? 0 : errno;
	else if (rc == 0 && reader.header.wrapped_key.len == 0)
	{
		reader.header.wrapped_key = keywrap_wrapped(key);
		archive_put_header(&reader.header, &new);
		while (archive_reader_next(&reader, &record))
		{
			archive_encrypt_record(&reader.header, &key->key, &record,
								   &envelope);
			archive_put_record(reader.header.timeline, &record, &new);
		}
		archive_format_name(&file->name, name);
		rc = archive_write_file(dir, name, buf_bytes(&new));
	}
	buf_free(&envelope);
	buf_free(&new);
	buf_free(&old);
	return rc;
}

/* These files are the operator's. */
static void
warn_of_plaintext(const char *data_dir)
{
	char name[NAME_MAX + 1];

	if (datadir_find(data_dir, is_former_data, name))
		elog_write(LOG_LEVEL_WARNING, NULL,
				   "Remove it when you need it no more.",
				   "\"%s/%s\" has former data, which stays unencrypted",
				   data_dir, name);
}

static bool
is_former_data(const char *name)
{
	return strcmp(name, "member") == 0 ||
		   bytes_has_prefix(bytes_from_cstr(name), "before-restore.");
}
