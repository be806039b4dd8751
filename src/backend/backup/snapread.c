/*
 * snapread.c
 *    Reads a snapshot of Claviger or etcd as the records of our tables.
 *
 * Users, roles and leases are built in a StoreVersion by the server's own code.
 * Keys stay in the file: opening checks them, and each scan converts them.  If
 * etcd has not finished a compaction, the compacted versions are included, and
 * the server removes them at its start.
 *
 * etcd's buckets are authoritative.  Ours (ownbucket.h) adds to them only what
 * etcd cannot have made stale, as the column `backup` of state/statelist.h
 * says.  etcd raises its auth revision with each change of a user or role.  It
 * writes the bucket "cluster" when it runs on the data; "snapshot restore" does
 * not.
 */
#include "server.h"

/* system */
#include <endian.h>
#include <search.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/pbfields.h"
#include "lib/quote.h"
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "backup/snapcipher.h"
#include "common/dataformat.h"
#include "etcddb.h"
#include "importauth.h"
#include "ownbucket.h"
#include "state/mvcc/author.h"
#include "state/snapshot/statekind.h"
#include "state/snapshot/walk.h"

/* the contents of our own bucket */
typedef struct OwnBucket
{
	MemContext *mcx;
	SnapMeta meta;
	StoreVersion state; /* format 0: there is no such bucket */
	bool etcd_has_run;
	bool is_ignored; /* too old to read, and a mere leftover in etcd's data */
} OwnBucket;

/* SnapFile.revisions is a sorted array of these */
typedef struct Revision
{
	uint64_t number;
	Bytes attribution; /* encoded, and valid */
} Revision;

/* a pass over the bucket "key" */
typedef struct KeyScan
{
	const SnapFile *file;
	Buf value; /* of the last record */
	uint8_t key[KVRECORD_KEY_BYTES];
	SnapRecordFn visit;
	void *arg;
	int rc;
} KeyScan;

typedef struct Survey
{
	SnapFile *file;
	KeyScan scan;
} Survey;

/* numbers of protobuf fields */
enum
{
	ALARM_MEMBER = 1,
	ALARM_TYPE,
	ALARM_FIELDS
};

#define TYPE_NOSPACE 1
#define BAD_VERSION "a version of a key is malformed"
/* pages are multiples of this, so the size of a file shows if it has a hash */
#define SECTOR_BYTES 512
#define OMITTED_DETAIL \
	"Earlier predefined roles and argon2id hashes are omitted."

static SnapFile *open_encrypted(MemContext *mcx, const char *path,
								Bytes contents);
static void wipe_data_key(void *key);
static void check_hash(const char *path, Bytes file);
static void read_own_bucket(EtcdDb *source, OwnBucket *own);
static const char *take_own_record(void *arg, Bytes key, Bytes value);
static const char *take_own_header(OwnBucket *own, Bytes value);
static const char *note_cluster(void *arg, Bytes key, Bytes value);
static const char *take_revision(void *arg, Bytes key, Bytes value);
static int compare_revisions(const void *a, const void *b);
static void read_auth(SnapFile *file, const OwnBucket *own);
static void complete_leases(StoreVersion *state, const OwnBucket *own);
static const char *take_lease(void *arg, Bytes key, Bytes value);
static const char *report_alarm(void *arg, Bytes key, Bytes value);
static void survey_keys(SnapFile *file);
static const char *survey_version(void *arg, Bytes key, Bytes value);
static void note_orphan(SnapFile *file, const KvRecord *kv);
static KvRecord *find_orphan(const SnapFile *file, const KvRecord *kv);
static void warn_of_orphan(const void *node, VISIT order, void *mcx);
static int compare_keys(const void *a, const void *b);
static const char *convert_version(void *arg, Bytes key, Bytes value);
static SnapRecord encode_version(KeyScan *scan, const KvRecord *kv);
static int fill_record(void *arg, const SnapRecord *record);
static int digest_record(void *arg, const SnapRecord *record);

/*
 * Open a snapshot file, and decrypt it if necessary.  Every failure is FATAL.
 * The key field of the result is NULL for a plaintext file, which nothing
 * authenticates.
 */
