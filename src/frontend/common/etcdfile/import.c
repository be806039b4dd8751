/*
 * import.c
 *    Converts etcd's data to a snapshot of Claviger.
 *
 * The snapshot is a temporary file, which the tools then check and use like any
 * other.  It depends on nothing but keys, leases, users and roles, so members
 * that import the same data compute the same cluster id.
 *
 * Users, roles and leases are built in a StoreVersion by the server's own code.
 * Keys go from file to file.  If etcd has not finished a compaction, the
 * versions that are due come along, and the server removes them at its start.
 */
#include "server.h"

/* system */
#include <search.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "state/snapshot/walk.h"

/* this program */
#include "../snapinput.h"
#include "etcdsource.h"
#include "import.h"
#include "importauth.h"
#include "pbfields.h"

typedef struct Import
{
	MemContext *mcx;
	EtcdSource source;
	StoreVersion state; /* without keys */
	void *orphans; /* tsearch() tree of KvRecord, by key: newest versions whose
					  lease does not exist */
	FILE *file;
	SnapWriter writer;
	Buf record;
	Buf out;
} Import;

/* numbers of protobuf fields */
enum
{
	ALARM_MEMBER = 1,
	ALARM_TYPE,
	ALARM_FIELDS
};

#define TYPE_NOSPACE 1
#define BAD_VERSION "a version of a key is malformed"

static void read_state(Import *import);
static const char *take_lease(void *arg, Bytes key, Bytes value);
static const char *report_alarm(void *arg, Bytes key, Bytes value);
static const char *survey_version(void *arg, Bytes key, Bytes value);
static KvRecord *find_orphan(const Import *import, const KvRecord *kv);
static int compare_keys(const void *a, const void *b);
static Bytes write_snapshot(Import *import);
static void write_state(Import *import);
static const char *write_version(void *arg, Bytes key, Bytes value);
static void write_out(Import *import);
static void fail_to_write(void) NORETURN;

Bytes
import_map(const char *path, bool skip_hash_check)
{
	Import import = {0};
	Bytes snapshot;

	if (!etcdsource_is_at(path))
		return snapinput_map(path);
	import.mcx = mcx_create(NULL, "import");
	buf_init(&import.record, import.mcx);
	buf_init(&import.out, import.mcx);
	etcdsource_open(&import.source, path, skip_hash_check);
	read_state(&import);
	snapshot = write_snapshot(&import);
	tdestroy(import.orphans, free);
	etcdsource_close(&import.source);
	mcx_destroy(import.mcx);
	return snapshot;
}

/* ---- reading ---- */

