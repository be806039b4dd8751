/*
 * usage.h
 *    The record of use: what each user has done, as replicated state.
 *
 *  backend                  authenticator                      apply
 *  request/usagereport.c -> authn/authenticator/usagebatch.c -> usage_apply()
 *    what is new to it        what is new to the record
 *
 * The record advises administrators, and decides no request.  It is empty while
 * authentication is off.  doc/internals/design/usage-record.md has the reasons.
 */
#ifndef AUTHSTORE_USAGE_H
#define AUTHSTORE_USAGE_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/usageset.h"
#include "common/dataformat.h"
#include "common/label.h"

/* Part of the state machine.  Above either, entries are evicted. */
#define USAGE_MAX_ENTRIES 8192
#define USAGE_MAX_BYTES (16 * 1024 * 1024)

/* A use reaches the record within about this time, if there is a leader. */
#define USAGE_BATCH_MS 100
/* The real last use may be so much later than the recorded one. */
#define USAGE_LAG_S (60 * 60)

/* A subject is one of these bytes, and a name of 1 to AUTH_MAX_NAME_BYTES. */
#define USAGE_OF_USER 'u'
#define USAGE_OF_ADDRESS \
	'a' /* of clients without a user, in permissive mode \
		 */
#define USAGE_SUBJECT_BYTES (1 + AUTH_MAX_NAME_BYTES)

/* What modules have said about a user, besides roles.  Zero in format 8. */
typedef struct UsageProfile
{
	bool is_module_user; /* the last identity had IDENTITY_MODULE */
	int64_t seen_s;		 /* a module last accepted the user then; 0: unknown */
	Label label;		 /* reported then; empty if seen_s is 0 */
} UsageProfile;

/* an item of StoreVersion.usage.entries */
typedef struct UsageEntry
{
	CowItem item; /* the subject */
	uint32_t size;
	int64_t since_s; /* since 1970: the entry has all use from then on */
	int64_t last_s;	 /* the latest time of its items; 0: it has none */
	Bytes roles;	 /* that a module gave last, as in an Identity */
	Bytes items;	 /* for usageitem_next() */
	UsageProfile profile;
} UsageEntry;

/* ---- reading; results are valid while the version is pinned ---- */

/* kind: USAGE_OF_x.  The result points into out. */
extern Bytes usage_subject(char kind, Bytes name,
						   uint8_t out[USAGE_SUBJECT_BYTES]);

/* NULL: nothing is recorded of this user. */
extern const UsageEntry *usage_of_user(const StoreVersion *v, Bytes name);

/* Is the user stored, or on record as a user of a certificate or a module? */
extern bool usage_knows_user(const StoreVersion *v, Bytes name);

/*
 * The name in a login, as logs, tables and audit events may show it: the name
 * itself if usage_knows_user(), and otherwise the constant "<unknown>".
 */
extern Bytes usage_loggable_name(const StoreVersion *v, Bytes name);

static inline bool
usage_is_of_user(const UsageEntry *entry)
{
	return cowitem_key(&entry->item).data[0] == USAGE_OF_USER;
}

/* the user's name, or the address */
static inline Bytes
usage_name(const UsageEntry *entry)
{
	const Bytes subject = cowitem_key(&entry->item);

	return bytes_make(subject.data + 1, subject.len - 1);
}

static inline bool
usage_has_profiles(const StoreVersion *v)
{
	return v->format >= DATA_FORMAT_PROFILES;
}

/*
 * Did the user's roles come from a module, even if there were none?  An entry
 * from format 8 shows this only by its roles.  entry may be NULL.
 */
static inline bool
usage_is_of_module_user(const UsageEntry *entry)
{
	return entry != NULL &&
		   (entry->profile.is_module_user || entry->roles.len > 0);
}

/* Empty if the user has no label.  entry may be NULL. */
static inline Bytes
usage_label(const UsageEntry *entry)
{
	return entry != NULL ? label_bytes(&entry->profile.label) : BYTES_EMPTY;
}

/* The profile that results if `reported` follows `old`. */
extern UsageProfile usage_merge_profiles(const UsageProfile *old,
										 const UsageProfile *reported);

/* These two take NULL, for a user without an entry. */
static inline Cursor
usage_items(const UsageEntry *entry)
{
	return cursor_make(entry != NULL ? entry->items : BYTES_EMPTY);
}

/*
 * The time of the last use of this kind that touched the keys, or any keys if
 * that is NULL; 0: there is none.  entry may be NULL.
 */
extern int64_t usage_last_s(const UsageEntry *entry, UsageKind kind,
							const KeyRange *keys);

/* From when on a use would be recorded, in seconds since 1970; 0: unknown. */
static inline int64_t
usage_since_s(const StoreVersion *v, const UsageEntry *entry)
{
	return entry != NULL ? entry->since_s : v->usage.since_s;
}

/*
 * The edges of the permissions of a user who has these roles from a module.
 * The name is empty for a client without a user.
 */
extern UsageEdges usage_edges(const StoreVersion *v, Bytes user, Bytes roles);

/* The roles that the entry's user last had from a module.  entry may be NULL.
 */
extern Bytes usage_source_roles(const StoreVersion *v, const UsageEntry *entry);

/*
 * Would deleting this user let a disabled person in again?  is_external: a
 * module can authenticate the name without the record.
 */
extern bool usage_keeps_person_out(const StoreVersion *v, const UserEntry *user,
								   bool is_external);

/* ---- changing (Thread: apply) ---- */

/* Append to the LogOp.usage of a LOGOP_USAGE. */
extern void usage_put_report(Buf *reports, Bytes subject, Bytes roles,
							 Bytes items);

/* The same for its profiles.  The subject must be that of a user. */
extern void usage_put_profile(Buf *profiles, Bytes subject, Bytes roles,
							  const UsageProfile *profile);

typedef struct UsageChange
{
	StoreVersion *draft;
	/* a row of the table "auth" changes; an empty record removes it */
	void (*on_row)(void *arg, Bytes key, Bytes record);
	void *arg;
} UsageChange;

/* LOGOP_USAGE.  A malformed report is left out, with those behind it. */
extern void usage_apply(const UsageChange *change, Bytes reports);
/* Likewise, after the reports of the same operation. */
extern void usage_apply_profiles(const UsageChange *change, Bytes profiles);

/*
 * Evict entries until the record has at most max_bytes.  Does nothing if that
 * is 0.
 */
extern void usage_trim(const UsageChange *change, uint64_t max_bytes);

/*
 * Forget the use of each subject that begins with `subjects`: of all, of one
 * kind, or of exactly one.  The record of these is complete from now_s on.  If
 * now_s is 0, that time is not noted, and unknown if all are forgotten;
 * otherwise stored users keep their profiles.
 */
extern void usage_discard(const UsageChange *change, Bytes subjects,
						  int64_t now_s);

/* ---- rows of the table "auth" ---- */

/* Append key and record of the row of an entry; NULL: of the record's head. */
extern void usage_encode_row(const StoreVersion *v, const UsageEntry *entry,
							 Buf *key, Buf *record);

/* for state/statelist.h */
extern void usage_save(const StoreVersion *v, const CowItem *item, Buf *out);
extern const char *usage_load(StoreVersion *draft, Bytes key, Bytes record);

#endif /* AUTHSTORE_USAGE_H */
