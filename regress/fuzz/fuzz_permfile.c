/*
 * fuzz_permfile.c
 *    Any bytes as a file of permissions, as the changes of LOGOP_PERMISSIONS, or
 *    as an entry of the kind LOGOP_STATEMENT.
 *
 * A file that has a plan must be accepted by apply, and must change nothing the
 * second time.  Changes that are refused must leave the state as it was.  In
 * all cases root keeps the role root, and the dump of the result describes it.
 *
 * An input that is APPLY PERMISSIONS is planned with its files and its scope.
 * Afterwards each of its files alone must change nothing.
 *
 * An input that begins with a byte below 2 is changes.  With 1, the target
 * computes the checksums of their records, since no fuzzer would guess them.
 */
#include "server.h"

/* this layer and below */
#include "authstore/entry.h"
#include "authstore/readpermlog.h"
#include "console/permplan.h"

/* this directory */
#include "fuzz.h"

#define ROOT BYTES_LITERAL(AUTH_ROOT_USER)
#define NOW_S 1700000000
#define FIRST_STATE \
	BYTES_LITERAL("MANAGE ROLES LIKE '%'; CREATE USER root IN ROLE root;" \
				  "CREATE ROLE a, b; CREATE USER u IN ROLE a, b;" \
				  "GRANT READ ON PREFIX '/a/' TO a")

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static MemContext *mcx;

static bool
apply_changes(Bytes changes)
{
	LogOp op = {.kind = LOGOP_PERMISSIONS, .permissions.changes = changes};
	uint8_t digest[PERMISSIONS_DIGEST_BYTES];

	permbatch_digest(store_draft(), op.permissions.digest);
	if (auth_apply(store_draft(), &op, NULL) == ERR_NONE)
		return true;
	permbatch_digest(store_draft(), digest);
	require(memcmp(digest, op.permissions.digest, sizeof(digest)) == 0);
	return false;
}

/* Apply must agree with EXPLAIN, which runs the statement on the whole model.
 */
static void
apply_statement(const PermStatement *s)
{
	PermModel wanted = permmodel_load(store_draft(), mcx);
	PermModel found;
	PermBatch difference;
	PermPart failed;
	const ErrCode error = permmodel_run(&wanted, s, &failed);

	if (error != ERR_NONE)
		wanted = permmodel_load(store_draft(), mcx);
	require(permmodel_apply(store_draft(), s, NULL, mcx) == error);
	found = permmodel_load(store_draft(), mcx);
	difference = permmodel_changes(&wanted, &found);
	require(permbatch_is_empty(&difference) && wanted.nusers == found.nusers);
}

/* Returns the number of changed roles and users; -1: there is an error. */
static int64_t
apply_files(const Statement *s, int64_t now_s)
{
	const PermModel before = permmodel_load(store_draft(), mcx);
	PermModel after = permmodel_load(store_draft(), mcx);
	const PermFileSet files = {s->files, s->nfiles,
							   permscope_prepare(s->scope, mcx), now_s,
							   &(AuthSink) {.on_change = NULL}};
	Buf encoded = {.mcx = mcx};
	PermBatch changes;
	ConsoleError error;

	if (!permfile_run(&after, &files, &error) ||
		!permscope_check(files.scope, &before, &after, &error))
		return -1;
	require(s->scope == NULL ||
			permmodel_users_are_equal(permmodel_user(&before, ROOT),
									  permmodel_user(&after, ROOT)));
	changes = permmodel_changes(&before, &after);
	permbatch_encode(&changes, &encoded);
	require(apply_changes(buf_bytes(&encoded)));
	return changes.nroles + changes.nusers + changes.ndropped;
}

/* The same for one file without a scope. */
static int64_t
apply_file(Bytes text, int64_t now_s)
{
	return apply_files(
		&(Statement) {.files = &(PermText) {.text = text}, .nfiles = 1}, now_s);
}

/* Append a checksum to each record in the lists of roles and of users. */
static Bytes
with_checksums(Bytes input)
{
	Cursor cur = cursor_make(input);
	Buf out = {.mcx = mcx};
	Bytes name;
	Bytes body;
	uint8_t n;

	for (int list = 0; list < 2 && cursor_get_u8(&cur, &n); list++)
	{
		buf_put_varint(&out, n);
		while (n-- > 0 && cursor_get_bytes(&cur, &name) &&
			   name.len <= AUTH_MAX_NAME_BYTES && cursor_get_bytes(&cur, &body))
		{
			buf_put_bytes(&out, name);
			buf_put_varint(&out, body.len + sizeof(uint32_t));
			buf_append(&out, body.data, body.len);
			authrecord_close(&out, out.len - body.len, name);
		}
	}
	if (cursor_get_raw(&cur, cursor_left(&cur), &body))
		buf_append(&out, body.data, body.len);
	return buf_bytes(&out);
}

/* At the time 0 no role has ended. */
static void
check_state(void)
{
	const UserEntry *root = auth_user(store_draft(), ROOT);
	Report report = {.mcx = mcx, .ncolumns = 1};
	Buf text = {.mcx = mcx};

	require(root != NULL && root->is_admin);
	permplan_dump(store_draft(), &(Statement) {.kind = STATEMENT_DUMP},
				  &report);
	for (uint32_t i = 0; i < report.nvalues; i++)
		buf_printf(&text, "%s\n", report.values[i].text.data);
	require(apply_file(buf_bytes(&text), 0) == 0);
}

static void
empty_store(void)
{
	StoreVersion *draft = store_draft();

	COWTREE_FOREACH (item, &draft->users)
		user_retire((const UserEntry *) item);
	COWTREE_FOREACH (item, &draft->roles)
		role_drop((const RoleEntry *) item);
	cowtree_drop(&draft->users);
	cowtree_drop(&draft->roles);
	readpermlog_clear(draft);
	store_publish();
	store_reclaim();
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const Bytes input = bytes_make(data, size);
	LogOp op;

	if (mcx == NULL)
	{
		mcx = mcx_create(NULL, "fuzz");
		store_use_populate_thread(false);
		require(store_create((size_t) 1 << 30));
		store_attach_writer();
		store_draft()->auth_revision = 1;
		store_draft()->auth_enabled = true;
	}
	require(apply_file(FIRST_STATE, NOW_S) > 0);
	if (size > 0 && data[0] < 2)
	{
		const Bytes rest = bytes_make(data + 1, size - 1);

		if (apply_changes(data[0] == 1 ? with_checksums(rest) : rest))
			check_state();
	}
	else if (logop_decode(input, &op, mcx) && op.kind == LOGOP_STATEMENT)
	{
		apply_statement(&op.statement);
		check_state();
	}
	else
	{
		const Statement plain = {.files = &(PermText) {.text = input},
								 .nfiles = 1};
		ConsoleError error;
		const Statement *s = sql_parse(input, NULL, 0, mcx, &error);

		if (s == NULL || s->kind != STATEMENT_APPLY)
			s = &plain;
		if (apply_files(s, NOW_S) > 0)
		{
			for (uint32_t i = 0; i < s->nfiles; i++)
			{
				const Statement alone = {
					.files = &s->files[i], .nfiles = 1, .scope = s->scope};

				require(apply_files(&alone, NOW_S) == 0);
			}
			check_state();
		}
	}
	empty_store();
	mcx_reset(mcx);
	return 0;
}