SnapFile *
snapfile_open(const char *path, bool skip_hash_check)
{
	MemContext *mcx = mcx_create(NULL, "snapshot file");
	Bytes contents;
	const char *problem = etcddb_map(mcx, path, true, &contents);
	EtcdDb *source;
	SnapFile *file;

	if (problem != NULL)
		elog_fatal("could not open snapshot \"%s\": %s", path,
				   errno == EWOULDBLOCK ? "it is in use by a running etcd" :
										  problem);
	if (snapcipher_peek(contents, &(SnapSummary) {0}))
	{
		/* no tag covers the key that is wrapped for the recovery key */
		if (!skip_hash_check)
			check_hash(path, contents);
		return open_encrypted(mcx, path, contents);
	}
	source = etcddb_open(mcx, path, contents);
	etcddb_require(source);
	if (!skip_hash_check)
		check_hash(path, contents);
	file = snapfile_load(source);
	etcddb_require(source);
	return file;
}

/*
 * Read the summary of an encrypted snapshot without a key.  Returns false for
 * any other file, including one that cannot be opened.  A wrong SHA-256 at the
 * end of an encrypted snapshot is FATAL.
 */
bool
snapfile_read_summary(const char *path, SnapSummary *summary)
{
	MemContext *mcx = mcx_create(NULL, "snapshot file");
	Bytes contents;
	bool is_encrypted = etcddb_map(mcx, path, false, &contents) == NULL &&
						snapcipher_peek(contents, summary);

	if (is_encrypted)
		check_hash(path, contents);
	mcx_destroy(mcx);
	return is_encrypted;
}

/* Return the plaintext bbolt database, without a trailing SHA-256. */
Bytes
snapfile_database(const SnapFile *file)
{
	Bytes all = file->source->file;

	return bytes_make(all.data, all.len - all.len % SECTOR_BYTES);
}

/*
 * Open a plaintext database in memory, without checking its SHA-256.  The
 * contents must outlive the result.  Every failure is FATAL.
 */
SnapFile *
snapfile_open_bytes(const char *name, Bytes contents)
{
	SnapFile *file = snapfile_load(
		etcddb_open(mcx_create(NULL, "snapshot file"), name, contents));

	etcddb_require(file->source);
	return file;
}

/*
 * Build the state from the database and validate all keys.  Errors are left in
 * source->problem, which the caller must check before using the result.
 */
SnapFile *
snapfile_load(EtcdDb *source)
{
	SnapFile *file = mcx_alloc0(source->mcx, sizeof(*file));
	StoreVersion *state = &file->state;
	OwnBucket own = {.mcx = source->mcx};

	file->mcx = source->mcx;
	file->source = source;
	read_own_bucket(source, &own);
	state->format =
		own.state.format != 0 ? own.state.format : dataformat_newest();
	if (own.state.format != 0 &&
		bolt_has_bucket(&source->bolt, REVISIONS_BUCKET))
		etcddb_scan(source, REVISIONS_BUCKET, take_revision, file);
	statekind_copy(state, &own.state, BACKUP_ALWAYS);
	read_auth(file, &own);
	etcddb_scan(source, "lease", take_lease, state);
	etcddb_scan(source, "alarm", report_alarm, NULL);
	survey_keys(file);
	complete_leases(state, &own);
	if (!own.etcd_has_run && own.state.kv_revision == state->kv_revision &&
		own.state.compacted_revision == state->compacted_revision)
	{
		file->meta = own.meta;
		statekind_copy(state, &own.state, BACKUP_IF_SAME_REVISION);
	}
	return file;
}

void
snapfile_close(SnapFile *file)
{
	tdestroy(file->orphans, free);
	buf_free(&file->revisions);
	mcx_destroy(file->mcx);
}

/*
 * Look up who wrote a revision, and when.  The time is 0 if the file has no
 * record of the revision.
 */
Attribution
snapfile_attribution(const SnapFile *file, int64_t revision)
{
	const size_t n = file->revisions.len / sizeof(Revision);
	const Revision wanted = {.number = (uint64_t) revision};
	const Revision *found = n == 0 ? NULL :
									 bsearch(&wanted, file->revisions.data, n,
											 sizeof(wanted), compare_revisions);
	Codec c =
		codec_decoder(found != NULL ? found->attribution : BYTES_EMPTY, NULL);
	Attribution attribution;

	if (!attribution_code(&c, &attribution))
		return (Attribution) {.time_ms = 0};
	return attribution;
}

