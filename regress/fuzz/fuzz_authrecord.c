/*
 * fuzz_authrecord.c
 *    Any bytes as record of a user or a role.
 *
 * The first byte chooses: bit 0, a role instead of a user; bit 1, the checksum
 * is put behind the rest, since no fuzzer would guess it.  What is taken must
 * be encoded to the same bytes, leave the trees valid, and go away again.
 * Each input is also converted as a record of release 2.0, and the result must
 * be a valid record.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "backup/snapconvert.h"
#include "state/mvcc/prefixlimit.h"

/* this directory */
#include "fuzz.h"

#define NAME BYTES_LITERAL("fuzz")

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
start_once(void)
{
	static bool is_started;

	if (is_started)
		return;
	is_started = true;
	elog_set_level(LOG_LEVEL_ERROR);
	store_use_populate_thread(false);
	require(store_create((size_t) 1 << 30));
	store_attach_writer();
	store_draft()->auth_revision = 1;
}

static void
on_user(void *arg, Bytes name, const UserEntry *user)
{
}

static void
on_role(void *arg, Bytes name, const RoleEntry *role)
{
}

static void
on_auth(void *arg, const StoreVersion *draft)
{
}

static void
on_tokens_invalid(void *arg, Bytes user)
{
}

static const AuthSink sink = {
	.on_user = on_user,
	.on_role = on_role,
	.on_auth = on_auth,
	.on_tokens_invalid = on_tokens_invalid,
};

static void delete(LogOpKind kind)
{
	LogOp op = {.kind = kind};

	if (kind == LOGOP_ROLE_DELETE)
		op.role.name = NAME;
	else if (auth_stored_user(store_draft(), NAME) != NULL)
		op.user.name = NAME;
	else /* only LOGIN removes a placeholder */
		op = (LogOp) {LOGOP_USER_ALTER,
					  .user = {NAME, .action = USER_SET_ATTRIBUTE,
							   .attribute = {AUTHATTR_NO_LOGIN, false}}};
	require(auth_apply(store_draft(), &op, &sink) == ERR_NONE);
	store_publish();
	store_reclaim();
}

static void
try_user(Bytes record)
{
	const UserEntry *user;
	Buf out;

	if (!user_load(store_draft(), NAME, record))
		return;
	user = auth_user(store_draft(), NAME);
	require(user != NULL);
	buf_init(&out, NULL);
	user_encode(user, &out);
	require(bytes_equal(buf_bytes(&out), record));
	buf_free(&out);
	delete (LOGOP_USER_DELETE);
}

static void
try_role(Bytes record)
{
	const RoleEntry *role;
	Buf out;

	if (!role_load(store_draft(), NAME, record))
		return;
	role = auth_role(store_draft(), NAME);
	require(role != NULL);
	require(cowtree_check(&role->perms) == NULL);
	require(intervaltree_check(&role->read) == NULL);
	require(intervaltree_check(&role->write) == NULL);
	buf_init(&out, NULL);
	role_encode(role, &out);
	require(bytes_equal(buf_bytes(&out), record));
	buf_free(&out);
	delete (LOGOP_ROLE_DELETE);
}

/* Load a record of format 7, and remove whatever that has added. */
static void
try_conversion(StateKind kind, Bytes record)
{
	StoreVersion *draft = store_draft();
	const CowItem *limit;
	CowCursor cursor;
	Buf out = {0};

	draft->format = 7;
	(void) snapconvert_load_record(draft, NULL, state_kinds[kind].tag, NAME,
								   record);
	while ((limit = cowtree_seek(&draft->prefix_limits, &cursor,
								 BYTES_EMPTY)) != NULL)
		require(prefixlimit_set(draft, cowitem_key(limit), -1) == ERR_NONE);
	if (auth_user(draft, NAME) != NULL)
	{
		user_encode(auth_user(draft, NAME), &out);
		require(user_load(NULL, NAME, buf_bytes(&out)));
		delete (LOGOP_USER_DELETE);
	}
	else if (auth_role(draft, NAME) != NULL)
	{
		role_encode(auth_role(draft, NAME), &out);
		require(role_load(NULL, NAME, buf_bytes(&out)));
		delete (LOGOP_ROLE_DELETE);
	}
	buf_free(&out);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Buf record;

	if (size == 0)
		return 0;
	start_once();
	buf_init(&record, NULL);
	/* even an empty record needs an address */
	(void) buf_reserve(&record, size);
	buf_append(&record, data + 1, size - 1);
	if (data[0] & 2)
		authrecord_close(&record, 0, NAME);
	if (data[0] & 1)
		try_role(buf_bytes(&record));
	else
		try_user(buf_bytes(&record));
	try_conversion(data[0] & 1 ? STATE_ROLES : STATE_USERS, buf_bytes(&record));
	buf_free(&record);
	return 0;
}
