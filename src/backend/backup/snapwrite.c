/*
 * snapwrite.c
 *    Writes a StoreVersion as a snapshot file, one record at a time.
 *
 * The file has all buckets of etcd.  It names no members and no storage
 * version, because then each release from 3.4 on restores it
 * (doc/internals/etcd-files.md 5).  The same content always gives the same
 * bytes.
 */
#include "server.h"

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "backup/snapfile.h"
#include "bolt.h"
#include "etcdrecord.h"
#include "exportauth.h"
#include "ownbucket.h"
#include "state/mvcc/author.h"
#include "state/mvcc/valuecipher.h"
#include "state/snapshot/revwalk.h"
#include "state/snapshot/walk.h"

/*
 * Old versions are sorted in batches of 8 MB.  With more keys the batches grow,
 * so that the time stays linear.
 */
#define BATCH_KEYS (512 * 1024)
#define MAX_BATCHES 16

struct SnapWriter
{
	SnapContent content;
	BoltWriter *bolt;
	size_t bucket;	 /* index in buckets[] */
	uint64_t nsteps; /* within that bucket */
	Buf key;		 /* of the next record; empty: this step has none */
	Buf value;

	CowCursor cursor;
	Cursor hashes;
	SnapshotWalk rows;
	RevisionWalk *versions;
	int64_t last_revision; /* in the current bucket */
	Buf plain;			   /* the value of a version */
	bool lacks_key;
};

/* A step of a bucket may fill w->key and w->value.  False at the end. */
typedef bool (*StepFn)(SnapWriter *w);

static bool step_nothing(SnapWriter *w);
static bool step_auth(SnapWriter *w);
static bool step_role(SnapWriter *w);
static bool step_user(SnapWriter *w);
static bool step_own(SnapWriter *w);
static void put_own_header(SnapWriter *w);
static bool step_attribution(SnapWriter *w);
static bool step_version(SnapWriter *w);
static bool step_lease(SnapWriter *w);
static bool step_compaction(SnapWriter *w);
static bool next_version(SnapWriter *w, const KvVersion **kv);
static const CowItem *next_item(SnapWriter *w, const CowTree *tree);
static void set_key(SnapWriter *w, Bytes key);

/* in the order of their names */
static const struct
{
	const char *name;
	StepFn step;
} buckets[] = {
	{"alarm", step_nothing},
	{"auth", step_auth},
	{"authRoles", step_role},
	{"authUsers", step_user},
	{OWN_BUCKET, step_own},
	{REVISIONS_BUCKET, step_attribution},
	{"cluster", step_nothing},
	{"key", step_version},
	{"lease", step_lease},
	{"members", step_nothing},
	{"members_removed", step_nothing},
	{"meta", step_compaction},
};

/*
 * Begin a file in out.  *content is copied, but its version and its hashes must
 * remain valid until snapwriter_destroy().
 */
SnapWriter *
snapwriter_create(const SnapContent *content, Buf *out)
{
	SnapWriter *w = xcalloc(1, sizeof(*w));
	const StoreVersion *v = content->v;

	w->content = *content;
	w->bolt = bolt_create(content->database_bytes, out);
	w->hashes = cursor_make(content->hashes);
	snapshot_walk_begin(&w->rows, v, v->kv_revision, false);
	w->rows.kinds &= ~statekind_with_backup(BACKUP_SEPARATE);
	snapshot_walk_give_hashes(&w->rows, content->hashes);
	return w;
}

/*
 * Write at most one record, or finish a bucket.  Returns false, without
 * writing, if an earlier step has completed the file or lacked the key of a
 * value; snapwriter_lacks_key() tells which.
 */
bool
snapwriter_step(SnapWriter *w)
{
	if (w->bucket == lengthof(buckets) || w->lacks_key)
		return false;
	w->key.len = w->value.len = 0;
	if (buckets[w->bucket].step(w))
	{
		if (w->key.len > 0)
			bolt_put(w->bolt, buf_bytes(&w->key), buf_bytes(&w->value));
		w->nsteps++;
		return true;
	}
	bolt_end_bucket(w->bolt, buckets[w->bucket].name);
	w->nsteps = 0;
	if (++w->bucket == lengthof(buckets))
		bolt_end_file(w->bolt);
	return true;
}

