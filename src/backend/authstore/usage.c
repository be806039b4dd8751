/*
 * usage.c
 *    The usage record: what each user has done, as replicated state.
 *
 * A missing entry means "no use since StoreVersion.usage.since_s".  A full
 * record evicts an entry and advances that time past the entry's last use, so
 * the statement stays true.  Users who are not stored are evicted first,
 * because the administrator does not control their number.
 *
 *  report       := subject bytes, roles bytes, items bytes
 *  user profile := subject bytes, roles bytes, profile
 *  profile      := is_module_user u8, seen_s varint, label bytes
 *
 *  row "usage"          := version u8, since_s varint
 *  row "usage" subject  := version u8, since_s varint, roles bytes, items bytes
 *                          [, profile]
 *
 * A row omits an empty profile, so the rows of format 8 need no conversion.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authstore/usage.h"
#include "storage/tables/tables.h"

#define ROW_PREFIX BYTES_LITERAL("usage")

typedef struct EntryParts
{
	Bytes subject;
	int64_t since_s;
	Bytes roles;
	Bytes items;
	UsageProfile profile;
} EntryParts;

static bool keeps_source_roles(const StoreVersion *v, const UserEntry *user);
static void add_report(const UsageChange *change, const EntryParts *report);
static void add_profile(const UsageChange *change, const EntryParts *report);
static void evict_excess(const UsageChange *change);
static void evict_one(const UsageChange *change);
static int64_t last_active_s(const UsageEntry *entry);
static void discard_entry(const UsageChange *change, const UsageEntry *entry,
						  int64_t now_s);
static bool is_stored(const StoreVersion *v, const UsageEntry *entry);
static void set_since(const UsageChange *change, int64_t since_s);
static void replace_entry(const UsageChange *change, const EntryParts *parts);
static const UsageEntry *put_entry(StoreVersion *draft,
								   const EntryParts *parts);
static void remove_entry(const UsageChange *change, const UsageEntry *entry);
static void retire_entry(StoreVersion *draft, const CowItem *item);
static size_t counted_bytes(const UsageEntry *entry);
static void tell_row(const UsageChange *change, const UsageEntry *entry,
					 bool is_removed);
static void put_profile(Buf *out, const UsageProfile *profile);
static bool get_profile(Cursor *cur, UsageProfile *profile);
static bool profile_is_empty(const UsageProfile *profile);
static bool subject_is_valid(Bytes subject);
static Bytes append(uint8_t **out, Bytes b);

/*
 * Build the key of an entry in out.  The caller must have checked the name's
 * length.
 */
Bytes
usage_subject(char kind, Bytes name, uint8_t out[USAGE_SUBJECT_BYTES])
{
	Assert(name.len > 0 && name.len <= AUTH_MAX_NAME_BYTES);
	out[0] = (uint8_t) kind;
	memcpy(out + 1, name.data, name.len);
	return bytes_make(out, 1 + name.len);
}

/*
 * Look up a user's entry.  Any name is accepted; NULL means that there is no
 * entry.
 */
const UsageEntry *
usage_of_user(const StoreVersion *v, Bytes name)
{
	uint8_t subject[USAGE_SUBJECT_BYTES];

	if (name.len == 0 || name.len > AUTH_MAX_NAME_BYTES)
		return NULL;
	return (const UsageEntry *) cowtree_get(
		&v->usage.entries, usage_subject(USAGE_OF_USER, name, subject));
}

/* Only clients that were authenticated get into the record. */
bool
usage_knows_user(const StoreVersion *v, Bytes name)
{
	return auth_user(v, name) != NULL || usage_of_user(v, name) != NULL;
}

/*
 * An unknown name may be a password or a token in the wrong field, so nothing
 * of it is shown.  Even a keyed hash would let its reader test guesses, by
 * sending them as names and comparing the results.
 */
Bytes
usage_loggable_name(const StoreVersion *v, Bytes name)
{
	return usage_knows_user(v, name) ? name : BYTES_LITERAL("<unknown>");
}

int64_t
usage_last_s(const UsageEntry *entry, UsageKind kind, const KeyRange *keys)
{
	int64_t last_s = 0;
	UsageItem item;

	for (Cursor items = usage_items(entry); usageitem_next(&items, &item);)
	{
		if (item.kind == kind && item.last_s > last_s &&
			(keys == NULL || keyrange_overlaps(&item.keys, keys)))
			last_s = item.last_s;
	}
	return last_s;
}

