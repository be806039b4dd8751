/*
 * filecheck.c
 *    Authenticates the small files of an encrypted data directory.
 *
 * These are the vote, the settings of ALTER SYSTEM, the request of clav_ctl
 * rescue and the archive's spool.  "The files of the data directory" in
 * doc/internals/design/encryption-at-rest.md explains what protects each of the
 * other files.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/gucsystem.h"

/* this layer and below */
#include "authn/authenticator/rescue.h"
#include "raftworker/archive/archive.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/filecheck.h"
#include "storage/encryption/filetag.h"
#include "storage/encryption/keyring.h"

#define REJECTED_SUFFIX ".rejected"

static int renew_tag(const char *dir, const char *name);
static int check_spool_file(const char *dir, const ArchiveFile *file);
static bool encrypt_from_own_key(const ArchiveReader *reader, Buf *out);
static bool encrypt_again(ArchiveReader reader, const EnvelopeKey *old_key,
						  Buf *out);
static int reject_spool_file(const char *path);

/*
 * FATAL if the vote is forged, because its term would spread to the other
 * members.  Call this before any write of the vote, which gives it a valid tag.
 */
void
filecheck_vote(const char *data_dir)
{
	char log_dir[PATH_MAX];
	char error[1024];
	uint64_t term;
	uint64_t voted_for;
	int rc;

	if (keyring_current() == NULL)
		return;
	datadir_path(log_dir, data_dir, "log");
	if ((rc = vote_check_tag(log_dir)) == 0)
		return;
	/* a missing or unreadable vote has a more precise message */
	if (!vote_load(log_dir, &term, &voted_for, error, sizeof(error)))
		elog_fatal_errno(errno, "%s", error);
	if (rc == EBADMSG)
		elog_fatal_hint(NULL, DAMAGE_HINT,
						"vote file \"%s/vote\" is damaged: it is not authentic",
						log_dir);
	elog_fatal_errno(rc, "could not verify vote file \"%s/vote\": %m", log_dir);
}

/* Is the claviger.auto.conf that this process has parsed authentic? */
bool
filecheck_settings(char *error, size_t error_size)
{
	Bytes text = guc_system_text();

	return text.len == 0 || filetag_check(SYSTEM_FILE, text) ||
		   errtext_fail(error, error_size, SYSTEM_FILE_NOT_AUTHENTIC,
						guc_data_dir);
}

/* FATAL if claviger.force, which has no tag, exists without its setting. */
void
filecheck_force(const char *data_dir)
{
	if (datadir_has(data_dir, FORCE_FILE) && !guc_force_new_cluster)
		elog_fatal_hint(NULL,
						"If your own force_new_cluster was interrupted, repeat "
						"it.  Otherwise remove the file.",
						"\"%s/" FORCE_FILE
						"\" asks to remove all other members, "
						"but force_new_cluster is not set",
						data_dir);
}

/*
 * Tag each authentic file with the current key, so that the older keys can be
 * dropped.  A file that is not authentic is left for its reader to refuse.
 */
bool
filecheck_renew_tags(const char *data_dir, char *error, size_t error_size)
{
	char spool_dir[PATH_MAX];
	char log_dir[PATH_MAX];
	int rc;

	datadir_path(spool_dir, data_dir, SPOOL_DIR);
	datadir_path(log_dir, data_dir, "log");
	if ((rc = renew_tag(data_dir, SYSTEM_FILE)) == 0 &&
		(rc = renew_tag(spool_dir, SPOOL_STATE_FILE)) == 0 &&
		(rc = vote_check_tag(log_dir)) == 0)
		rc = vote_renew_tag(log_dir);
	return rc == 0 || rc == EBADMSG ||
		   errtext_fail(error, error_size,
						"could not renew the tags of the files in \"%s\": %s",
						data_dir, strerror(rc));
}

/*
 * Leave only authentic files in the spool, because the archive thread copies
 * them out of the directory unchecked.  Others are renamed instead of refused,
 * because a gap in the archive must not keep the member from starting.
 */
void
filecheck_spool(const char *data_dir)
{
	char dir[PATH_MAX];
	ArchiveList list = {0};
	int rc;

	datadir_path(dir, data_dir, SPOOL_DIR);
	if ((rc = archive_list_add(&list, dir)) == ENOENT)
		return;
	for (uint32_t i = 0; rc == 0 && i < list.n; i++)
	{
		rc = check_spool_file(dir, &list.files[i]);
		if (rc == EBADMSG)
			rc = reject_spool_file(list.files[i].path);
	}
	archive_list_free(&list);
	if (rc == 0)
		rc = file_sync_dir(dir);
	if (rc != 0)
		elog_fatal_errno(rc, "could not verify the files in \"%s\": %m", dir);
}

/*
 * Decrypt the request of clav_ctl rescue.  Only one under the current data key
 * is unused.  Any other is removed, and the result is false as without a file.
 */
bool
filecheck_read_rescue(const char *data_dir, Buf *request)
{
	const DataKey *key = keyring_current();
	char path[PATH_MAX];
	Buf file = {0};
	bool is_valid;
	int rc;

	datadir_path(path, data_dir, RESCUE_FILE);
	rc = file_read(path, FILE_NO_LIMIT, &file);
	is_valid =
		rc == 0 && key != NULL &&
		envelope_decrypt(&key->key, RESCUE_CONTEXT, buf_bytes(&file), request);
	buf_free(&file);
	if (is_valid || rc == ENOENT)
		return is_valid;
	if ((rc = datadir_remove(data_dir, RESCUE_FILE)) != 0)
		elog_fatal_errno(rc, "could not remove \"%s\": %m", path);
	elog_write(LOG_LEVEL_WARNING,
			   "It is forged, or older than the last start or key rotation.",
			   "If root still needs a new password, run clav_ctl rescue again.",
			   "\"%s\" is not valid, and has been removed", path);
	return false;
}