/*
 * Visit all records in the format of our tables, with the keys last.  A nonzero
 * result from visit() stops the scan and is returned.
 */
int
snapfile_scan(const SnapFile *file, SnapRecordFn visit, void *arg)
{
	KeyScan scan = {.file = file, .visit = visit, .arg = arg};

	scan.rc = snapshot_scan(&file->state, STATE_ALL, visit, arg);
	if (scan.rc == 0 &&
		bolt_scan(&file->source->bolt, "key", convert_version, &scan) != NULL &&
		scan.rc == 0)
		elog_fatal("snapshot \"%s\" changed while it was being read",
				   file->source->path);
	buf_free(&scan.value);
	return scan.rc;
}

/* Write the records of the SnapFile `arg` into tables, which keep any error. */
void
snapfile_fill(void *arg, Tables *tables)
{
	(void) snapfile_scan(arg, fill_record, tables);
}

/*
 * Append a SHA-256 of the snapshot's logical contents, which does not depend on
 * the page layout or on encryption.
 */
void
snapfile_digest(const SnapFile *file, Buf *out)
{
	EVP_MD_CTX *sha = EVP_MD_CTX_new();
	Buf head = {0};

	buf_put_u64(&head, (uint64_t) file->state.kv_revision);
	buf_put_u64(&head, (uint64_t) file->state.compacted_revision);
	buf_put_u64(&head, file->meta.cluster_id);
	buf_put_u64(&head, (uint64_t) file->meta.created_ms);
	if (sha == NULL || EVP_DigestInit_ex(sha, EVP_sha256(), NULL) != 1 ||
		EVP_DigestUpdate(sha, head.data, head.len) != 1 ||
		snapfile_scan(file, digest_record, sha) != 0 ||
		EVP_DigestFinal_ex(sha, buf_reserve(out, SNAPFILE_HASH_BYTES), NULL) !=
			1)
		elog_fatal("could not compute a SHA-256");
	out->len += SNAPFILE_HASH_BYTES;
	buf_free(&head);
	EVP_MD_CTX_free(sha);
}

/*
 * Exit with FATAL unless the file ends with the SHA-256 of the preceding bytes.
 */
static void
check_hash(const char *path, Bytes file)
{
	size_t nbytes = file.len - SNAPFILE_HASH_BYTES;
	uint8_t hash[SNAPFILE_HASH_BYTES];

	if (file.len % SECTOR_BYTES != SNAPFILE_HASH_BYTES)
		elog_fatal_hint(
			"A copy of etcd's member/snap/db may be missing the latest changes; --skip-hash-check accepts it.",
			"Specify etcd's data directory, or a file created by \"etcdctl snapshot save\".",
			"snapshot \"%s\" cannot be used: it has no SHA-256 at "
			"its end",
			path);
	if (EVP_Digest(file.data, nbytes, hash, NULL, EVP_sha256(), NULL) != 1)
		elog_fatal("could not compute a SHA-256");
	if (memcmp(hash, file.data + nbytes, sizeof(hash)) != 0)
		elog_fatal("snapshot \"%s\" cannot be used: its contents do not match "
				   "the SHA-256 at its end",
				   path);
}

/* Decrypt the whole file into memory and load it.  Every failure is FATAL. */
static SnapFile *
open_encrypted(MemContext *mcx, const char *path, Bytes contents)
{
	DataKey *key = mcx_alloc(mcx, sizeof(*key));
	Buf database = {.mcx = mcx};
	char error[256];
	SnapFile *file;

	mcx_on_reset(mcx, wipe_data_key, key);
	if (!snapcipher_decrypt(contents, key, &database, error, sizeof(error)))
		elog_fatal_hint(NULL, KEYWRAP_TOOL_HINT,
						"could not decrypt snapshot \"%s\": %s", path, error);
	file = snapfile_load(etcddb_open(mcx, path, buf_bytes(&database)));
	etcddb_require(file->source);
	file->key = key;
	return file;
}

static void
wipe_data_key(void *key)
{
	secret_wipe(key, sizeof(DataKey));
}

/* ---- our own bucket ---- */

/*
 * Load our own bucket, if the file has one, and find out whether etcd has run
 * since.
 */