bool
snapwriter_lacks_key(const SnapWriter *w)
{
	return w->lacks_key;
}

void
snapwriter_destroy(SnapWriter *w)
{
	if (w == NULL)
		return;
	revwalk_destroy(w->versions);
	snapshot_walk_end(&w->rows);
	bolt_destroy(w->bolt);
	buf_free(&w->key);
	buf_free(&w->value);
	buf_free(&w->plain);
	free(w);
}

/*
 * Replace the contents of out with a complete snapshot file.  The file is
 * written twice, because its first pages depend on its size.
 */
void
snapfile_write(const StoreVersion *v, const SnapMeta *meta, Buf *out)
{
	SnapContent content = {.v = v, .meta = *meta};
	Buf hashes = {0};

	snapshot_list_hashes(v, &hashes);
	content.hashes = buf_bytes(&hashes);
	for (int run = 0; run < 2; run++)
	{
		SnapWriter *w;

		content.database_bytes = out->len;
		out->len = 0;
		w = snapwriter_create(&content, out);
		while (snapwriter_step(w))
			continue;
		snapwriter_destroy(w);
	}
	buf_free(&hashes);
	snapfile_append_hash(out);
}

void
snapfile_append_hash(Buf *file)
{
	uint8_t *hash = buf_reserve(file, SNAPFILE_HASH_BYTES);

	if (EVP_Digest(file->data, file->len, hash, NULL, EVP_sha256(), NULL) != 1)
		elog_fatal("could not compute a SHA-256");
	file->len += SNAPFILE_HASH_BYTES;
}

static bool
step_nothing(SnapWriter *w)
{
	return false;
}

/* Write whether authentication is enabled, and then the auth revision. */
static bool
step_auth(SnapWriter *w)
{
	const StoreVersion *v = w->content.v;

	if (w->nsteps == 0)
	{
		set_key(w, AUTH_KEY_ENABLED);
		buf_put_u8(&w->value, v->auth_enabled);
		return true;
	}
	set_key(w, AUTH_KEY_REVISION);
	buf_put_u64be(&w->value, v->auth_revision + ETCD_AUTH_REVISION_STEP);
	return w->nsteps == 1;
}

/* Write the next role, unless etcd cannot represent it. */
static bool
step_role(SnapWriter *w)
{
	const CowItem *item = next_item(w, &w->content.v->roles);

	if (item == NULL)
		return false;
	if (exportauth_role(container_of(item, RoleEntry, item), &w->value))
		set_key(w, cowitem_key(item));
	return true;
}

/*
 * Write the next user, unless etcd cannot represent it.  Consumes one password
 * hash.
 */
static bool
step_user(SnapWriter *w)
{
	const CowItem *item = next_item(w, &w->content.v->users);
	Bytes phc;

	if (item == NULL)
		return false;
	/* the caller has made the list from the same version */
	if (!cursor_get_bytes(&w->hashes, &phc))
		elog_fatal("the snapshot has fewer password hashes than users");
	if (exportauth_user(w->content.v, container_of(item, UserEntry, item), phc,
						&w->value))
		set_key(w, cowitem_key(item));
	return true;
}

/*
 * Write the header of our own bucket, and then its rows.  They are sorted,
 * because statelist.h is in the order of the tags.
 */
static bool
step_own(SnapWriter *w)
{
	SnapRecord row;

	if (w->nsteps == 0)
	{
		put_own_header(w);
		return true;
	}
	if (!snapshot_walk_next(&w->rows, &row))
		return false;
	buf_put_u8(&w->key, state_kinds[row.kind].tag);
	buf_append(&w->key, row.key.data, row.key.len);
	buf_append(&w->value, row.value.data, row.value.len);
	return true;
}

