/*
 * procstat_watch.c
 *	  What the clients of each backend watch, for the console.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "storage/ipc/procstat.h"
#include "storage/ipc/procstat_watch.h"

/* which places this process uses */
static bool is_used[WATCHBOARD_WATCHES];

static uint32_t copy_bytes(void *to, size_t size, Bytes from);

int
watchboard_add(const KeyRange *range, Bytes user)
{
	WatchboardEntry entry = {
		.began_ms = clock_realtime_ms(),
		.range_kind = (uint32_t) range->kind,
	};
	int			place = 0;

	while (place < WATCHBOARD_WATCHES && is_used[place])
		place++;
	if (place == WATCHBOARD_WATCHES)
		return -1;
	is_used[place] = true;
	entry.begin_len = copy_bytes(entry.begin, sizeof(entry.begin), range->begin);
	entry.end_len = copy_bytes(entry.end, sizeof(entry.end), range->end);
	control_copy_user(entry.user, user);
	board_put(BOARD_WATCHES, (uint32_t) place, &entry, sizeof(entry));
	return place;
}

void
watchboard_remove(int place)
{
	if (place < 0)
		return;
	board_remove(BOARD_WATCHES, (uint32_t) place);
	is_used[place] = false;
}

/*
 * Lengths are clamped, because a backend that was taken over can write any
 * record.
 */
bool
watchboard_next(uint32_t *position, WatchboardEntry *entry, int32_t *pid)
{
	int			slot;
	bool		is_current = false;

	while (!is_current)
	{
		if (!board_next(BOARD_WATCHES, position, entry, sizeof(*entry), &slot, &is_current))
			return false;
	}
	entry->begin_len = (uint32_t) size_min(entry->begin_len, sizeof(entry->begin));
	entry->end_len = (uint32_t) size_min(entry->end_len, sizeof(entry->end));
	entry->user[sizeof(entry->user) - 1] = '\0';
	*pid = slot < 0 ? 0 : atomic_load(&control_slot(slot)->pid);
	return true;
}

/* Returns how many bytes it has copied. */
static uint32_t
copy_bytes(void *to, size_t size, Bytes from)
{
	size_t		len = size_min(size, from.len);

	if (len > 0)
		memcpy(to, from.data, len);
	return (uint32_t) len;
}
