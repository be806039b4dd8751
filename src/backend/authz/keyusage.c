/*
 * keyusage.c
 *    Which keys users have really read and written: for SUGGEST ROLE.
 *
 * In shared memory each user has two sets and a version, which selects the
 * current set.  The authenticator writes the other set and then increments the
 * version.  A reader copies again if the version has changed.  So a reader
 * never waits for an authenticator that has died in the middle of a change.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* this layer and below */
#include "authz/keyusage.h"

#define USERS 256
/* a directory with more keys than this counts as a whole */
#define KEYS_PER_DIRECTORY 8

typedef struct UserUsage
{
	_Atomic uint32_t version; /* 0: the entry is free */
	char user[USAGE_USER_BYTES];
	UsageSet sets[2]; /* readers use sets[version % 2] */
} UserUsage;

/*
 * set before the first fork, the same in all processes; only the authenticator
 * writes
 */
static UserUsage *users;

static bool covers(const UsageItem *item, const UsageItem *other);
static void remove_covered(UsageSet *set, uint32_t keep);
static void shorten(UsageSet *set);
static size_t directory_of(const UsageItem *item);
static uint32_t count_in(const UsageSet *set, const UsageItem *directory);
static UserUsage *find_user(Bytes user);
static KeyRange usage_prefix(Bytes text);

size_t
keyusage_shmem_size(const ControlSizes *sizes)
{
	return USERS * sizeof(UserUsage);
}

void
keyusage_shmem_init(void *memory, const ControlSizes *sizes)
{
	users = memory;
}

/* ---- items ---- */

UsageItem
keyusage_item(uint8_t access, const KeyRange *range)
{
	UsageItem item = {.access = access,
					  .is_prefix = range->kind != KEYRANGE_POINT};
	Bytes text = range->begin;
	KeyRange prefix;

	if (range->kind == KEYRANGE_FROM)
		text.len = 0;
	if (text.len > USAGE_TEXT_BYTES)
	{
		item.is_prefix = true;
		text.len = USAGE_TEXT_BYTES;
	}
	/* shorten the begin until its prefix reaches the end */
	while (range->kind == KEYRANGE_SPAN && text.len > 0)
	{
		prefix = usage_prefix(text);
		if (prefix.kind == KEYRANGE_FROM ||
			bytes_compare(prefix.end, range->end) >= 0)
			break;
		text.len--;
	}
	item.len = (uint8_t) text.len;
	if (text.len > 0)
		memcpy(item.text, text.data, text.len);
	return item;
}

KeyRange
keyusage_range(const UsageItem *item)
{
	Bytes text = bytes_make(item->text, item->len);

	if (!item->is_prefix)
		return (KeyRange) {.kind = KEYRANGE_POINT, .begin = text};
	if (item->len == 0)
		return keyrange_make(BYTES_LITERAL("\0"), BYTES_LITERAL("\0"));
	return usage_prefix(text);
}

/* ---- sets ---- */

/* More than KEYS_PER_DIRECTORY keys of one directory become its prefix. */
bool
keyusage_add(UsageSet *set, const UsageItem *item)
{
	UsageItem fresh;

	Assert(set->n <= USAGE_MAX_ITEMS);
	if (likely(set->n > 0 && covers(&set->items[0], item)))
		return false;
	fresh = *item;
	for (uint32_t i = 0; i < set->n; i++)
	{
		UsageItem *old = &set->items[i];

		if (covers(old, item))
		{
			/* what is used now is found first next time */
			UsageItem found = *old;

			*old = set->items[0];
			set->items[0] = found;
			return false;
		}
		if (old->is_prefix == item->is_prefix && old->len == item->len &&
			memcmp(old->text, item->text, item->len) == 0)
			fresh.access |= old->access;
	}
	if (set->n == USAGE_MAX_ITEMS)
		shorten(set);
	set->items[set->n++] = fresh;
	remove_covered(set, set->n - 1);
	if (!fresh.is_prefix)
	{
		UsageItem directory = fresh;

		directory.is_prefix = true;
		directory.len = (uint8_t) directory_of(&fresh);
		if (directory.len > 0 && count_in(set, &directory) > KEYS_PER_DIRECTORY)
		{
			set->items[set->n - 1] = directory;
			remove_covered(set, set->n - 1);
		}
	}
	return true;
}

/* Does item include all keys and all kinds of access of other? */
static bool
covers(const UsageItem *item, const UsageItem *other)
{
	if ((item->access & other->access) != other->access)
		return false;
	if (item->is_prefix)
		return item->len <= other->len &&
			   memcmp(item->text, other->text, item->len) == 0;
	return !other->is_prefix && item->len == other->len &&
		   memcmp(item->text, other->text, item->len) == 0;
}

