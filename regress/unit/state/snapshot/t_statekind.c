/*
 * t_statekind.c
 *    statelist.h is complete, and each of its kinds survives a restart,
 *    InstallSnapshot and a restore, and is covered by the digest.
 *
 * A workload runs through the real apply.  After each entry the store is
 * destroyed and rebuilt in each of the three ways, and its records and fields
 * are compared with those that apply left.  The tables are rows in memory.
 */
#include "server.h"

/* this layer and below */
#include "backup/snapfile.h"
#include "raftworker/corrupt/digest.h"
#include "state/alarm/alarm.h"
#include "state/apply/apply.h"
#include "state/membership/member.h"
#include "state/snapshot/snaplist.h"
#include "state/snapshot/walk.h"

/* what the tests share */
#include "unit_usage.h"

#define MAX_ROWS 256

/*
 * The only kinds that a restore may lose.  They are not taken from statelist.h,
 * so that a BACKUP_NEVER copied from a neighboring line fails the test.
 */
#define LOST_IN_RESTORE \
	(STATE_BIT(STATE_MEMBERS) | STATE_BIT(STATE_REMOVED_MEMBERS) | \
	 STATE_BIT(STATE_ALARMS) | STATE_BIT(STATE_TOKENS) | \
	 STATE_BIT(STATE_TOKEN_CUTOFF) | STATE_BIT(STATE_ISSUER))

/* a field of StoreVersion */
typedef struct Field
{
	const char *name;
	size_t offset;
	size_t size;
	bool is_tree;
} Field;

#define MEMBER(x) (((StoreVersion *) NULL)->x)
#define FIELD(x) \
	{#x, offsetof(StoreVersion, x), sizeof(MEMBER(x)), \
	 _Generic(MEMBER(x), CowTree: true, default: false)},

typedef struct Row
{
	TableId table;
	Bytes key;
	Bytes value;
} Row;

struct Tables
{
	Row rows[MAX_ROWS];
	size_t n;
};

/* what remains of a state when its store is gone */
typedef struct Image
{
	StoreVersion v; /* its pointers are invalid */
	Buf records[STATE_KINDS];
	Digest digest;
} Image;

/* clang-format off */
static const struct
{
	const char *name;
	DigestTable digest;
	const Field *fields; /* up to one without a name */
} kinds[] = {
#define STATE_KIND(symbol, digest, loss, backup, name, tag, table, records, \
				   save, load, fields) \
	{#symbol, DIGEST_##digest, (const Field[]) {fields {0}}},
#include "state/statelist.h"
#undef STATE_KIND
};

/* the fields that belong to no kind */
static const Field other_fields[] = {
	/* the position, in PersistMeta and in the head of a snapshot */
	FIELD(kv_revision) FIELD(compacted_revision)
	FIELD(applied_index) FIELD(applied_term)
	FIELD(configuration) FIELD(configuration_index)

	/* not replicated: they differ between members, and begin anew at a start */
	FIELD(number) FIELD(previous_compacted) FIELD(log) FIELD(value_epoch)
	FIELD(ntokens_withdrawn) FIELD(read_perm_log) FIELD(nread_perm_changes)
	FIELD(last_revocation) FIELD(last_evicted) FIELD(last_unmarked)
	FIELD(members_stamp) FIELD(longest_key)
	{0}
};
/* clang-format on */

static Tables disk; /* what apply has written */
static Image last;	/* the state after the last entry */
/* Has the workload changed the field at this offset? */
static bool is_exercised[sizeof(StoreVersion)];

static void run(LogOp op);

/* ---- the workload, which must change every field in statelist.h ---- */

/* Follow an empty etcd until the cluster is promoted. */
static void
run_follow(void)
{
	for (FollowPhase phase = FOLLOW_COPYING; phase <= FOLLOW_PROMOTED; phase++)
		run((LogOp) {.kind = LOGOP_FOLLOW,
					 .follow.revision = 1,
					 .follow.next = {.phase = phase,
									 .source_id = 5,
									 .compacted = 1,
									 .next_sub = 1,
									 .session = 1,
									 .sequence = phase - FOLLOW_COPYING}});
}

