/*
 * member.h
 *    Members of the cluster: their names and URLs, as clients see them.
 *
 * A member is an item of StoreVersion.members and a row of table "member", both
 * under its id (u64 big-endian).  A removed member keeps its row, and its item
 * moves to StoreVersion.removed_members, so that its id is never used again.
 */
#ifndef STATE_MEMBERSHIP_MEMBER_H
#define STATE_MEMBERSHIP_MEMBER_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "storage/cow/cowtree.h"
#include "storage/cow/store.h"
#include "storage/ipc/raftstatus.h"

#define MEMBER_KEY_BYTES sizeof(uint64_t)

typedef struct MemberEntry
{
	CowItem item; /* id, u64 big-endian */
	uint64_t id;
	uint32_t size;
	bool is_learner;
	bool is_removed;
	/* in bytes: name, peer URLs, client URLs (separated by commas), key */
	uint32_t name_len;
	uint32_t peer_urls_len;
	uint32_t client_urls_len;
	uint8_t bytes[];
} MemberEntry;

typedef struct MemberInfo
{
	uint64_t id;
	bool is_learner;
	bool is_removed;
	Bytes name;
	Bytes peer_urls;
	Bytes client_urls;
} MemberInfo;

/* NULL if there is no such member */
extern const MemberEntry *member_find(const StoreVersion *v, uint64_t id);
extern const MemberEntry *member_find_removed(const StoreVersion *v,
											  uint64_t id);

/* NULL if the raft configuration of this member does not have that id */
extern const MemberStatus *member_status(uint64_t id);
/* Copy the release; it is empty if the member is not connected. */
extern void member_release(const MemberStatus *member,
						   char release[STATUS_RELEASE_BYTES]);
/* log entries by which it is behind the foremost member */
extern uint64_t member_lag(const MemberStatus *member);

/* For messages: the id as etcdctl writes it, and the name if v has one. */
#define MEMBER_LABEL_BYTES 128
extern void member_label(const StoreVersion *v, uint64_t id,
						 char label[MEMBER_LABEL_BYTES]);
/* The member's name, or else its id in hexadecimal, as a text in mcx. */
extern const char *member_name(const StoreVersion *v, uint64_t id,
							   MemContext *mcx);

/* what the entry says; borrows its bytes */
extern MemberInfo member_info(const MemberEntry *entry);

/*
 * Add a member, or replace the one with this id; info->is_removed chooses the
 * tree.  Thread: apply or loader.
 */
extern void member_put(StoreVersion *draft, const MemberInfo *info);

/*
 * Returns the member's item in removed_members, for the caller to write its
 * row; NULL if there is no such member.  Thread: apply or loader.
 */
extern const MemberEntry *member_remove(StoreVersion *draft, uint64_t id);

extern void member_key(uint64_t id, uint8_t key[MEMBER_KEY_BYTES]);
extern void member_encode(const MemberInfo *info, Buf *out);
/* info borrows from record; false if member_encode() cannot have written it */
extern bool member_decode(Bytes record, MemberInfo *info);

/* for state/statelist.h */
extern void member_save(const StoreVersion *v, const CowItem *item, Buf *out);
extern const char *member_load(StoreVersion *draft, Bytes key, Bytes record);

#endif /* STATE_MEMBERSHIP_MEMBER_H */