/*
 * Only the acceptance by a module brings a label, so other reports keep the old
 * one.  The exception is a name that has passed from a module's user to a
 * stored user or a certificate, because the label was somebody else's.
 */
UsageProfile
usage_merge_profiles(const UsageProfile *old, const UsageProfile *reported)
{
	UsageProfile merged = *old;

	if (reported->seen_s != 0 ||
		(old->is_module_user && !reported->is_module_user))
		return *reported;
	merged.is_module_user = reported->is_module_user;
	return merged;
}

/*
 * Prepare the edges of a user's permissions, which are collected on first use.
 * The caller must call usageedges_free().
 */
UsageEdges
usage_edges(const StoreVersion *v, Bytes user, Bytes roles)
{
	const UserEntry *stored = auth_user(v, user);
	UsageEdges edges = {.v = v};

	edges.roles =
		held_roles(stored, keeps_source_roles(v, stored) ? roles : BYTES_EMPTY,
				   false, &edges.role_names);
	return edges;
}

/* A certificate needs the record, so its user is never let in by a deletion. */
bool
usage_keeps_person_out(const StoreVersion *v, const UserEntry *user,
					   bool is_external)
{
	const UsageEntry *usage = usage_of_user(v, cowitem_key(&user->item));

	/* format 8 has no profiles */
	return user->attrs.no_login &&
		   (is_external || user->attrs.is_external ||
			(usage != NULL && usage->profile.is_module_user));
}

/* An entry can still have the roles of a user whom a stored one has displaced.
 */
Bytes
usage_source_roles(const StoreVersion *v, const UsageEntry *entry)
{
	return entry != NULL && usage_is_of_user(entry) &&
				   keeps_source_roles(v, auth_user(v, usage_name(entry))) ?
			   entry->roles :
			   BYTES_EMPTY;
}

void
usage_put_report(Buf *reports, Bytes subject, Bytes roles, Bytes items)
{
	Assert(subject_is_valid(subject));
	buf_put_bytes(reports, subject);
	buf_put_bytes(reports, roles);
	buf_put_bytes(reports, items);
}

void
usage_put_profile(Buf *profiles, Bytes subject, Bytes roles,
				  const UsageProfile *profile)
{
	Assert(subject_is_valid(subject) && subject.data[0] == USAGE_OF_USER);
	buf_put_bytes(profiles, subject);
	buf_put_bytes(profiles, roles);
	put_profile(profiles, profile);
}

/*
 * Merge reports into the draft, and evict entries to stay within the limits.
 * The result must be the same on every member, so no clock is read here.
 * Thread: apply.
 */
void
usage_apply(const UsageChange *change, Bytes reports)
{
	Cursor cur = cursor_make(reports);
	EntryParts report;

	while (cursor_get_bytes(&cur, &report.subject) &&
		   subject_is_valid(report.subject) &&
		   cursor_get_bytes(&cur, &report.roles) &&
		   role_names_are_valid(report.roles) &&
		   cursor_get_bytes(&cur, &report.items))
	{
		add_report(change, &report);
		evict_excess(change);
	}
}

/* Merge profiles into the draft, as usage_apply() does.  Thread: apply. */
void
usage_apply_profiles(const UsageChange *change, Bytes profiles)
{
	Cursor cur = cursor_make(profiles);
	EntryParts report;

	while (cursor_get_bytes(&cur, &report.subject) &&
		   subject_is_valid(report.subject) &&
		   report.subject.data[0] == USAGE_OF_USER &&
		   cursor_get_bytes(&cur, &report.roles) &&
		   role_names_are_valid(report.roles) &&
		   get_profile(&cur, &report.profile))
	{
		add_profile(change, &report);
		evict_excess(change);
	}
}

/* Thread: apply.  The limit comes from the log entry, so all members agree. */
void
usage_trim(const UsageChange *change, uint64_t max_bytes)
{
	if (max_bytes == 0)
		return;
	while (change->draft->usage.bytes > max_bytes)
		evict_one(change);
}

/*
 * Remove entries.  A complete subject matches only itself; anything shorter is
 * a prefix.  For a single subject, an empty entry is left to record now_s,
 * unless that is 0.  Thread: apply.
 */
