/*
 * tables_traffic.c
 *    The table traffic: the activity of each user (storage/ipc/traffic.h).
 */
#include "server.h"

/* system */
#include <math.h>

/* this layer and below */
#include "authstore/usage.h"
#include "rowaccess.h"
#include "storage/ipc/traffic.h"
#include "tables.h"

#define TRAFFIC_COLUMNS(COLUMN) \
	MEMBER_COLUMN(COLUMN) \
	COLUMN(name, PG_TEXT, NOT_NULL, "The user, or else the client's address.") \
	COLUMN(kind, PG_TEXT, NOT_NULL, \
		   "user; or address: requests whose user is not known.") \
	COLUMN(request_rate, PG_FLOAT8, NOT_NULL, \
		   "Requests per second, averaged over about ten seconds.") \
	COLUMN(received_rate, PG_FLOAT8, NOT_NULL, \
		   "Bytes received per second, averaged likewise.") \
	COLUMN(sent_rate, PG_FLOAT8, NOT_NULL, \
		   "Bytes sent per second, averaged likewise.") \
	COLUMN( \
		refusal_rate, PG_FLOAT8, NOT_NULL, \
		"Refusals per second, of all kinds from denied to evicted, averaged likewise.") \
	COLUMN( \
		top_refusal, PG_TEXT, NULLABLE, \
		"The kind of refusal that is most frequent now; NULL: refusal_rate is 0.") \
	COLUMN(since, PG_TIMESTAMPTZ, NOT_NULL, \
		   "When the counts in the following columns began.") \
	COLUMN(requests, PG_INT8, NOT_NULL, \
		   "Calls of etcd's API, and messages from clients on streams.") \
	COLUMN(received_bytes, PG_INT8, NOT_NULL, "Size of these requests.") \
	COLUMN(sent_bytes, PG_INT8, NOT_NULL, \
		   "Size of responses and watch events.") \
	COLUMN(denied, PG_INT8, NOT_NULL, "Refusals for lack of a permission.") \
	COLUMN(unauthenticated, PG_INT8, NOT_NULL, \
		   "Refusals for a missing or invalid credential.") \
	COLUMN(over_limit, PG_INT8, NOT_NULL, \
		   "Refusals by the limit of a prefix, or a limit on leases.") \
	COLUMN(no_space, PG_INT8, NOT_NULL, \
		   "Refusals because the quota, the store or a disk is full.") \
	COLUMN(too_large, PG_INT8, NOT_NULL, \
		   "Refusals for the size of a request or its response.") \
	COLUMN( \
		too_many, PG_INT8, NOT_NULL, \
		"Refusals for too many requests, logins, watches or connections, or for lack of memory.") \
	COLUMN(invalid, PG_INT8, NOT_NULL, \
		   "Other refusals, such as for a lease that does not exist.") \
	COLUMN(evicted, PG_INT8, NOT_NULL, \
		   "Connections that were closed to make room for others.") \
	LABEL_COLUMN(COLUMN) \
	COLUMN( \
		rate_limit, PG_INT8, NULLABLE, \
		"The lowest rate limit of the user and its roles, in calls per second; NULL: none.") \
	COLUMN( \
		wait_rate, PG_FLOAT8, NULLABLE, \
		"Milliseconds that calls wait for that limit per second, averaged like request_rate.") \
	COLUMN( \
		waited_ms, PG_INT8, NULLABLE, \
		"Total time that calls have waited for a rate limit; NULL: the member runs release 3.0.")
ROW_DEFINE(TrafficTableRow, traffic_columns, TRAFFIC_COLUMNS);

/* the position of the column that shows the total of each counter */
#define TOTAL(name) (ROW_COLUMN_NUMBER(TrafficTableRow, name) - 1)
static const uint32_t total_columns[TRAFFIC_COUNTERS] = {
	[TRAFFIC_REQUESTS] = TOTAL(requests),
	[TRAFFIC_RECEIVED_BYTES] = TOTAL(received_bytes),
	[TRAFFIC_SENT_BYTES] = TOTAL(sent_bytes),
	[TRAFFIC_WAITED_MS] = TOTAL(waited_ms),
	[TRAFFIC_DENIED] = TOTAL(denied),
	[TRAFFIC_UNAUTHENTICATED] = TOTAL(unauthenticated),
	[TRAFFIC_OVER_LIMIT] = TOTAL(over_limit),
	[TRAFFIC_NO_SPACE] = TOTAL(no_space),
	[TRAFFIC_TOO_LARGE] = TOTAL(too_large),
	[TRAFFIC_TOO_MANY] = TOTAL(too_many),
	[TRAFFIC_INVALID] = TOTAL(invalid),
	[TRAFFIC_EVICTED] = TOTAL(evicted),
};
static_assert(TOTAL(label) == TOTAL(requests) + TRAFFIC_COUNTERS - 1,
			  "each counter but waited_ms has a column before label");

static RowStep traffic_row(RowScan *scan, void *out);
static RowValue row_rate_limit(const StoreVersion *v, Bytes user);
static RowValue row_rate(float rate);

const RowSource table_traffic = {
	.schema = "public",
	.name = "traffic",
	.oid = 20110,
	.comment =
		"Requests, bytes and refusals of each user or address, on all members.",
	ROW_COLUMNS(traffic_columns),
	.labels = {{ROW_COLUMN_NUMBER(TrafficTableRow, label),
				ROW_COLUMN_NUMBER(TrafficTableRow, name),
				ROW_COLUMN_NUMBER(TrafficTableRow, kind)}},
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(uint32_t),
	.next = traffic_row,
};

/* The next row of traffic. */
static RowStep
traffic_row(RowScan *scan, void *out)
{
	TrafficTableRow *row = out;
	RowValue *values = out;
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
	row->name = row_bytes(bytes_from_cstr(t->name));
	row->kind = row_literal(t->is_user ? "user" : "address");
	row->request_rate = row_rate(t->rates[TRAFFIC_REQUESTS]);
	row->received_rate = row_rate(t->rates[TRAFFIC_RECEIVED_BYTES]);
	row->sent_rate = row_rate(t->rates[TRAFFIC_SENT_BYTES]);
	row->refusal_rate = row_rate(refusal_rate);
	if (row->refusal_rate.real > 0)
		row->top_refusal =
			row_literal(traffic_columns[total_columns[top]].name);
	if (t->is_user)
		row->rate_limit =
			row_rate_limit(scan->view->version, bytes_from_cstr(t->name));
	row->wait_rate = row_rate(t->rates[TRAFFIC_WAITED_MS]);
	row->since = row_time(t->since_ms);
	for (int c = 0; c < TRAFFIC_COUNTERS; c++)
	{
		Assert(total_columns[c] != 0);
		values[total_columns[c]] = row_number((int64_t) t->totals[c]);
	}
	return ROW_FOUND;
}

/*
 * The limit of a user, with the roles that its source gave last.  It is NULL
 * for a name that may have been cut, and could be another user's.
 */
static RowValue
row_rate_limit(const StoreVersion *v, Bytes user)
{
	const Identity identity = {
		.user = user, .roles = usage_source_roles(v, usage_of_user(v, user))};
	const uint64_t limit = identity_rate_limit(v, &identity);

	if (limit == 0 || user.len == SLOT_USER_BYTES - 1)
		return row_literal(NULL);
	return row_number((int64_t) limit);
}

/* A rate with one decimal, so that it reaches 0 after the traffic has ended. */
static RowValue
row_rate(float rate)
{
	return row_real(round((double) rate * 10) / 10);
}
