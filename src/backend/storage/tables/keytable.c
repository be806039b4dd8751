/*
 * keytable.c
 *    The table "key", which is a list of runs.
 *
 * The table is ordered by revision, so a new row always goes to its end.
 *
 * No run is empty.  The live rows and the last row of a run have greater keys
 * than all rows of the runs before it.  So a live row is in the first run that
 * reaches its key.  Dead rows can overlap the previous run, because vacuum.c
 * moves rows there one by one.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "keytable.h"

static RowKey last_key(const KeyTable *table, uint32_t nruns);

/* Pass all live rows to fn, in order.  This must precede any change. */
bool
keytable_load(KeyTable *table, TableRecordFn fn, void *arg)
{
	for (uint32_t i = 0; i < table->nruns; i++)
	{
		if (!run_load(table->runs[i], last_key(table, i), fn, arg))
			return false;
	}
	return true;
}

/* Append a row.  The key is checked, because it may come from a snapshot. */
bool
keytable_put(KeyTable *table, Bytes key, Bytes value)
{
	RowKey decoded;

	if (!rowkey_decode(key, &decoded) ||
		!rowkey_precedes(last_key(table, table->nruns), decoded))
		return tabledir_fail(table->dir, EINVAL,
							 "the rows for table \"key\" are out of order");
	if (table->tail == NULL || !run_is_open(table->tail))
	{
		if ((table->tail = run_create(table->dir)) == NULL)
			return false;
		keytable_insert_run(table, table->nruns, table->tail);
	}
	Assert(table->tail == table->runs[table->nruns - 1]);
	return run_append(table->tail, decoded, value);
}

/* Mark a row as dead, if it exists. */
void
keytable_remove(KeyTable *table, Bytes key)
{
	uint32_t low = 0;
	uint32_t high = table->nruns;
	RowKey decoded;

	if (!rowkey_decode(key, &decoded))
		return;
	while (low < high)
	{
		const uint32_t middle = low + (high - low) / 2;

		if (rowkey_precedes(last_key(table, middle + 1), decoded))
			low = middle + 1;
		else
			high = middle;
	}
	if (low < table->nruns)
		(void) run_remove(table->runs[low], decoded);
}

/* Put a run into the list, which then owns it. */
void
keytable_insert_run(KeyTable *table, uint32_t position, Run *run)
{
	Assert(position <= table->nruns);
	array_reserve(NULL, table->runs, table->cap, table->nruns + 1);
	memmove(&table->runs[position + 1], &table->runs[position],
			(table->nruns++ - position) * sizeof(*table->runs));
	table->runs[position] = run;
}

/* Forget a run without live rows.  The next checkpoint deletes its file. */
void
keytable_drop_run(KeyTable *table, uint32_t position)
{
	Assert(position < table->nruns && table->runs[position]->nlive == 0);
	if (table->tail == table->runs[position])
		table->tail = NULL;
	run_free(table->runs[position]);
	memmove(&table->runs[position], &table->runs[position + 1],
			(--table->nruns - position) * sizeof(*table->runs));
}

/* Free the table without writing anything. */
void
keytable_fini(KeyTable *table)
{
	for (uint32_t i = 0; i < table->nruns; i++)
		run_free(table->runs[i]);
	free(table->runs);
}

/* The greatest key in the first nruns runs, which must be loaded; or zero. */
static RowKey
last_key(const KeyTable *table, uint32_t nruns)
{
	if (nruns == 0)
		return (RowKey) {0};
	Assert(table->runs[nruns - 1]->index.nrows > 0);
	return table->runs[nruns - 1]->index.last;
}