void
usage_discard(const UsageChange *change, Bytes subjects, int64_t now_s)
{
	const CowTree *entries = &change->draft->usage.entries;
	const bool is_single = subject_is_valid(subjects);
	uint8_t next[USAGE_SUBJECT_BYTES + 1];
	Bytes from = subjects;
	const CowItem *item;
	CowCursor cursor;

	while ((item = cowtree_seek(entries, &cursor, from)) != NULL &&
		   bytes_begin_with(cowitem_key(item), subjects) &&
		   (!is_single || item->key_len == subjects.len))
	{
		/* the entry may remain, so continue at the next possible subject */
		memcpy(next, cowitem_key(item).data, item->key_len);
		next[item->key_len] = 0;
		from = bytes_make(next, item->key_len + 1);
		discard_entry(change, (const UsageEntry *) item, now_s);
	}
	if (subjects.len == 0 ||
		(!is_single && now_s > change->draft->usage.since_s))
		set_since(change, now_s);
	else if (is_single && now_s != 0 && cowtree_get(entries, subjects) == NULL)
		replace_entry(change,
					  &(EntryParts) {.subject = subjects, .since_s = now_s});
}

void
usage_encode_row(const StoreVersion *v, const UsageEntry *entry, Buf *key,
				 Buf *record)
{
	buf_append(key, ROW_PREFIX.data, ROW_PREFIX.len);
	if (entry != NULL)
		buf_append(key, cowitem_key(&entry->item).data, entry->item.key_len);
	usage_save(v, (const CowItem *) entry, record);
}

/* Append the record of an entry, or without an item that of since_s, if set. */
void
usage_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const UsageEntry *entry = (const UsageEntry *) item;

	if (entry == NULL && v->usage.since_s == 0)
		return;
	buf_put_u8(out, TABLES_RECORD_VERSION);
	buf_put_varint(out, (uint64_t) usage_since_s(v, entry));
	if (entry == NULL)
		return;
	buf_put_bytes(out, entry->roles);
	buf_put_bytes(out, entry->items);
	if (!profile_is_empty(&entry->profile))
		put_profile(out, &entry->profile);
}

/*
 * Validate a stored row and, if there is a draft, load it.  Returns NULL or a
 * static message.
 */
const char *
usage_load(StoreVersion *draft, Bytes key, Bytes record)
{
	static const char problem[] = "the record is not a usage record";
	Cursor cur = cursor_make(record);
	EntryParts parts;
	uint8_t version;
	uint64_t since_s;

	if (!bytes_begin_with(key, ROW_PREFIX) || !cursor_get_u8(&cur, &version) ||
		version != TABLES_RECORD_VERSION ||
		!cursor_get_varint(&cur, &since_s) || since_s > CLOCK_MAX_S)
		return problem;
	parts = (EntryParts) {
		.subject =
			bytes_make(key.data + ROW_PREFIX.len, key.len - ROW_PREFIX.len),
		.since_s = (int64_t) since_s,
	};
	if (parts.subject.len > 0 && (!subject_is_valid(parts.subject) ||
								  !cursor_get_bytes(&cur, &parts.roles) ||
								  !role_names_are_valid(parts.roles) ||
								  !cursor_get_bytes(&cur, &parts.items) ||
								  !usageset_is_valid(parts.items)))
		return problem;
	if (parts.subject.len > 0 && parts.subject.data[0] == USAGE_OF_USER &&
		cursor_left(&cur) > 0 &&
		(!get_profile(&cur, &parts.profile) ||
		 profile_is_empty(&parts.profile)))
		return problem;
	if (cursor_left(&cur) > 0)
		return problem;
	if (draft != NULL && parts.subject.len == 0)
		draft->usage.since_s = parts.since_s;
	else if (draft != NULL)
		(void) put_entry(draft, &parts);
	return NULL;
}

/* Can a module's user have the name of this user, who may be NULL? */
static bool
keeps_source_roles(const StoreVersion *v, const UserEntry *user)
{
	return user == NULL || user->attrs.is_external ||
		   auth_name_may_be_qualified(v, cowitem_key(&user->item));
}

/*
 * Merge one report into its subject's entry, which is rewritten only if it
 * changes.  The first item ever reported sets the start of the usage record.
 */
static void
add_report(const UsageChange *change, const EntryParts *report)
{
	const StoreVersion *v = change->draft;
	const UsageEntry *old =
		(const UsageEntry *) cowtree_get(&v->usage.entries, report->subject);
	const Bytes name =
		bytes_make(report->subject.data + 1, report->subject.len - 1);
	UsageEdges edges = usage_edges(
		v, report->subject.data[0] == USAGE_OF_USER ? name : BYTES_EMPTY,
		report->roles);
	Cursor reported = cursor_make(report->items);
	UsageSet set = {0};
	UsageItem item;
	Buf items = {0};

	if (old != NULL)
		usageset_decode(&set, old->items);
	while (usageitem_next(&reported, &item))
	{
		if (v->usage.since_s == 0)
			set_since(change, item.first_s);
		(void) usageset_add(&set, &item, &edges);
	}
	usageset_encode(&set, &items);
	if (set.nchanged > 0 ||
		(old != NULL && !bytes_equal(old->roles, report->roles)))
		replace_entry(
			change,
			&(EntryParts) {report->subject, usage_since_s(v, old),
						   report->roles, buf_bytes(&items),
						   old != NULL ? old->profile : (UsageProfile) {0}});
	buf_free(&items);
	usageset_free(&set);
	usageedges_free(&edges);
}