/* Create each kind of state, and then remove most of it. */
static void
run_workload(void)
{
	Identity root = {.kind = IDENTITY_TOKEN,
					 .user = B("root"),
					 .credential = {.is_known = true, .fingerprint = {1}}};
	const CertificateOp certificate = {{2}, B("07"), B("CN=ca"), T0};
	Buf reports = {.mcx = mcx};

	run_follow();
	run((LogOp) {.kind = LOGOP_USER_ADD, .user = {B("root"), B("$hash")}});
	root.cred_rev = auth_user(store_draft(), root.user)->cred_rev;
	run((LogOp) {.kind = LOGOP_USER_GRANT_ROLE,
				 .grant = {B("root"), B("root")}});
	run((LogOp) {.kind = LOGOP_ROLE_ADD, .role.name = B("r")});
	run((LogOp) {.kind = LOGOP_AUTH_PERMISSIVE});
	run((LogOp) {.kind = LOGOP_AUTH_ENABLE});
	run((LogOp) {.kind = LOGOP_CERTIFICATE_REVOKE, .certificate = certificate});
	run((LogOp) {.kind = LOGOP_PREFIX_LIMIT, .limit = {B("k"), 1000}});
	run((LogOp) {
		.kind = LOGOP_LEASE_GRANT, .identity = root, .lease = {7, 60, 9}});
	run((LogOp) {.kind = LOGOP_PUT,
				 .identity = root,
				 .put = {.key = B("k"), .value = B("v"), .lease = 7}});
	put_use(&reports, USAGE_OF_USER, root.user, BYTES_EMPTY,
			(UsageItem) {.kind = USAGE_READ,
						 .keys = keyrange_make(B("k"), BYTES_EMPTY),
						 .first_s = T0,
						 .last_s = T0});
	run((LogOp) {.kind = LOGOP_USAGE, .usage.reports = buf_bytes(&reports)});
	run((LogOp) {.kind = LOGOP_ISSUER, .issuer = {11, 100}});
	run((LogOp) {.kind = LOGOP_LOGIN,
				 .authenticate = {.user = root.user,
								  .cred_rev = root.cred_rev,
								  .is_stored = true,
								  .max_logins = 9,
								  .max_per_user = 9}});
	run((LogOp) {.kind = LOGOP_LOGOUT, .identity = root});
	run((LogOp) {.kind = LOGOP_MEMBER_ADD,
				 .change = {.id = 2,
							.is_learner = true,
							.max_learners = 1,
							.peer_urls = B("http://b:2380")}});
	run((LogOp) {.kind = LOGOP_ALARM, .alarm = {true, 1, ALARM_NO_SPACE}});
	/* an administrator's alarm replaces the automatic one, under another key */
	root.credential.is_known = false;
	run((LogOp) {.kind = LOGOP_ALARM,
				 .identity = root,
				 .alarm = {true, 1, ALARM_NO_SPACE}});
	run((LogOp) {.kind = LOGOP_USER_ALTER,
				 .user = {B("external"), .action = USER_SET_ATTRIBUTE,
						  .attribute = {AUTHATTR_NO_LOGIN, true}}});

	run((LogOp) {.kind = LOGOP_ALARM,
				 .identity = root,
				 .alarm = {false, 1, ALARM_NO_SPACE}});
	run((LogOp) {.kind = LOGOP_MEMBER_REMOVE, .change.id = 2});
	run((LogOp) {.kind = LOGOP_LEASE_REVOKE, .lease.id = 7});
	run((LogOp) {.kind = LOGOP_PREFIX_LIMIT, .limit = {B("k"), -1}});
	run((LogOp) {.kind = LOGOP_CERTIFICATE_REINSTATE,
				 .certificate = certificate});
	run((LogOp) {.kind = LOGOP_ROLE_DELETE, .role.name = B("r")});
	run((LogOp) {.kind = LOGOP_AUTH_DISABLE});
	run((LogOp) {.kind = LOGOP_USER_DELETE, .user.name = B("root")});
}

/* ---- the tables, in place of storage/tables/tables.c ---- */

/* ApplyPersist.remove */
static void
remove_row(void *arg, int table, Bytes key)
{
	Tables *tables = arg;

	for (size_t i = 0; i < tables->n; i++)
	{
		if ((int) tables->rows[i].table == table &&
			bytes_equal(tables->rows[i].key, key))
			tables->rows[i] = tables->rows[--tables->n];
	}
}

/* ApplyPersist.put */
static void
put_row(void *arg, int table, Bytes key, Bytes value)
{
	Tables *tables = arg;

	remove_row(tables, table, key);
	assert_true(tables->n < MAX_ROWS);
	tables->rows[tables->n++] =
		(Row) {table, mcx_bytes_dup(mcx, key), mcx_bytes_dup(mcx, value)};
}

