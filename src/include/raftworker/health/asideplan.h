/*
 * asideplan.h
 *    Which members are set aside for lack of disk space or memory; no I/O.
 */
#ifndef RAFTWORKER_HEALTH_ASIDEPLAN_H
#define RAFTWORKER_HEALTH_ASIDEPLAN_H

#include <stdbool.h>
#include <stdint.h>

/* The room on a member's tightest volume.  The numbers are sent to peers. */
typedef enum DiskLevel
{
	DISK_UNKNOWN, /* no report, or a disk that hangs */
	DISK_SHORT,	  /* the member must take no more data */
	DISK_LOW,	  /* it will be short soon, if the data grows */
	DISK_PLENTY
} DiskLevel;

/* what a member reports about its resources; all zeros if it is unknown */
typedef struct MemberResources
{
	DiskLevel disk;
	bool lacks_memory;		  /* its data has reached its limit */
	uint64_t memory_capacity; /* bytes of data; depends on its settings only */
	uint64_t data_bytes;	  /* in its memory */
	uint64_t tables_bytes;	  /* on its disk, without what is reclaimable */
	bool expects_room;		  /* its shortage of disk space is about to end */
	bool is_exhausted;		  /* it cannot store what it has missed */
} MemberResources;

typedef struct PlanMember
{
	MemberResources resources; /* as last reported */
	bool is_voter;
	bool is_connected; /* and the report is from the present connection */
	bool is_aside;	   /* the result */
} PlanMember;

/*
 * Set is_aside for all n members of a configuration.  has_alarm says whether
 * NOSPACE is on.
 *
 * If a voter that is not exhausted is set aside, the connected voters that are
 * not set aside form a quorum.
 */
extern void asideplan_decide(PlanMember *members, uint32_t n, bool has_alarm);

/* Does so much data fit into a member's memory, with room to grow? */
extern bool asideplan_fits_memory(const MemberResources *member,
								  uint64_t data_bytes);

#endif /* RAFTWORKER_HEALTH_ASIDEPLAN_H */