static void
read_own_bucket(EtcdDb *source, OwnBucket *own)
{
	if (source->problem != NULL || !bolt_has_bucket(&source->bolt, OWN_BUCKET))
		return;
	etcddb_scan(source, "cluster", note_cluster, own);
	etcddb_scan(source, OWN_BUCKET, take_own_record, own);
	if (own->is_ignored)
		elog_write(
			LOG_LEVEL_WARNING, OMITTED_DETAIL, NULL,
			"an old release of Claviger once used this data; only etcd's part of it is imported");
}

/* Load one record of our bucket.  The header must come first. */
static const char *
take_own_record(void *arg, Bytes key, Bytes value)
{
	OwnBucket *own = arg;
	SnapRecord row = {.value = value};

	if (bytes_equal(key, OWN_HEADER_KEY))
		return take_own_header(own, value);
	if (own->is_ignored)
		return NULL;
	if (own->state.format == 0)
		return "a record is out of place";
	row.key = bytes_make(key.data + 1, key.len - 1);
	row.kind = statekind_by_tag(key.data[0], row.key);
	if (row.kind == STATE_KINDS ||
		state_kinds[row.kind].backup == BACKUP_NEVER ||
		state_kinds[row.kind].backup == BACKUP_SEPARATE)
		return "a record is out of place";
	return statekind_load(&own->state, &row);
}

/*
 * Parse the header.  The format is checked first, because it determines how to
 * read the rest.
 */
static const char *
take_own_header(OwnBucket *own, Bytes value)
{
	Cursor cur = cursor_make(value);
	SnapMeta *meta = &own->meta;
	uint32_t format = 0;
	uint64_t revision;
	uint64_t compacted;
	uint64_t created;

	if (cursor_get_u32(&cur, &format) && !dataformat_is_supported(format))
	{
		own->is_ignored = own->etcd_has_run && format < DATA_FORMAT_OLDEST;
		return own->is_ignored ?
				   NULL :
				   mcx_printf(own->mcx,
							  "it has format %" PRIu32 ", which is %s", format,
							  dataformat_problem(format));
	}
	if (!cursor_get_u64(&cur, &revision) || !cursor_get_u64(&cur, &compacted) ||
		!cursor_get_u64(&cur, &meta->cluster_id) ||
		!cursor_get_u64(&cur, &meta->member_id) ||
		!cursor_get_u64(&cur, &created) || created > INT64_MAX ||
		!cursor_get_u64(&cur, &meta->applied_index) ||
		!cursor_get_u64(&cur, &meta->applied_term) ||
		!cursor_get_u64(&cur, &meta->timeline) || cursor_left(&cur) > 1)
		return "the header is malformed";
	if (revision < 1 || revision > INT64_MAX)
		return "the revision is out of range";
	own->state.format = format;
	own->state.kv_revision = (int64_t) revision;
	own->state.compacted_revision = (int64_t) compacted;
	meta->created_ms = (int64_t) created;
	meta->is_time_unconfirmed = cursor_left(&cur) != 0;
	return NULL;
}

/* Any record in the bucket "cluster" shows that etcd has run on the data. */
static const char *
note_cluster(void *arg, Bytes key, Bytes value)
{
	((OwnBucket *) arg)->etcd_has_run = true;
	return NULL;
}

/* Check a record of REVISIONS_BUCKET, and note where it lies. */
static const char *
take_revision(void *arg, Bytes key, Bytes value)
{
	SnapFile *file = arg;
	Revision revision = {.attribution = value};
	Cursor cur = cursor_make(key);
	Codec c = codec_decoder(value, NULL);
	Attribution attribution;

	if (!cursor_get_u64be(&cur, &revision.number) || cursor_left(&cur) != 0 ||
		!attribution_code(&c, &attribution) || cursor_left(&c.cur) != 0)
		return "the author of a revision is malformed";
	buf_append(&file->revisions, &revision, sizeof(revision));
	return NULL;
}

/* For bsearch() over Revisions. */
static int
compare_revisions(const void *a, const void *b)
{
	const uint64_t first = ((const Revision *) a)->number;
	const uint64_t second = ((const Revision *) b)->number;

	return (first > second) - (first < second);
}

/* ---- users, roles, leases and alarms ---- */