/* For qsort(). */
static int
compare_rows(const void *a, const void *b)
{
	return bytes_compare(((const Row *) a)->key, ((const Row *) b)->key);
}

/* Pass the rows of a table to fn, in the order of their keys. */
int
tables_scan(Tables *tables, TableId table, TableRecordFn fn, void *arg)
{
	qsort(tables->rows, tables->n, sizeof(Row), compare_rows);
	for (size_t i = 0; i < tables->n; i++)
	{
		if (tables->rows[i].table == table)
			fn(arg, tables->rows[i].key, tables->rows[i].value);
	}
	return 0;
}

/* Add or replace a row. */
int
tables_fill(Tables *tables, TableId table, Bytes key, Bytes value)
{
	put_row(tables, table, key, value);
	return 0;
}

/* These tables never fail. */
const char *
tables_error(const Tables *tables)
{
	abort();
}

/* Likewise. */
const char *
tables_hint(const Tables *tables)
{
	abort();
}

/* A SnapRecordFn that writes to Tables. */
static int
fill_record(void *tables, const SnapRecord *record)
{
	return tables_fill(tables, state_kinds[record->kind].table, record->key,
					   record->value);
}

/* ---- comparing states ---- */

/* A SnapRecordFn that adds to an Image. */
static int
keep_record(void *image, const SnapRecord *record)
{
	Buf *out = &((Image *) image)->records[record->kind];

	out->mcx = mcx;
	snapwire_put_record(record, out);
	return 0;
}

/* For digest_compute(). */
static bool
always(void)
{
	return true;
}

/* Copy the state of the store. */
static Image
take_image(void)
{
	Image image = {.v = *store_draft()};

	(void) snapshot_scan(&image.v, STATE_ALL, keep_record, &image);
	assert_true(digest_compute(&image.v, always, &image.digest));
	return image;
}

/* Do two states have the same records of this kind? */
static bool
same_records(const Image *a, const Image *b, StateKind kind)
{
	return bytes_equal(buf_bytes(&a->records[kind]),
					   buf_bytes(&b->records[kind]));
}

/* Do they agree in this field?  Of a tree, only the size is compared. */
static bool
same_field(const Image *a, const Image *b, const Field *field)
{
	const void *x = (const char *) &a->v + field->offset;
	const void *y = (const char *) &b->v + field->offset;

	if (field->is_tree)
		return ((const CowTree *) x)->nitems == ((const CowTree *) y)->nitems;
	return memcmp(x, y, field->size) == 0;
}

/* Load a new store, which must be like the last one without the lost kinds. */
static void
check_reload(Tables *tables, StateSet lost, const char *event)
{
	const PersistMeta meta = {.kv_revision = last.v.kv_revision,
							  .compacted_revision = last.v.compacted_revision,
							  .applied_index = last.v.applied_index};
	Image empty;
	Image loaded;

	unit_store_close();
	unit_store_open();
	empty = take_image();
	apply_load_tables(tables, &meta);
	loaded = take_image();
	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
	{
		const Image *wanted = lost & STATE_BIT(kind) ? &empty : &last;

		if (!same_records(&loaded, wanted, kind))
			fail_msg("%s differs after %s", kinds[kind].name, event);
		for (const Field *f = kinds[kind].fields; f->name != NULL; f++)
		{
			if (!same_field(&loaded, wanted, f))
				fail_msg("the field %s differs after %s", f->name, event);
		}
	}
	if (lost == 0)
		assert_memory_equal(&loaded.digest, &last.digest, sizeof(Digest));
}

/* Exactly the hashes of the kinds that an entry has changed must differ. */
static void
check_change(const Image *before, const Image *after, LogOpKind op)
{
	bool has_changed[DIGEST_TABLES] = {[DIGEST_KEYS] =
										   before->v.compacted_revision !=
										   after->v.compacted_revision};

	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
	{
		for (const Field *f = kinds[kind].fields; f->name != NULL; f++)
			is_exercised[f->offset] |= !same_field(before, after, f);
		if (same_records(before, after, kind))
			continue;
		has_changed[kinds[kind].digest] = true;
		if (logop_has(op, OP_NOT_IN_BACKUP) &&
			state_kinds[kind].backup != BACKUP_NEVER)
			fail_msg("a recovery would skip a change of %s", kinds[kind].name);
	}
	for (DigestTable t = 0; t < DIGEST_TABLES; t++)
		assert_int_equal(before->digest.hashes[t] != after->digest.hashes[t],
						 has_changed[t]);
}