/* Write the record that take_own_header() in snapread.c parses. */
static void
put_own_header(SnapWriter *w)
{
	const StoreVersion *v = w->content.v;
	const SnapMeta *meta = &w->content.meta;

	set_key(w, OWN_HEADER_KEY);
	buf_put_u32(&w->value, v->format);
	buf_put_u64(&w->value, (uint64_t) v->kv_revision);
	buf_put_u64(&w->value, (uint64_t) v->compacted_revision);
	buf_put_u64(&w->value, meta->cluster_id);
	buf_put_u64(&w->value, meta->member_id);
	buf_put_u64(&w->value, (uint64_t) meta->created_ms);
	buf_put_u64(&w->value, meta->applied_index);
	buf_put_u64(&w->value, meta->applied_term);
	buf_put_u64(&w->value, meta->timeline);
	if (meta->is_time_unconfirmed)
		buf_put_u8(&w->value, 1);
}

/* Write one record for each revision that has a version with an attribution. */
static bool
step_attribution(SnapWriter *w)
{
	const KvVersion *kv;

	if (!next_version(w, &kv))
		return false;
	if (kv != NULL && kv->time_ms != 0 && kv->mod_revision > w->last_revision)
	{
		Attribution attribution = author_get(kv);

		buf_put_u64be(&w->key, (uint64_t) kv->mod_revision);
		(void) attribution_code(&(Codec) {.out = &w->value}, &attribution);
		w->last_revision = kv->mod_revision;
	}
	return true;
}

/*
 * Write the next version with its decrypted value, or set w->lacks_key.
 *
 * etcd's tools take the revision from the last record.  After a restore with
 * --bump-revision, possibly no key has that revision.  An empty record is then
 * added, as etcd's tools do.
 */
static bool
step_version(SnapWriter *w)
{
	int64_t revision = w->content.v->kv_revision;
	const KvVersion *kv;

	if (!next_version(w, &kv))
	{
		if (w->last_revision >= revision)
			return false;
		etcdrecord_put_revision(revision, 0, &w->key);
		w->last_revision = revision;
	}
	else if (kv != NULL)
	{
		KvRecord record = kvrecord_without_value(kv);

		w->plain.len = 0;
		w->lacks_key = !valuecipher_read(kv, &w->plain);
		if (w->lacks_key)
			return true;
		record.value = buf_bytes(&w->plain);
		etcdrecord_put_version(&record, &w->key, &w->value);
		w->last_revision = kv->mod_revision;
	}
	return true;
}

static bool
step_lease(SnapWriter *w)
{
	const CowItem *item = next_item(w, &w->content.v->leases);

	if (item != NULL)
		etcdrecord_put_lease(lease_from_item(item), &w->key, &w->value);
	return item != NULL;
}

/*
 * Write the compacted revision.  Without these records, etcd would serve reads
 * of history that is gone.
 */
static bool
step_compaction(SnapWriter *w)
{
	static const char *const keys[] = {ETCD_FINISHED_COMPACTION,
									   ETCD_SCHEDULED_COMPACTION};
	int64_t revision = w->content.v->compacted_revision;

	if (revision == 0 || w->nsteps == lengthof(keys))
		return false;
	set_key(w, bytes_from_cstr(keys[w->nsteps]));
	etcdrecord_put_revision(revision, 0, &w->value);
	return true;
}

/* revwalk_step(), which starts over in each bucket. */
static bool
next_version(SnapWriter *w, const KvVersion **kv)
{
	const StoreVersion *v = w->content.v;

	if (w->nsteps == 0)
	{
		revwalk_destroy(w->versions);
		w->versions = revwalk_create(
			v, size_max(BATCH_KEYS, v->keys.nitems / MAX_BATCHES));
		w->last_revision = 1;
	}
	return revwalk_step(w->versions, kv);
}

/* The next item of the tree from which the current bucket is made, or NULL. */
static const CowItem *
next_item(SnapWriter *w, const CowTree *tree)
{
	return w->nsteps == 0 ? cowtree_seek(tree, &w->cursor, BYTES_EMPTY) :
							cowtree_next(&w->cursor);
}

static void
set_key(SnapWriter *w, Bytes key)
{
	buf_append(&w->key, key.data, key.len);
}