/*
 * Merge a profile into its user's entry.  The entry is created if need be,
 * because a user whose requests are all denied has no use to report.
 */
static void
add_profile(const UsageChange *change, const EntryParts *report)
{
	const StoreVersion *v = change->draft;
	const UsageEntry *old =
		(const UsageEntry *) cowtree_get(&v->usage.entries, report->subject);
	EntryParts parts = {.subject = report->subject,
						.roles = report->roles,
						.profile = report->profile};

	if (old == NULL && report->profile.seen_s == 0)
		return;
	if (v->usage.since_s == 0)
		set_since(change, report->profile.seen_s);
	parts.since_s = usage_since_s(v, old);
	if (old != NULL)
	{
		parts.items = old->items;
		parts.profile = usage_merge_profiles(&old->profile, &report->profile);
	}
	replace_entry(change, &parts);
}

/* Evict entries until the record is within its fixed limits. */
static void
evict_excess(const UsageChange *change)
{
	const UsageTable *table = &change->draft->usage;

	while (table->entries.nitems > USAGE_MAX_ENTRIES ||
		   table->bytes > USAGE_MAX_BYTES)
		evict_one(change);
}

/*
 * Evict the least recently used entry, and advance since_s to cover the loss.
 * A stored user is evicted only if all entries belong to stored users.
 */
static void
evict_one(const UsageChange *change)
{
	const StoreVersion *v = change->draft;
	const UsageEntry *victim = NULL;
	bool victim_is_stored = true;

	Assert(v->usage.entries.nitems > 0);
	COWTREE_FOREACH (item, &v->usage.entries)
	{
		const UsageEntry *entry = (const UsageEntry *) item;
		bool is_older =
			victim == NULL || last_active_s(entry) < last_active_s(victim);
		bool entry_is_stored;

		if (!is_older && !victim_is_stored)
			continue;
		entry_is_stored = is_stored(v, entry);
		if (entry_is_stored == victim_is_stored ? is_older : victim_is_stored)
		{
			victim = entry;
			victim_is_stored = entry_is_stored;
		}
	}
	/* the real last use may be later than the recorded one */
	if (victim->last_s + USAGE_LAG_S > v->usage.since_s)
		set_since(change, victim->last_s + USAGE_LAG_S);
	if (victim->since_s > v->usage.since_s)
		set_since(change, victim->since_s);
	remove_entry(change, victim);
}

/* The time by which entries are evicted. */
static int64_t
last_active_s(const UsageEntry *entry)
{
	return entry->last_s > entry->profile.seen_s ? entry->last_s :
												   entry->profile.seen_s;
}

/*
 * Forget an entry for usage_discard().  A stored user keeps the label, because
 * a user who is disabled or absent cannot report it again.
 */
static void
discard_entry(const UsageChange *change, const UsageEntry *entry, int64_t now_s)
{
	if (now_s == 0 || profile_is_empty(&entry->profile) ||
		!is_stored(change->draft, entry))
		remove_entry(change, entry);
	else
		replace_entry(change, &(EntryParts) {
								  .subject = cowitem_key(&entry->item),
								  .since_s = now_s,
								  .roles = entry->roles,
								  .profile = entry->profile,
							  });
}

static bool
is_stored(const StoreVersion *v, const UsageEntry *entry)
{
	return usage_is_of_user(entry) && auth_user(v, usage_name(entry)) != NULL;
}

/* Set the time from which the record is complete.  0 removes the row. */
static void
set_since(const UsageChange *change, int64_t since_s)
{
	if (since_s > (int64_t) CLOCK_MAX_S)
		since_s = CLOCK_MAX_S;
	if (change->draft->usage.since_s == since_s)
		return;
	change->draft->usage.since_s = since_s;
	tell_row(change, NULL, since_s == 0);
}

/* Like put_entry(), but also reports the changed row. */
static void
replace_entry(const UsageChange *change, const EntryParts *parts)
{
	tell_row(change, put_entry(change->draft, parts), false);
}