/* The digest must notice the loss of any one kind, while all others remain. */
static void
check_digest(void)
{
	for (StateKind kind = STATE_FORMAT + 1; kind < STATE_KINDS; kind++)
	{
		const DigestTable t = kinds[kind].digest;
		Image without = {.v = *store_draft()};

		for (const Field *f = kinds[kind].fields; f->name != NULL; f++)
			memset((char *) &without.v + f->offset, 0, f->size);
		(void) snapshot_scan(&without.v, STATE_BIT(kind), keep_record,
							 &without);
		assert_true(digest_compute(&without.v, always, &without.digest));
		if (!same_records(&without, &last, kind) &&
			without.digest.hashes[t] == last.digest.hashes[t])
			fail_msg("the digest ignores %s", kinds[kind].name);
	}
}

/* A table that is written anew must get the rows that apply has written. */
static void
check_rows(void)
{
	qsort(disk.rows, disk.n, sizeof(Row), compare_rows);
	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
	{
		Buf key = {.mcx = mcx};
		Buf record = {.mcx = mcx};

		for (const Row *row = disk.rows; row < disk.rows + disk.n; row++)
		{
			if (row->table != table)
				continue;
			assert_true(
				statekind_next_row(store_draft(), table, &key, &record));
			assert_true(bytes_equal(buf_bytes(&key), row->key));
			assert_true(bytes_equal(buf_bytes(&record), row->value));
		}
		assert_false(statekind_next_row(store_draft(), table, &key, &record));
	}
}

/* ---- the ways of a state ---- */

/*
 * The check of a received record must need no store, and agree with the loader.
 * Returns true if the record is valid.
 */
static bool
check_like_loader(const SnapRecord *record)
{
	StoreVersion v = {.kv_revision = last.v.kv_revision,
					  .applied_index = last.v.applied_index};
	const size_t used = store_bytes_used();
	const bool is_valid =
		statekind_check(record, v.kv_revision, v.applied_index) == NULL;

	assert_int_equal(store_bytes_used(), used);
	assert_int_equal(statekind_load(&v, record) == NULL, is_valid);
	return is_valid;
}

/* Try a record with its value cut at each byte, and with its key cut short. */
static void
check_truncated(SnapRecord record)
{
	const uint8_t tag = state_kinds[record.kind].tag;

	for (SnapRecord cut = record; cut.value.len-- > 0;)
		assert_false(check_like_loader(&cut) && cut.value.len == 0);
	while (record.key.len-- > 0 &&
		   (record.kind = statekind_by_tag(tag, record.key)) != STATE_KINDS)
		(void) check_like_loader(&record);
}

/* Try a record with one byte of key or value replaced, and a valid checksum. */
static void
check_forged(const SnapRecord *record, size_t position, uint8_t byte)
{
	Buf key = {0};
	Buf value = {0};
	StateKind kind;

	buf_append(&key, record->key.data, record->key.len);
	buf_append(&value, record->value.data, record->value.len);
	if (position < key.len)
		key.data[position] = byte;
	else
		value.data[position - key.len] = byte;
	if (authrecord_open(record->key, record->value, &(Cursor) {0}))
	{
		value.len -= sizeof(uint32_t);
		authrecord_close(&value, 0, buf_bytes(&key));
	}
	kind = statekind_by_tag(state_kinds[record->kind].tag, buf_bytes(&key));
	if (kind != STATE_KINDS)
		(void) check_like_loader(
			&(SnapRecord) {kind, buf_bytes(&key), buf_bytes(&value)});
	buf_free(&key);
	buf_free(&value);
}

/* Fill tables as the receiver of InstallSnapshot does. */
static void
install_snapshot(Tables *tables)
{
	SnapList *list = snaplist_create(store_draft());
	Buf wire = {.mcx = mcx};
	SnapRecord record;

	for (uint64_t i = 0; i < snaplist_head(list)->nrecords; i++)
		snaplist_put_record(list, i, &wire);
	snaplist_destroy(list);
	for (Cursor cur = cursor_make(buf_bytes(&wire)); cursor_left(&cur) > 0;)
	{
		assert_true(snapwire_get_record(&cur, &record));
		assert_true(check_like_loader(&record));
		check_truncated(record);
		for (size_t i = 0; i < record.key.len + record.value.len; i++)
		{
			check_forged(&record, i, 0);
			check_forged(&record, i, INT8_MAX);
		}
		(void) fill_record(tables, &record);
	}
}