/* Remove what the item at `keep` covers; it may move. */
static void
remove_covered(UsageSet *set, uint32_t keep)
{
	const UsageItem item = set->items[keep];
	uint32_t n = 0;

	for (uint32_t i = 0; i < set->n; i++)
	{
		if (i != keep && !covers(&item, &set->items[i]))
			set->items[n++] = set->items[i];
	}
	set->items[n++] = item;
	set->n = n;
}

/* Replace some items by a directory: the longest name that has two of them. */
static void
shorten(UsageSet *set)
{
	UsageItem best = {.is_prefix = true};
	bool is_found = false;
	uint32_t position = 0; /* of an item in the directory */

	for (uint32_t i = 0; i < set->n; i++)
	{
		UsageItem directory = set->items[i];

		directory.is_prefix = true;
		while (directory.len > 0)
		{
			directory.len = (uint8_t) directory_of(&directory);
			if (count_in(set, &directory) >= 2)
				break;
		}
		if (!is_found || directory.len > best.len)
			best = directory;
		is_found = true;
	}
	best.access = 0;
	for (uint32_t i = 0; i < set->n; i++)
	{
		if (best.len > set->items[i].len ||
			memcmp(best.text, set->items[i].text, best.len) != 0)
			continue;
		best.access |= set->items[i].access;
		position = i;
	}
	set->items[position] = best;
	remove_covered(set, position);
}

/* The length up to and with the "/" before the last part; 0: there is none. */
static size_t
directory_of(const UsageItem *item)
{
	size_t len = item->len;

	if (len > 0)
		len--;
	while (len > 0 && item->text[len - 1] != '/')
		len--;
	return len;
}

/* How many items of the same access lie in it? */
static uint32_t
count_in(const UsageSet *set, const UsageItem *directory)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < set->n; i++)
	{
		const UsageItem *item = &set->items[i];

		n += directory->len <= item->len &&
			 memcmp(directory->text, item->text, directory->len) == 0;
	}
	return n;
}

/* ---- shared memory ---- */

/* Add the item to a copy of the user's set, and publish the copy. */
void
keyusage_keep(Bytes user, const UsageItem *item)
{
	UserUsage *entry = find_user(user);
	uint32_t current;

	if (entry == NULL)
		return;
	current = atomic_load(&entry->version) % 2;
	entry->sets[1 - current] = entry->sets[current];
	if (keyusage_add(&entry->sets[1 - current], item))
		atomic_fetch_add(&entry->version, 1);
}

/* Takes no lock: the copy is repeated if the writer was at work meanwhile. */
uint32_t
keyusage_get(Bytes user, UsageItem items[USAGE_MAX_ITEMS])
{
	for (uint32_t i = 0; i < USERS; i++)
	{
		const UserUsage *entry = &users[i];
		uint32_t version;
		uint32_t n;

		if (atomic_load(&entry->version) == 0)
			break;
		if (!bytes_equal_cstr(user, entry->user))
			continue;
		do
		{
			version = atomic_load(&entry->version);
			n = (uint32_t) size_min(entry->sets[version % 2].n,
									USAGE_MAX_ITEMS);
			memcpy(items, entry->sets[version % 2].items, n * sizeof(*items));
		} while (atomic_load(&entry->version) != version);
		return n;
	}
	return 0;
}

/* Find the entry of a user, or add one.  Returns NULL if there is no room. */
static UserUsage *
find_user(Bytes user)
{
	for (uint32_t i = 0;
		 i < USERS && user.len > 0 && user.len < USAGE_USER_BYTES; i++)
	{
		if (atomic_load(&users[i].version) == 0)
		{
			memcpy(users[i].user, user.data, user.len);
			/* a writer that died here may have left a longer name */
			users[i].user[user.len] = '\0';
			atomic_store(&users[i].version, 2);
		}
		if (bytes_equal_cstr(user, users[i].user))
			return &users[i];
	}
	return NULL;
}

/*
 * The range of all keys that begin with text.  Its end is in a static buffer
 * until the next call.
 */
static KeyRange
usage_prefix(Bytes text)
{
	static uint8_t end[USAGE_TEXT_BYTES];
	size_t len = size_min(text.len, sizeof(end));

	if (len > 0)
		memcpy(end, text.data, len);
	while (len > 0 && end[len - 1] == 0xff)
		len--;
	if (len == 0)
		return (KeyRange) {.kind = KEYRANGE_FROM, .begin = text};
	end[len - 1]++;
	return (KeyRange) {
		.kind = KEYRANGE_SPAN, .begin = text, .end = bytes_make(end, len)};
}
