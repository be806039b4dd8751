/*
 * tables.c
 *    The list of all tables.
 */
#include "server.h"

/* this layer and below */
#include "catalogue.h"
#include "tables.h"

const RowSource *
tables_get(uint32_t i)
{
	static const RowSource *const tables[] = {
#define TABLE(symbol) &table_##symbol,
#include "tablelist.h"
#undef TABLE
	};

	return i < lengthof(tables) ? tables[i] :
								  catalogue_get(i - lengthof(tables));
}
