/*
 * tables_traffic.c
 *    The table traffic: the activity of each user (storage/ipc/traffic.h).
 */
#include "server.h"

/* system */
#include <math.h>

/* this layer and below */
#include "rowaccess.h"
#include "storage/ipc/traffic.h"
#include "tables.h"

/* in the row of next(); the totals follow in the order of TrafficCounter */
#define FIRST_TOTAL 8

static RowStep traffic_row(RowScan *scan, RowValue *row);
static RowValue row_rate(float rate);

static const RowColumn traffic_columns[] = {
	ROW_COLUMN_MEMBER,
	ROW_COLUMN("name", PG_TEXT, "The user, or else the client's address."),
	ROW_COLUMN("kind", PG_TEXT,
			   "user; or address: requests whose user is not known."),
	ROW_COLUMN("request_rate", PG_FLOAT8,
			   "Requests per second, averaged over about ten seconds."),
	ROW_COLUMN("received_rate", PG_FLOAT8, "Bytes received per second."),
	ROW_COLUMN("sent_rate", PG_FLOAT8, "Bytes sent per second."),
	ROW_COLUMN("refusal_rate", PG_FLOAT8,
			   "Refusals per second, of all kinds from denied to evicted."),
	ROW_COLUMN_OR_NULL(
		"top_refusal", PG_TEXT,
		"The kind of refusal that is most frequent now; NULL: refusal_rate is 0."),
	ROW_COLUMN("since", PG_TIMESTAMPTZ,
			   "When the counts in the following columns began."),
	ROW_COLUMN("requests", PG_INT8,
			   "Calls of etcd's API, and messages from clients on streams."),
	ROW_COLUMN("received_bytes", PG_INT8, "Size of these requests."),
	ROW_COLUMN("sent_bytes", PG_INT8, "Size of responses and watch events."),
	ROW_COLUMN("denied", PG_INT8, "Refusals for lack of a permission."),
	ROW_COLUMN("unauthenticated", PG_INT8,
			   "Refusals for a missing or invalid credential."),
	ROW_COLUMN("over_limit", PG_INT8,
			   "Refusals by the limit of a prefix, or a limit on leases."),
	ROW_COLUMN("no_space", PG_INT8,
			   "Refusals because the quota, the store or a disk is full."),
	ROW_COLUMN("too_large", PG_INT8,
			   "Refusals for the size of a request or its response."),
	ROW_COLUMN(
		"too_many", PG_INT8,
		"Refusals for too many requests, logins, watches or connections, or for lack of memory."),
	ROW_COLUMN("invalid", PG_INT8,
			   "Other refusals, such as for a lease that does not exist."),
	ROW_COLUMN("evicted", PG_INT8,
			   "Connections that were closed to make room for others."),
};

static_assert(lengthof(traffic_columns) == 1 + FIRST_TOTAL + TRAFFIC_COUNTERS,
			  "each counter has a column");

const RowSource table_traffic = {
	.schema = "public",
	.name = "traffic",
	.oid = 20110,
	.comment =
		"Requests, bytes and refusals of each user or address, on all members.",
	ROW_COLUMNS(traffic_columns),
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(uint32_t),
	.next = traffic_row,
};

/* The next row of traffic. */
static RowStep
traffic_row(RowScan *scan, RowValue *row)
{
	TrafficRow *t = mcx_alloc(rowsource_row_memory(scan), sizeof(*t));
	uint32_t *position = scan->state;
	int top = TRAFFIC_FIRST_REFUSAL;
	float refusal_rate = 0;

	if (!traffic_next(position, t))
		return ROW_END;
	if (!row_access_account(scan->view, t->is_user, t->name))
		return ROW_HIDDEN;
	for (int c = TRAFFIC_FIRST_REFUSAL; c < TRAFFIC_COUNTERS; c++)
	{
		refusal_rate += t->rates[c];
		if (t->rates[c] > t->rates[top])
			top = c;
	}
	scan->rowid = *position;
	row[0] = row_bytes(bytes_from_cstr(t->name));
	row[1] = row_literal(t->is_user ? "user" : "address");
	row[2] = row_rate(t->rates[TRAFFIC_REQUESTS]);
	row[3] = row_rate(t->rates[TRAFFIC_RECEIVED_BYTES]);
	row[4] = row_rate(t->rates[TRAFFIC_SENT_BYTES]);
	row[5] = row_rate(refusal_rate);
	if (row[5].real > 0)
		row[6] = row_literal(traffic_columns[1 + FIRST_TOTAL + top].name);
	row[7] = row_time(t->since_ms);
	for (int c = 0; c < TRAFFIC_COUNTERS; c++)
		row[FIRST_TOTAL + c] = row_number((int64_t) t->totals[c]);
	return ROW_FOUND;
}

/* A rate with one decimal, so that it reaches 0 after the traffic has ended. */
static RowValue
row_rate(float rate)
{
	return row_real(round((double) rate * 10) / 10);
}