/*
 * Take users and roles from our own bucket if etcd has not changed them, and
 * otherwise import etcd's.
 */
static void
read_auth(SnapFile *file, const OwnBucket *own)
{
	const EtcdMeta *etcd = &file->source->meta;
	StoreVersion *state = &file->state;

	if (own->state.auth_revision > 0 &&
		own->state.auth_revision + ETCD_AUTH_REVISION_STEP ==
			etcd->auth_revision &&
		own->state.auth_enabled == etcd->auth_enabled)
	{
		statekind_copy(state, &own->state, BACKUP_IF_SAME_AUTH);
		/* etcd has not recorded what its clients did */
		if (!own->etcd_has_run)
			statekind_copy(state, &own->state, BACKUP_IF_UNUSED);
		return;
	}
	if (own->state.format != 0 && file->source->problem == NULL)
		elog_write(
			LOG_LEVEL_WARNING, OMITTED_DETAIL, NULL,
			"etcd has changed users or roles since this data was last used by Claviger");
	importauth_read(file->source, state);
}

/*
 * Add to etcd's leases what only our own bucket records, unless etcd has run on
 * the data.  The revision must be set.
 */
static void
complete_leases(StoreVersion *state, const OwnBucket *own)
{
	lease_reset_since(state, NULL, NULL);
	if (own->etcd_has_run)
		return;
	COWTREE_FOREACH (item, &own->state.leases)
	{
		const LeaseEntry *lease = lease_from_item(item);

		if (!lease_set_remaining(state, lease->id, lease->remaining_sec))
			continue;
		lease_set_since(state, lease->id, lease->since_revision);
		if (lease->owner != NULL)
			lease_set_owner(state, lease->id, cowitem_key(&lease->owner->item));
	}
}

static const char *
take_lease(void *arg, Bytes key, Bytes value)
{
	StoreVersion *state = arg;
	LeaseRecord lease;

	if (!etcdrecord_get_lease(key, value, &lease) ||
		lease_grant(state, lease.id, lease.granted_sec) != ERR_NONE)
		return "a lease is malformed";
	(void) lease_set_remaining(state, lease.id, lease.remaining_sec);
	return NULL;
}

/*
 * Warn about an alarm.  It belongs to a member of the old cluster, so it is not
 * restored.
 */
static const char *
report_alarm(void *arg, Bytes key, Bytes value)
{
	PbField fields[ALARM_FIELDS];

	if (!pbfields_read(key, "ii", fields))
		return "an alarm is malformed";
	if (fields[ALARM_TYPE].integer == TYPE_NOSPACE)
		elog_warning("etcd's alarm NOSPACE is omitted");
	else if (fields[ALARM_TYPE].integer != 0)
		elog_warning(
			"etcd's alarm CORRUPT is omitted; make sure that this is not the data of member %" PRIx64,
			fields[ALARM_MEMBER].integer);
	return NULL;
}

/* ---- keys ---- */

/* Check each version, and find the last revision, the size and the orphans. */
static void
survey_keys(SnapFile *file)
{
	StoreVersion *state = &file->state;
	Survey survey = {.file = file};

	state->compacted_revision = file->source->meta.compacted_revision;
	state->kv_revision =
		state->compacted_revision > 0 ? state->compacted_revision : 1;
	etcddb_scan(file->source, "key", survey_version, &survey);
	buf_free(&survey.scan.value);
	if (file->source->problem == NULL)
		twalk_r(file->orphans, warn_of_orphan, file->mcx);
}

/*
 * Validate one version for survey_keys().  A record without a key only advances
 * the revision.
 */
static const char *
survey_version(void *arg, Bytes key, Bytes value)
{
	Survey *survey = arg;
	StoreVersion *state = &survey->file->state;
	uint8_t before[KVRECORD_KEY_BYTES];
	SnapRecord record;
	KvRecord kv;

	if (!etcdrecord_get_version(key, value, &kv))
		return BAD_VERSION;
	if (state->kv_revision < kv.mod_revision)
		state->kv_revision = kv.mod_revision;
	if (kv.key.len == 0)
		return NULL;
	survey->file->nversions++;
	if (kv.version != 0)
		state->live_bytes +=
			KVVERSION_QUOTA_BYTES + kv.key.len + kv.value.len +
			author_name_quota_bytes(
				snapfile_attribution(survey->file, kv.mod_revision).user);
	note_orphan(survey->file, &kv);

	/* the loader's checks; they do not depend on the value */
	kv.value = BYTES_EMPTY;
	memcpy(before, survey->scan.key, sizeof(before));
	record = encode_version(&survey->scan, &kv);
	if (memcmp(before, record.key.data, sizeof(before)) == 0)
		return "a revision is used twice";
	return kvrecord_read(record.key, record.value, state->kv_revision, &kv);
}