/* Put an entry into the draft, in place of the one with its subject. */
static const UsageEntry *
put_entry(StoreVersion *draft, const EntryParts *parts)
{
	const size_t size = sizeof(UsageEntry) + parts->subject.len +
						parts->roles.len + parts->items.len;
	UsageEntry *entry = store_alloc_stamped(size);
	uint8_t *out = (uint8_t *) (entry + 1);
	UsageItem item;

	*entry = (UsageEntry) {
		.item = {.key_len = (uint32_t) parts->subject.len,
				 .key_offset = sizeof(UsageEntry)},
		.size = (uint32_t) size,
		.since_s = parts->since_s,
		.profile = parts->profile,
	};
	(void) append(&out, parts->subject);
	entry->roles = append(&out, parts->roles);
	entry->items = append(&out, parts->items);
	for (Cursor items = usage_items(entry); usageitem_next(&items, &item);)
	{
		if (item.last_s > entry->last_s)
			entry->last_s = item.last_s;
	}
	draft->usage.bytes += counted_bytes(entry);
	retire_entry(draft, cowtree_put(&draft->usage.entries, &entry->item));
	return entry;
}

/* Remove an entry from the draft, and report the removal of its row. */
static void
remove_entry(const UsageChange *change, const UsageEntry *entry)
{
	tell_row(change, entry, true);
	retire_entry(change->draft, cowtree_delete(&change->draft->usage.entries,
											   cowitem_key(&entry->item)));
}

/* Release an entry that has left the tree.  item may be NULL. */
static void
retire_entry(StoreVersion *draft, const CowItem *item)
{
	const UsageEntry *entry = (const UsageEntry *) item;

	if (entry == NULL)
		return;
	draft->usage.bytes -= counted_bytes(entry);
	store_retire_stamped(entry, entry->size);
}

/*
 * The size that is charged against USAGE_MAX_BYTES.  It excludes the struct,
 * whose size depends on the machine, so that all members evict the same
 * entries.
 */
static size_t
counted_bytes(const UsageEntry *entry)
{
	return entry->size - sizeof(*entry) + entry->profile.label.len;
}

/*
 * Report a changed row to the caller's on_row().  A NULL entry means the row of
 * since_s.
 */
static void
tell_row(const UsageChange *change, const UsageEntry *entry, bool is_removed)
{
	Buf key = {0};
	Buf record = {0};

	usage_encode_row(change->draft, entry, &key, &record);
	change->on_row(change->arg, buf_bytes(&key),
				   is_removed ? BYTES_EMPTY : buf_bytes(&record));
	buf_free(&key);
	buf_free(&record);
}

static void
put_profile(Buf *out, const UsageProfile *profile)
{
	Assert(profile->seen_s > 0 || profile->label.len == 0);
	buf_put_u8(out, profile->is_module_user);
	buf_put_varint(out, (uint64_t) profile->seen_s);
	buf_put_bytes(out, label_bytes(&profile->label));
}

/*
 * Decode an untrusted profile.  The characters of the label are not checked, so
 * that label_make() can change without a new data format.
 */
static bool
get_profile(Cursor *cur, UsageProfile *profile)
{
	uint8_t is_module_user;
	uint64_t seen_s;
	Bytes label;

	if (!cursor_get_u8(cur, &is_module_user) || is_module_user > 1 ||
		!cursor_get_varint(cur, &seen_s) || seen_s > CLOCK_MAX_S ||
		!cursor_get_bytes(cur, &label) ||
		label.len > (seen_s != 0 ? LABEL_MAX_BYTES : 0))
		return false;
	*profile = (UsageProfile) {.is_module_user = is_module_user,
							   .seen_s = (int64_t) seen_s,
							   .label.len = (uint8_t) label.len};
	if (label.len > 0)
		memcpy(profile->label.text, label.data, label.len);
	return true;
}

static bool
profile_is_empty(const UsageProfile *profile)
{
	return !profile->is_module_user && profile->seen_s == 0;
}

static bool
subject_is_valid(Bytes subject)
{
	return subject.len > 1 && subject.len <= USAGE_SUBJECT_BYTES &&
		   (subject.data[0] == USAGE_OF_USER ||
			subject.data[0] == USAGE_OF_ADDRESS);
}

/* Copy b to *out and advance *out past it.  Returns the copy. */
static Bytes
append(uint8_t **out, Bytes b)
{
	Bytes copy = bytes_make(*out, b.len);

	if (b.len > 0)
		memcpy(*out, b.data, b.len);
	*out += b.len;
	return copy;
}
