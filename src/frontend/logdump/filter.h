/*
 * filter.h
 *    Chooses entries by index, kind, user and keys.
 */
#ifndef LOGDUMP_FILTER_H
#define LOGDUMP_FILTER_H

#include "describe.h"

typedef struct Filter
{
	uint64_t first_index;
	uint64_t last_index;
	bool has_kinds;
	bool kinds[KIND_COUNT];
	bool has_user;
	Bytes user;
	bool has_prefix;
	Bytes prefix;
} Filter;

/* Does the entry meet all conditions? */
extern bool filter_accepts(const Filter *filter, const DecodedEntry *entry);

#endif /* LOGDUMP_FILTER_H */
