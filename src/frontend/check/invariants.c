/*
 * invariants.c
 *    Rules between records that a start does not check.
 *
 * The loader checks each record, and that the leases of keys exist.  It does
 * not notice a lost record, such as after a write that the disk has dropped, or
 * with tables from two backups.  Messages name revisions, never keys or values.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <stdarg.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "raft/engine.h"
#include "state/membership/member.h"
#include "state/mvcc/kvversion.h"
#include "state/mvcc/vlog.h"

/* this program */
#include "check.h"

#define MAX_SHOWN_FLAWS 20
#define SHOWN_NAME_BYTES 64

static uint64_t nflaws;

static void check_users(const StoreVersion *v);
static void check_members(const StoreVersion *v, uint64_t own_id);
static void check_member_is_known(const StoreVersion *v, uint64_t id);
static void check_history(const StoreVersion *v);
static void check_no_gap(int64_t revision, int64_t until);
static bool follows_previous(const KvVersion *kv);
static const char *show_name(Bytes name, char out[SHOWN_NAME_BYTES]);
static void flaw(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

uint64_t
invariants_check(const StoreVersion *v, uint64_t own_id)
{
	check_users(v);
	check_members(v, own_id);
	if (v->follow.phase != FOLLOW_COPYING)
		check_history(v);
	if (nflaws > MAX_SHOWN_FLAWS)
		elog_error("%" PRIu64 " more errors are not shown",
				   nflaws - MAX_SHOWN_FLAWS);
	return nflaws;
}

static void
check_users(const StoreVersion *v)
{
	const UserEntry *root = auth_user(v, BYTES_LITERAL(AUTH_ROOT_USER));
	char user_name[SHOWN_NAME_BYTES];
	char role_name[SHOWN_NAME_BYTES];

	if (store_authenticates(v) && (root == NULL || !root->is_admin))
		flaw(
			"authentication is on, but there is no user root with the role root");
	COWTREE_FOREACH (item, &v->users)
	{
		const UserEntry *user = container_of(item, UserEntry, item);
		RoleNameCursor roles = user_roles(user);
		Bytes role;

		show_name(cowitem_key(item), user_name);
		if (user->cred_rev > v->auth_revision)
			flaw("user \"%s\" is newer than auth revision %" PRIu64, user_name,
				 v->auth_revision);
		while (role_names_next(&roles, &role))
		{
			if (!auth_role_is_known(v, role))
				flaw("user \"%s\" has the role \"%s\", which does not exist",
					 user_name, show_name(role, role_name));
		}
	}
}

/*
 * Raft's configuration follows the table, so the table may have more members.
 */
static void
check_members(const StoreVersion *v, uint64_t own_id)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	uint32_t n = engine_configuration_decode(v->configuration, members,
											 lengthof(members));

	if (member_find_removed(v, own_id) != NULL)
		flaw("this member has been removed from its cluster");
	check_member_is_known(v, own_id);
	for (uint32_t i = 0; i < n; i++)
	{
		if (members[i].id != own_id)
			check_member_is_known(v, members[i].id);
	}
}

static void
check_member_is_known(const StoreVersion *v, uint64_t id)
{
	if (member_find(v, id) == NULL && member_find_removed(v, id) == NULL)
		flaw("member %" PRIx64 " is missing from the members table", id);
}

/*
 * The history after the compacted revision is whole.  Revision 1 has no change.
 */
static void
check_history(const StoreVersion *v)
{
	const int64_t compacted = v->follow.compacted > v->compacted_revision ?
								  v->follow.compacted :
								  v->compacted_revision;
	int64_t whole_after = compacted > 1 ? compacted : 1;
	int64_t revision = whole_after;
	uint32_t next_sub = 0;

	for (uint64_t at = v->log.first; at < v->log.end; at++)
	{
		const KvVersion *kv = vlog_get(&v->log, at);

		if (kv->mod_revision <= whole_after)
			continue;
		check_no_gap(revision, kv->mod_revision - 1);
		if (kv->sub_revision != (kv->mod_revision == revision ? next_sub : 0))
			flaw("part of revision %" PRId64 " is missing", kv->mod_revision);
		if (!follows_previous(kv))
			flaw("revision %" PRId64 ".%" PRIu32
				 " does not follow the previous "
				 "version of its key",
				 kv->mod_revision, kv->sub_revision);
		revision = kv->mod_revision;
		next_sub = kv->sub_revision + 1;
	}
	check_no_gap(revision, v->kv_revision);
}

/* The history has reached `revision`, and should have reached `until`. */
static void
check_no_gap(int64_t revision, int64_t until)
{
	if (revision < until)
		flaw("revisions %" PRId64 " to %" PRId64 " are missing", revision + 1,
			 until);
}

/* A compaction keeps the previous version, unless that is a tombstone. */
static bool
follows_previous(const KvVersion *kv)
{
	const KvVersion *prev = kvversion_prev(kv);

	if (prev == NULL || kvversion_is_tombstone(prev))
		return kv->version == 1;
	return kvversion_is_tombstone(kv) ||
		   (kv->version - 1 == prev->version &&
			kv->create_revision == prev->create_revision);
}

/* The beginning of a name, safe for a terminal. */
static const char *
show_name(Bytes name, char out[SHOWN_NAME_BYTES])
{
	size_t n = size_min(name.len, SHOWN_NAME_BYTES - 1);

	for (size_t i = 0; i < n; i++)
		out[i] = isprint(name.data[i]) ? (char) name.data[i] : '?';
	out[n] = '\0';
	return out;
}

static void
flaw(const char *fmt, ...)
{
	char text[256];
	va_list args;

	if (++nflaws > MAX_SHOWN_FLAWS)
		return;
	va_start(args, fmt);
	vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	elog_error("%s", text);
}
