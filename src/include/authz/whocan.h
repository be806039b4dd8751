/*
 * whocan.h
 *    Lists everybody who can read or change any key of a range.
 */
#ifndef AUTHZ_WHOCAN_H
#define AUTHZ_WHOCAN_H

#include "common/keyrange.h"
#include "storage/cow/store.h"
#include "utils/mmgr.h"

typedef struct WhoCanQuery
{
	KeyRange keys;
	uint32_t access; /* bits ACCESS_x; either one is enough to be listed */

	/* from the member's configuration */
	bool (*module_can_give)(Bytes role); /* NULL: no rule has a module */
	bool roles_are_replaced; /* rbac is off: policies decide about keys */
} WhoCanQuery;

typedef enum SubjectKind
{
	SUBJECT_STORED_USER,
	SUBJECT_DISABLED_USER,	 /* only after ALTER USER ... LOGIN */
	SUBJECT_MODULE_USER,	 /* with the roles that the record of use has */
	SUBJECT_ANY_MODULE_USER, /* whoever gets the role from a module */
	SUBJECT_ANY_CLIENT
} SubjectKind;

typedef enum AccessVia
{
	VIA_PERMISSION,
	VIA_ADMIN,
	VIA_SNAPSHOT,	/* a snapshot contains all values */
	VIA_COMPACTION, /* removes earlier values, and changes no current one */
	VIA_POLICY,		/* a module's policy may allow it */
	VIA_AUTH_OFF,
	VIA_PERMISSIVE
} AccessVia;

/* one way in which a subject reaches some of the keys */
typedef struct AccessPath
{
	SubjectKind subject;
	Bytes user;			 /* empty for SUBJECT_ANY_x */
	bool is_from_source; /* a module has given the role */
	AccessVia via;
	Bytes role;		 /* empty: the path needs none */
	int64_t until_s; /* since 1970: the user loses the role; 0: never */
	KeyRange keys;	 /* as granted, so possibly wider than the query */
	uint32_t access; /* likewise */
	/* the subject's paths together give all that the query names */
	bool covers_all;
} AccessPath;

typedef struct AccessPaths
{
	AccessPath *paths; /* those of one subject are adjacent */
	uint32_t n;
	uint32_t cap;
} AccessPaths;

/*
 * All paths to the keys.  Roles that have ended by the clock do not count.  HBA
 * rules and policies may still refuse a subject who is listed.  The result is
 * in mcx and borrows from v, which the caller has pinned.  Any thread.
 */
extern AccessPaths whocan_list(const StoreVersion *v, const WhoCanQuery *query,
							   MemContext *mcx);

#endif /* AUTHZ_WHOCAN_H */