/* Write that request back under the current data key.  FATAL on failure. */
void
filecheck_write_rescue(const char *data_dir, Bytes request)
{
	Buf file = {0};
	int rc;

	envelope_encrypt(&keyring_current()->key, RESCUE_CONTEXT, request, &file);
	if ((rc = file_replace(data_dir, RESCUE_FILE, buf_bytes(&file))) != 0)
		elog_fatal_errno(rc, "could not write \"%s/" RESCUE_FILE "\": %m",
						 data_dir);
	buf_free(&file);
}

/*
 * Tag a file with the current key if it is authentic.  Returns 0, also without
 * a file, or an errno.
 */
static int
renew_tag(const char *dir, const char *name)
{
	char path[PATH_MAX];
	Buf text = {0};
	int rc;

	datadir_path(path, dir, name);
	rc = file_read(path, FILE_NO_LIMIT, &text);
	if (rc == 0 && filetag_check(name, buf_bytes(&text)))
	{
		filetag_set(name, &text);
		rc = file_replace(dir, name, buf_bytes(&text));
	}
	buf_free(&text);
	return rc == ENOENT ? 0 : rc;
}

/*
 * Returns 0, EBADMSG for a forgery, or another errno.  A file without a header
 * is removed, as in the archive thread.
 *
 * A file with any but the current wrapped key is rewritten, which saves its
 * records even if that key was tampered with.  On a full disk it is enough that
 * a master key opens the file: archiving it frees space.
 */
static int
check_spool_file(const char *dir, const ArchiveFile *file)
{
	char name[ARCHIVE_NAME_BYTES];
	Buf old = {0};
	Buf new = {0};
	ArchiveReader reader;
	int rc = file_read(file->path, FILE_NO_LIMIT, &old);

	archive_format_name(&file->name, name);
	if (rc == 0 && !archive_reader_open(&reader, buf_bytes(&old)))
		rc = unlink(file->path) == 0 ? 0 : errno;
	else if (rc == 0 && (reader.header.timeline != file->name.timeline ||
						 reader.header.first_index != file->name.first_index))
		rc = EBADMSG;
	else if (rc == 0 && !encrypt_from_own_key(&reader, &new))
		rc = encrypt_again(reader, NULL, &new) ?
				 file_replace(dir, name, buf_bytes(&new)) :
				 EBADMSG;
	else if (rc == 0 && !bytes_equal(reader.header.wrapped_key,
									 keywrap_wrapped(keyring_current())))
	{
		rc = file_replace(dir, name, buf_bytes(&new));
		if (rc == ENOSPC || rc == EDQUOT)
			rc = 0;
	}
	buf_free(&new);
	buf_free(&old);
	return rc;
}

/*
 * encrypt_again() with the key in the file's header.  False unless a master key
 * opens that key, because anybody can wrap one for the recovery key.
 */
static bool
encrypt_from_own_key(const ArchiveReader *reader, Buf *out)
{
	char error[256];
	DataKey key;
	bool is_authentic = keywrap_open_data_key(reader->header.wrapped_key, &key,
											  error, sizeof(error)) &&
						keywrap_has_master_key_id(key.master_id) &&
						encrypt_again(*reader, &key.key, out);

	secret_wipe(&key, sizeof(key));
	return is_authentic;
}

/*
 * Fill out with a copy of the file under the current key.  False unless old_key
 * authenticates all records; NULL stands for any key of the keyring.
 */
static bool
encrypt_again(ArchiveReader reader, const EnvelopeKey *old_key, Buf *out)
{
	const DataKey *key = keyring_current();
	const bool is_encrypted = reader.header.wrapped_key.len > 0;
	bool is_authentic = is_encrypted || keyring_is_converting();
	ArchiveHeader header = reader.header;
	ArchiveRecord record;
	Buf plain = {0};
	Buf envelope = {0};
	HeaderCheck ignored; /* the old wrapped key is not kept */

	header.wrapped_key = keywrap_wrapped(key);
	out->len = 0;
	archive_put_header(&header, out);
	while (is_authentic && archive_reader_next(&reader, &record))
	{
		if (is_encrypted)
			is_authentic = archive_decrypt_record(
				&header,
				old_key != NULL ?
					old_key :
					keyring_find(envelope_key_id(record.entry.data)),
				&record, &plain, &ignored);
		archive_encrypt_record(&header, &key->key, &record, &envelope);
		archive_put_record(header.timeline, &record, out);
	}
	buf_free(&envelope);
	buf_free(&plain);
	return is_authentic;
}

/* Give a file a name that the archive thread ignores.  0 or an errno. */
static int
reject_spool_file(const char *path)
{
	char to[PATH_MAX + sizeof(REJECTED_SUFFIX)];

	snprintf(to, sizeof(to), "%s" REJECTED_SUFFIX, path);
	elog_write(LOG_LEVEL_ERROR,
			   "The file is kept with the suffix " REJECTED_SUFFIX ".",
			   "Take a snapshot, because the archive may have a gap.",
			   "\"%s\" will not be archived: it is not authentic", path);
	return rename(path, to) == 0 ? 0 : errno;
}
