/*
 * accounts.c
 *    Copies etcd's users and roles, and notices when they change.
 *
 * Only a snapshot contains the password hashes.  If etcd does not authenticate,
 * anybody could have created its users, so they are not copied.
 */
#include "server.h"

/* libraries */
#include <openssl/sha.h>

/* lib and utils */
#include "lib/codec.h"
#include "lib/pbfields.h"
#include "lib/pbwire.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/password.h"
#include "authstore/permbatch.h"

/* this program */
#include "follow.h"

#define PATH_AUTH "/etcdserverpb.Auth/"
#define FIELD_HEADER 1
/* of the responses to UserList and RoleList */
#define FIELD_NAMES 2

static void encode_permissions(const StoreVersion *etcd, Buf *out);
static void encode_passwords(const StoreVersion *etcd, Buf *out);
static bool append_each(Side *from, const char *list_path, const char *get_path,
						Buf *out);
static void append_body(Bytes response, Buf *out);

/*
 * End the program if the new cluster would expose etcd's keys, or if etcd's
 * users would lock this program out of it.
 */
void
accounts_check(Follower *f, const StoreVersion *etcd)
{
	const Clavigerpb__FollowResponse *status =
		target_status(&f->to, &(FollowState) {0});
	const UserEntry *user = auth_user(etcd, as_bytes(status->user));
	const char *login = f->to.options.user;
	uint8_t phc[AUTH_MAX_PHC_BYTES];

	f->etcd_authenticates = etcd->auth_enabled;
	if (!etcd->auth_enabled)
		return;
	if (!status->auth_enabled)
		elog_fatal_hint(
			NULL, "Enable it there, or use \"clav_ctl init --auth\".",
			"etcd requires authentication, but the new cluster does not");
	if (user == NULL || !user->is_admin ||
		(login != NULL &&
		 password_check(bytes_from_cstr(strchr(login, ':') + 1),
						user_phc(user, phc)) != PASSWORD_MATCHES))
		elog_fatal_hint(
			NULL,
			"Use root's certificate without --to-login, or set the same password for root in both clusters.",
			"the login to the new cluster would not work with etcd's users");
}

/* Send the users and roles of a snapshot, unless they have been sent. */
void
accounts_copy(Follower *f, const StoreVersion *etcd)
{
	Buf *sent = &f->sent_accounts;
	size_t split;

	if (accounts_are_copied(f, etcd))
		return;
	sent->len = 0;
	f->sent_auth_revision = etcd->auth_revision;
	if (!etcd->auth_enabled)
		return;
	encode_permissions(etcd, sent);
	split = sent->len;
	encode_passwords(etcd, sent);
	target_send_accounts(
		f, bytes_make(sent->data, split),
		(FollowList) {(uint32_t) etcd->users.nitems,
					  {sent->data + split, sent->len - split}});
	elog_info("copied %" PRIu64 " users and %" PRIu64 " roles",
			  etcd->users.nitems, etcd->roles.nitems);
}

/*
 * Does the snapshot have the users and roles that were sent last?  Each member
 * of etcd 3.4 hashes a password with its own salt, so the hashes may differ as
 * long as the auth revision is the same.
 */
bool
accounts_are_copied(Follower *f, const StoreVersion *etcd)
{
	Buf encoded = {0};
	bool is_equal;

	if (!etcd->auth_enabled)
		return f->sent_accounts.len == 0;
	encode_permissions(etcd, &encoded);
	if (etcd->auth_revision != f->sent_auth_revision)
		encode_passwords(etcd, &encoded);
	is_equal =
		bytes_begin_with(buf_bytes(&f->sent_accounts), buf_bytes(&encoded));
	buf_free(&encoded);
	/* a grant that changes nothing raises the revision too */
	if (is_equal)
		f->sent_auth_revision = etcd->auth_revision;
	return is_equal;
}