/*
 * An orphan is the newest version of a key, if its lease does not exist.  etcd
 * keeps such a key forever; our server would not start with it.  file->orphans
 * is a tsearch() tree of their KvRecords.
 */
static void
note_orphan(SnapFile *file, const KvRecord *kv)
{
	KvRecord *orphan = find_orphan(file, kv);

	if (orphan != NULL)
	{
		tdelete(orphan, &file->orphans, compare_keys);
		free(orphan);
	}
	if (kv->lease == 0 || lease_exists(&file->state, kv->lease))
		return;
	orphan = xmalloc(sizeof(*orphan));
	*orphan = *kv;
	if (tsearch(orphan, &file->orphans, compare_keys) == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
}

/* The orphan with the same key, or NULL. */
static KvRecord *
find_orphan(const SnapFile *file, const KvRecord *kv)
{
	KvRecord **found = tfind(kv, &file->orphans, compare_keys);

	return found == NULL ? NULL : *found;
}

/* twalk_r() callback: warn once for each orphan. */
static void
warn_of_orphan(const void *node, VISIT order, void *mcx)
{
	const KvRecord *kv = *(KvRecord *const *) node;

	if (order == postorder || order == leaf)
		elog_warning("key %s is kept without a lease: etcd lost lease %" PRIx64,
					 quote_text(mcx, kv->key), (uint64_t) kv->lease);
}

static int
compare_keys(const void *a, const void *b)
{
	return bytes_compare(((const KvRecord *) a)->key,
						 ((const KvRecord *) b)->key);
}

/*
 * Pass one of etcd's versions to the visitor as our record.  An orphan loses
 * its lease.
 */
static const char *
convert_version(void *arg, Bytes key, Bytes value)
{
	KeyScan *scan = arg;
	const KvRecord *orphan;
	SnapRecord record;
	KvRecord kv;

	if (!etcdrecord_get_version(key, value, &kv))
		return BAD_VERSION;
	if (kv.key.len == 0)
		return NULL;
	orphan = find_orphan(scan->file, &kv);
	if (orphan != NULL && orphan->mod_revision == kv.mod_revision)
		kv.lease = 0;
	kv.attribution = snapfile_attribution(scan->file, kv.mod_revision);
	record = encode_version(scan, &kv);
	scan->rc = scan->visit(scan->arg, &record);
	return scan->rc == 0 ? NULL : "the caller has ended the scan";
}

/*
 * Encode a version as a row.  The result is valid until the next call with this
 * scan.
 */
static SnapRecord
encode_version(KeyScan *scan, const KvRecord *kv)
{
	kvrecord_key(kv->mod_revision, kv->sub_revision, scan->key);
	scan->value.len = 0;
	kvrecord_write(kv, &scan->value);
	return (SnapRecord) {
		.kind = STATE_KEYS,
		.key = bytes_make(scan->key, sizeof(scan->key)),
		.value = buf_bytes(&scan->value),
	};
}

/* ---- visitors for snapfile_scan() ---- */

/* Store one record in the Tables `arg`. */
static int
fill_record(void *arg, const SnapRecord *record)
{
	return tables_fill(arg, state_kinds[record->kind].table, record->key,
					   record->value);
}

/* Hash a record with its lengths, so that field boundaries are unambiguous. */
static int
digest_record(void *sha, const SnapRecord *record)
{
	uint64_t head[] = {htole64(state_kinds[record->kind].tag),
					   htole64(record->key.len), htole64(record->value.len)};

	return EVP_DigestUpdate(sha, head, sizeof(head)) != 1 ||
		   EVP_DigestUpdate(sha, record->key.data, record->key.len) != 1 ||
		   EVP_DigestUpdate(sha, record->value.data, record->value.len) != 1;
}
