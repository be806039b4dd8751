/*
 * tablename.c
 *    The names of the tables, for their files and for messages.
 */
#include "server.h"

/* this layer and below */
#include "storage/tables/tables.h"

const char *
table_name(TableId table)
{
	static const char *const names[TABLE_COUNT] = {
		[TABLE_AUTH] = "auth",		 [TABLE_USERS] = "authUsers",
		[TABLE_ROLES] = "authRoles", [TABLE_KEY] = "key",
		[TABLE_LEASE] = "lease",	 [TABLE_MEMBER] = "member",
		[TABLE_ALARM] = "alarm",	 [TABLE_META] = "meta",
	};

	return (unsigned) table < TABLE_COUNT ? names[table] : "unknown";
}