/* Fill tables as a restore from a snapshot file does. */
static void
restore_backup(Tables *tables)
{
	Buf contents = {.mcx = mcx};
	SnapFile *file;

	snapfile_write(store_draft(), &(SnapMeta) {0}, &contents);
	file = snapfile_open_bytes("backup", buf_bytes(&contents));
	snapfile_fill(file, tables);
	snapfile_close(file);
}

/* Apply an entry, by default as the server itself, and check its state. */
static void
run(LogOp op)
{
	ApplyState *apply =
		apply_create(&(ApplyPersist) {put_row, remove_row, &disk}, 0);
	const Image before = take_image();
	Buf entry = {.mcx = mcx};
	ApplyResult result;
	Tables installed = {0};
	Tables restored = {0};

	if (op.identity.user.len == 0)
		op.identity.kind = IDENTITY_INTERNAL;
	op.time_ms = T0 * 1000;
	logop_encode(&op, &entry);
	apply_batch_begin(apply);
	apply_entry(apply, before.v.applied_index + 1, 1, buf_bytes(&entry), false,
				&result);
	apply_batch_end(apply);
	apply_destroy(apply);
	if (result.error != ERR_NONE)
		fail_msg("operation %d: %s", op.kind, err_info(result.error)->text);

	last = take_image();
	check_change(&before, &last, op.kind);
	check_digest();
	check_rows();
	restore_backup(&restored);
	install_snapshot(&installed);
	check_reload(&restored, LOST_IN_RESTORE, "a restore");
	check_reload(&installed, 0, "InstallSnapshot");
	check_reload(&disk, 0, "a restart");
	/* the loader skips unknown rows of "meta" */
	assert_int_equal(disk.n, installed.n);
}

/* ---- tests ---- */

static void
test_each_kind_survives(void **state)
{
	mcx = mcx_create(NULL, "test");
	unit_store_open();
	member_put(store_draft(),
			   &(MemberInfo) {
				   .id = 1, .name = B("a"), .client_urls = B("http://a:2379")});
	(void) snapshot_scan(store_draft(), STATE_ALL, fill_record, &disk);
	run_workload();
	unit_store_close();
	mcx_destroy(mcx);

	/* cluster/finalize_upgrade.t changes the format */
	for (StateKind kind = STATE_FORMAT + 1; kind < STATE_KINDS; kind++)
	{
		assert_non_null(kinds[kind].fields[0].name);
		for (const Field *f = kinds[kind].fields; f->name != NULL; f++)
		{
			if (!is_exercised[f->offset])
				fail_msg("run_workload() never changes the field %s", f->name);
		}
	}
}

/* Unlike a check of sizeof, this finds a field that fills former padding. */
static void
test_each_field_is_listed(void **state)
{
#if __has_builtin(__builtin_clear_padding)
	StoreVersion v;
	uint8_t *unlisted = memset(&v, 1, sizeof(v));

	__builtin_clear_padding(&v);
	for (StateKind kind = 0; kind <= STATE_KINDS; kind++)
	{
		for (const Field *f = kind < STATE_KINDS ? kinds[kind].fields :
												   other_fields;
			 f->name != NULL; f++)
		{
			if (!unlisted[f->offset])
				fail_msg("the field %s is listed twice", f->name);
			memset(unlisted + f->offset, 0, f->size);
		}
	}
	for (size_t i = 0; i < sizeof(v); i++)
	{
		if (unlisted[i])
			fail_msg(
				"the field at offset %zu of StoreVersion is neither in statelist.h nor in other_fields[]",
				i);
	}
#else
	skip();
#endif
}

/* The lines are sorted, and none takes the records of another module. */
static void
test_kinds_are_distinct(void **state)
{
	for (const StateKindInfo *b = state_kinds; b < state_kinds + STATE_KINDS;
		 b++)
	{
		assert_true(b->tag != 0 && b->tag != 8 && b->tag != 12 && b->tag != 13);
		for (const StateKindInfo *a = state_kinds; a < b; a++)
		{
			const size_t n = size_min(strlen(a->key), strlen(b->key));

			if (a->backup != BACKUP_SEPARATE && b->backup != BACKUP_SEPARATE)
				assert_true(a->tag < b->tag ||
							(a->tag == b->tag && strcmp(a->key, b->key) <= 0));
			if (a->load != b->load &&
				(a->tag == b->tag || a->table == b->table))
				assert_true(strncmp(a->key, b->key, n) != 0);
		}
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_field_is_listed),
		cmocka_unit_test(test_kinds_are_distinct),
		cmocka_unit_test(test_each_kind_survives),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
