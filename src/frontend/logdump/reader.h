/*
 * reader.h
 *	  Reads segments of the raft log without changing them.
 */
#ifndef LOGDUMP_READER_H
#define LOGDUMP_READER_H

#include "raft/log.h"

typedef struct EntryPlace
{
	const char *path;
	uint64_t	segment;
	uint64_t	offset;
	bool		is_replaced;	/* by an entry of a later leader */
} EntryPlace;

typedef struct Reader
{
	/* set by the caller; entry and place are valid during the call */
	void		(*on_entry) (void *arg, const LogEntry *entry,
							 const EntryPlace *place);
	void	   *arg;
	MemContext *mcx;

	/* results; each cause has been reported on standard error */
	bool		has_damage;
	bool		has_failed;		/* a file could not be read */

	/* for reader.c */
	struct SegmentFile *files;
	uint32_t	nfiles;
	uint32_t	cap;
} Reader;

/* Add a segment, a directory of segments, or a data directory. */
extern void reader_add(Reader *reader, const char *path);
/* Call on_entry for all sound entries, in the order in which they were written. */
extern void reader_run(Reader *reader);

#endif							/* LOGDUMP_READER_H */
