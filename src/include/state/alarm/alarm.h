/*
 * alarm.h
 *    Alarms of members, and the operations that they forbid.
 *
 * An alarm is raised and cleared through the log.  So it is part of the
 * replicated state, and apply may refuse an operation because of it.  (The
 * quota is a setting, so apply must not look at it.)
 *
 *  NOSPACE     forbids operations that need space: puts, transactions with a
 *              put in either branch, new leases.  Deletes, compaction and
 *              changes of users and roles remain possible.
 *  CORRUPT     forbids all changes of keys and leases, and compaction.  With
 *              ALARM_FENCE_ID as its member, it also forbids clients to change
 *              users and roles, so that a snapshot after it is final.
 */
#ifndef STATE_ALARM_ALARM_H
#define STATE_ALARM_ALARM_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "lib/buf.h"
#include "storage/cow/cowtree.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/* etcd's numbers; they are stored in log and tables */
typedef enum AlarmType
{
	ALARM_NONE = 0,
	ALARM_NO_SPACE = 1,
	ALARM_CORRUPT = 2
} AlarmType;

/*
 * A flag in the type of a stored NOSPACE: the leader has raised the alarm for a
 * full volume, and will clear it.  Clients never see the flag.  A member has
 * NOSPACE either with the flag or without it, but not both.
 */
#define ALARM_AUTOMATIC 0x100U

/* in place of a member id: the fence of "clav_follow switch-back" */
#define ALARM_FENCE_ID UINT64_MAX

/* member id (u64 big-endian) and type with its flag (u32 big-endian) */
#define ALARM_KEY_BYTES 12

typedef struct AlarmEntry
{
	CowItem item;
	uint64_t member_id;
	uint32_t type; /* without the flag */
	bool is_automatic;
	uint8_t key[ALARM_KEY_BYTES];
} AlarmEntry;

/* A position among the alarms that clients see; all zeros before the first. */
typedef struct AlarmCursor
{
	/* the alarm that alarmlist_next() has found */
	uint64_t member_id;
	uint32_t type;

	/* private to alarmlist.c */
	CowCursor stored;
	uint64_t nstored;
	uint32_t nmembers;
} AlarmCursor;

/*
 * The stored alarms, and NOSPACE for a store that is full for users.  v stays
 * pinned while a cursor is in use.  Any process of the server, but not apply.
 */
extern bool alarmlist_next(const StoreVersion *v, AlarmCursor *cursor);
extern bool alarmlist_has(const StoreVersion *v, AlarmType type);

/* true if this alarm is stored for any member */
extern bool alarm_is_on(const StoreVersion *v, AlarmType type);
/* true if this member has it */
extern bool alarm_is_on_for(const StoreVersion *v, uint64_t member_id,
							AlarmType type);
/* Store the ids of up to max members with an automatic alarm; returns how many.
 */
extern uint32_t alarm_list_automatic(const StoreVersion *v, uint64_t *ids,
									 uint32_t max);

/*
 * Do the alarms that are on allow this operation?  The backend checks before
 * it proposes, and apply checks again.  ERR_CORRUPT or ERR_NO_SPACE if not.
 */
extern ErrCode alarm_check(const StoreVersion *v, const LogOp *op);

/* one AlarmMember message as field `field`; AlarmResponse.alarms is field 2 */
#define ALARM_RESPONSE_ALARMS 2
extern void alarm_put_field(Buf *out, unsigned field, uint64_t member_id,
							uint32_t type);

/* "NOSPACE", "CORRUPT", or "NONE" for any other number */
extern const char *alarm_name(uint32_t type);

/* Thread: apply or loader.  type includes the flag.  False: nothing changed. */
extern bool alarm_raise(StoreVersion *draft, uint64_t member_id, uint32_t type);
extern bool alarm_clear(StoreVersion *draft, uint64_t member_id, uint32_t type);

extern void alarm_key(uint64_t member_id, uint32_t type,
					  uint8_t key[ALARM_KEY_BYTES]);

/* for state/statelist.h */
extern void alarm_save(const StoreVersion *v, const CowItem *item, Buf *out);
extern const char *alarm_load(StoreVersion *draft, Bytes key, Bytes record);

#endif /* STATE_ALARM_ALARM_H */