static void
read_state(Import *import)
{
	const EtcdSource *source = &import->source;
	StoreVersion *state = &import->state;

	state->compacted_revision = source->meta.compacted_revision;
	state->kv_revision =
		state->compacted_revision > 0 ? state->compacted_revision : 1;
	importauth_read(source, state, import->mcx);
	etcdsource_scan(source, "alarm", report_alarm, NULL);
	etcdsource_scan(source, "lease", take_lease, state);
	etcdsource_scan(source, "key", survey_version, import);
	if (state->live_bytes > ETCD_QUOTA_BYTES / 4 * 3)
		elog_warning("the data takes about %" PRIu64 " MiB; start the server "
					 "with a larger --quota-backend-bytes than that",
					 state->live_bytes >> 20);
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

/* An alarm belongs to a member of the old cluster, so it stays behind. */
static const char *
report_alarm(void *arg, Bytes key, Bytes value)
{
	PbField fields[ALARM_FIELDS];

	if (!pbfields_read(key, "ii", fields))
		return "an alarm is malformed";
	if (fields[ALARM_TYPE].integer == TYPE_NOSPACE)
		elog_warning("etcd's alarm NOSPACE is left out");
	else if (fields[ALARM_TYPE].integer != 0)
		elog_warning("etcd's alarm CORRUPT is left out; make sure that this is "
					 "not the data of member %" PRIx64,
					 fields[ALARM_MEMBER].integer);
	return NULL;
}

/*
 * The first pass over the keys finds the last revision, the size and orphans.
 */
static const char *
survey_version(void *arg, Bytes key, Bytes value)
{
	Import *import = arg;
	StoreVersion *state = &import->state;
	KvRecord kv;
	KvRecord *orphan;

	if (!etcdrecord_get_version(key, value, &kv))
		return BAD_VERSION;
	if (state->kv_revision < kv.mod_revision)
		state->kv_revision = kv.mod_revision;
	state->live_bytes += sizeof(KvVersion) + kv.key.len + kv.value.len;
	if ((orphan = find_orphan(import, &kv)) != NULL)
	{
		tdelete(orphan, &import->orphans, compare_keys);
		free(orphan);
	}
	if (kv.lease == 0 || lease_exists(state, kv.lease))
		return NULL;
	orphan = xmalloc(sizeof(*orphan));
	*orphan = kv;
	if (tsearch(orphan, &import->orphans, compare_keys) == NULL)
		elog_fatal("out of memory");
	return NULL;
}

/* The orphan with the same key, or NULL. */
static KvRecord *
find_orphan(const Import *import, const KvRecord *kv)
{
	KvRecord **found = tfind(kv, &import->orphans, compare_keys);

	return found == NULL ? NULL : *found;
}

static int
compare_keys(const void *a, const void *b)
{
	return bytes_compare(((const KvRecord *) a)->key,
						 ((const KvRecord *) b)->key);
}

/* ---- writing ---- */

/* Returns the mapped file. */
static Bytes
write_snapshot(Import *import)
{
	SnapMeta meta = {
		.revision = import->state.kv_revision,
		.compacted_revision = import->state.compacted_revision,
	};
	Bytes snapshot;

	import->file = snapinput_create_temporary();
	snapwriter_begin(&import->writer, &meta, import->mcx, &import->out);
	write_state(import);
	etcdsource_scan(&import->source, "key", write_version, import);
	snapwriter_end(&import->writer, &import->out);
	write_out(import);
	if (!snapinput_append_hash(import->file))
		fail_to_write();
	snapshot = snapinput_map_fd(fileno(import->file), import->source.path);
	fclose(import->file);
	return snapshot;
}

/* All records but the keys. */
static void
write_state(Import *import)
{
	const StoreVersion *state = &import->state;
	SnapshotWalk walk;
	SnapRecord record;
	Buf hashes;

	buf_init(&hashes, import->mcx);
	snapshot_list_hashes(state, &hashes);
	snapshot_walk_begin(&walk, state, state->kv_revision, false);
	snapshot_walk_give_hashes(&walk, buf_bytes(&hashes));
	while (snapshot_walk_next(&walk, &record))
	{
		snapwriter_add(&import->writer, &record, &import->out);
		write_out(import);
	}
	snapshot_walk_end(&walk);
}

static const char *
write_version(void *arg, Bytes key, Bytes value)
{
	Import *import = arg;
	uint8_t revision[KVRECORD_KEY_BYTES];
	SnapRecord record = {.table = SNAP_KEYS,
						 .key = {revision, sizeof(revision)}};
	const KvRecord *orphan;
	KvRecord kv;

	if (!etcdrecord_get_version(key, value, &kv))
		return BAD_VERSION;
	if (kv.key.len == 0)
		return NULL;
	/* etcd keeps such a key for ever; our server would not start with it */
	orphan = find_orphan(import, &kv);
	if (orphan != NULL && orphan->mod_revision == kv.mod_revision)
	{
		elog_warning(
			"key %s stays without a lease: etcd has lost lease %" PRIx64,
			etcdrecord_quote(import->mcx, kv.key), (uint64_t) kv.lease);
		kv.lease = 0;
	}
	kvrecord_key(kv.mod_revision, kv.sub_revision, revision);
	import->record.len = 0;
	kvrecord_write(&kv, &import->record);
	record.value = buf_bytes(&import->record);
	snapwriter_add(&import->writer, &record, &import->out);
	write_out(import);
	return NULL;
}

/* Move the blocks that are complete to the file. */
static void
write_out(Import *import)
{
	Buf *out = &import->out;

	if (out->len > 0 && fwrite(out->data, out->len, 1, import->file) != 1)
		fail_to_write();
	out->len = 0;
}

static void
fail_to_write(void)
{
	elog_fatal_hint(NULL, SNAPINPUT_TEMPORARY_HINT,
					"could not write a temporary file: %s", strerror(errno));
}