/*
 * Read etcd's auth revision.  etcd 3.4 does not report it.  There the stamp
 * covers the roles and permissions if may_list, which costs a call for each
 * user and role, and otherwise nothing.  Returns false if a call fails.
 */
bool
accounts_read_stamp(Side *from, bool may_list, AuthStamp *stamp)
{
	Buf text = {0};
	Bytes response;
	bool is_read = true;

	stamp->covers_passwords =
		side_exchange(from, PATH_AUTH "AuthStatus", BYTES_EMPTY, &response);
	if (stamp->covers_passwords)
		append_body(response, &text);
	else if (remote_code(from->remote) != REMOTE_UNIMPLEMENTED)
		is_read = false;
	else if (may_list)
		is_read =
			append_each(from, PATH_AUTH "UserList", PATH_AUTH "UserGet",
						&text) &&
			append_each(from, PATH_AUTH "RoleList", PATH_AUTH "RoleGet", &text);
	if (SHA256(text.data, text.len, stamp->digest) == NULL)
		elog_fatal("could not compute a SHA-256");
	buf_free(&text);
	return is_read;
}

/* Append all roles, and all users with their roles. */
static void
encode_permissions(const StoreVersion *etcd, Buf *out)
{
	MemContext *mcx = mcx_create(NULL, "users and roles");
	PermBatch all = {
		.roles = mcx_alloc(mcx, etcd->roles.nitems * sizeof(RoleDef) + 1),
		.users = mcx_alloc(mcx, etcd->users.nitems * sizeof(UserDef) + 1),
	};

	COWTREE_FOREACH (item, &etcd->roles)
		all.roles[all.nroles++] =
			role_def(container_of(item, RoleEntry, item), mcx);
	COWTREE_FOREACH (item, &etcd->users)
		all.users[all.nusers++] =
			user_def(container_of(item, UserEntry, item), mcx);
	permbatch_encode(&all, out);
	mcx_destroy(mcx);
}

/* Append a FollowPassword for each user. */
static void
encode_passwords(const StoreVersion *etcd, Buf *out)
{
	COWTREE_FOREACH (item, &etcd->users)
	{
		const UserEntry *user = container_of(item, UserEntry, item);
		uint8_t phc[AUTH_MAX_PHC_BYTES];
		FollowPassword password = {user_phc(user, phc),
								   user->attrs.no_password};

		(void) followop_code_password(&(Codec) {.out = out}, &password);
	}
}

/* List the names of users or roles, and append each with its definition. */
static bool
append_each(Side *from, const char *list_path, const char *get_path, Buf *out)
{
	MemContext *mcx = mcx_create(NULL, "names");
	Bytes response = BYTES_EMPTY;
	bool is_read = side_exchange(from, list_path, BYTES_EMPTY, &response);
	Cursor names =
		cursor_make(is_read ? mcx_bytes_dup(mcx, response) : BYTES_EMPTY);
	Bytes name;

	while (is_read && pbfields_next_of(&names, FIELD_NAMES, &name))
	{
		Buf request = {.mcx = mcx};

		pbwire_put_bytes(&request, 1, name);
		buf_put_bytes(out, name);
		if (side_exchange(from, get_path, buf_bytes(&request), &response))
			append_body(response, out);
		else /* it may have been deleted since the list was read */
			is_read = remote_code(from->remote) == REMOTE_FAILED_PRECONDITION;
	}
	mcx_destroy(mcx);
	return is_read;
}

/* Append the fields of a response, apart from its header. */
static void
append_body(Bytes response, Buf *out)
{
	Cursor cur = cursor_make(response);
	PbField field;

	while (pbfields_next(&cur, &field))
	{
		if (field.number == FIELD_HEADER)
			continue;
		buf_put_varint(out, field.number);
		buf_put_varint(out, field.integer);
		buf_put_bytes(out, field.bytes);
	}
	buf_put_u8(out, 0);
}
