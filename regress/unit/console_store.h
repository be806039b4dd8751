/*
 * console_store.h
 *    What the tests of the console's engine share: a store with some people,
 *    and queries.
 *
 * Each helper is static inline, so that a test need not use all of them.
 */
#ifndef CONSOLE_STORE_H
#define CONSOLE_STORE_H

#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "console/sqlexec.h"
#include "net/tls/expiry.h"
#include "request/callhistory.h"
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "storage/ipc/namedcounter.h"
#include "subsystem_doubles.h"
#include "unit_auth.h"

static StorePinWord words[STORE_WORDS_PER_PROCESS];
static MemContext *mcx;
static SqlExec *engine;
static ConsoleError error;
static Identity nobody = {.kind = IDENTITY_NONE};
static Identity reader; /* who asks */

static inline StorePinWord *
get_word(uint32_t i)
{
	return &words[i];
}

static inline void
put_with_lease(Bytes key, Bytes value, int64_t lease)
{
	PutOp op = {.key = key, .value = value, .lease = lease};
	MvccSink sink = {0};
	MvccWrite w;

	mvcc_write_begin(&w, store_draft(), &sink, mcx);
	assert_int_equal(mvcc_put(&w, &op, NULL), ERR_NONE);
	mvcc_write_end(&w);
}

static inline void
put(const char *key, const char *value)
{
	put_with_lease(bytes_from_cstr(key), bytes_from_cstr(value), 0);
	store_publish();
}

static inline void
del(const char *key)
{
	DeleteOp op = {.range = keyrange_make(bytes_from_cstr(key), BYTES_EMPTY)};
	MvccSink sink = {0};
	MvccWrite w;

	mvcc_write_begin(&w, store_draft(), &sink, mcx);
	mvcc_delete_range(&w, &op, NULL);
	mvcc_write_end(&w);
	store_publish();
}

static const ControlSizes sizes = {
	.nslots = 4, .max_connections = 4, .max_request_bytes = 100000};

static inline int
setup(void **state)
{
	Subsystem subsystems[SUBSYSTEM_COUNT];

	memcpy(subsystems, double_subsystems, sizeof(subsystems));
	subsystems[SUBSYSTEM_NAMED_COUNTERS] = (Subsystem) {
		namedcounter_shmem_size, namedcounter_shmem_init, NULL, NULL};
	subsystems[SUBSYSTEM_CALL_HISTORY] = (Subsystem) {
		callhistory_shmem_size, callhistory_shmem_init, NULL, NULL};
	subsystems[SUBSYSTEM_VALIDITY] =
		(Subsystem) {expiry_shmem_size, expiry_shmem_init, NULL, NULL};
	guc_init_defaults();
	assert_true(control_create(&sizes, subsystems));
	unit_store_open();
	store_set_pin_words(get_word, lengthof(words));
	store_set_own_pin_word(&words[0]);
	store_set_own_hold_words(&words[1]);
	mvcc_compact_resume(store_draft());
	store_publish();
	mcx = mcx_create(NULL, "test");
	reader = nobody;
	sqlexec_prepare_process();
	engine = sqlexec_open(&error);
	if (engine == NULL)
		fail_msg("%s", error.message);
	return 0;
}

static inline int
teardown(void **state)
{
	sqlexec_close(engine);
	store_set_pin_words(NULL, 0);
	store_destroy();
	control_destroy();
	mcx_destroy(mcx);
	return 0;
}

/* ---- queries ---- */

static inline const char *
bytes_text(Bytes bytes)
{
	return mcx_strndup(mcx, bytes.data, bytes.len);
}

static inline SqlExecQuery *
prepare(const char *sql, Statement *statement)
{
	const Statement *parsed =
		sql_parse(bytes_from_cstr(sql), NULL, 0, mcx, &error);

	Assert(parsed != NULL);
	*statement = *parsed;
	return sqlexec_prepare(engine, statement, mcx, &error);
}

static inline void
put_row(Buf *out, const ConsoleValue *values, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
	{
		const Bytes text = values[i].is_null ? B("-") : values[i].text;

		buf_printf(out, "%s", i > 0 ? "|" : out->len > 0 ? " " : "");
		buf_append(out, text.data, text.len);
	}
}

/* The rows as "a|b c|d"; NULL is "-".  An error is "SQLSTATE message". */
static inline const char *
answer_to(Statement *statement, const char *parameter)
{
	SqlExecQuery *query = sqlexec_prepare(engine, statement, mcx, &error);
	const ConsoleValue given = {.text = bytes_from_cstr(parameter)};
	const SqlExecReader who = {.user = "tester", .identity = &reader};
	const ConsoleValue *values;
	SqlExecStep step = SQLEXEC_FAILED;
	Buf out;

	buf_init(&out, mcx);
	if (query != NULL &&
		sqlexec_begin(query, &who, &given, parameter != NULL, &error))
	{
		while ((step = sqlexec_next(query, &values, &error)) == SQLEXEC_ROW ||
			   step == SQLEXEC_PAUSE)
		{
			if (step == SQLEXEC_ROW)
				put_row(&out, values, statement->ncolumns);
		}
		sqlexec_end(query);
	}
	if (query != NULL)
		sqlexec_forget(query);
	if (step == SQLEXEC_FAILED)
		return mcx_printf(mcx, "%s %s", error.sqlstate, error.message);
	buf_put_u8(&out, 0);
	return (const char *) out.data;
}

static inline const char *
ask_with(const char *sql, const char *parameter)
{
	Statement *statement =
		sql_parse(bytes_from_cstr(sql), NULL, 0, mcx, &error);

	if (statement == NULL)
		return mcx_printf(mcx, "%s %s", error.sqlstate, error.message);
	return statement->sqlite == NULL ? "" : answer_to(statement, parameter);
}

static inline const char *
ask(const char *sql)
{
	return ask_with(sql, NULL);
}

#define assert_rows(sql, rows) assert_string_equal(ask(sql), rows)

/* what follows SELECT, and its answer */
typedef struct Case
{
	const char *expression;
	const char *result;
} Case;

static inline size_t
count_wrong(const Case *cases, size_t n)
{
	size_t nwrong = 0;

	for (size_t i = 0; i < n; i++)
	{
		const char *answer =
			ask(mcx_printf(mcx, "SELECT %s", cases[i].expression));

		if (strcmp(answer, cases[i].result) != 0)
		{
			fprintf(stderr, "%.200s: %s, expected %s\n", cases[i].expression,
					answer, cases[i].result);
			nwrong++;
		}
	}
	return nwrong;
}

#define check(cases, n) assert_int_equal(count_wrong(cases, n), 0)

/* ---- users ---- */

static inline void
become(const char *user)
{
	reader = (Identity) {.kind = IDENTITY_NONE};
	if (user != NULL)
		reader = (Identity) {
			.kind = IDENTITY_TOKEN,
			.user = bytes_from_cstr(user),
			.cred_rev =
				auth_user(store_draft(), bytes_from_cstr(user))->cred_rev};
}

/*
 * root; alice, who may read /a/ and has the role app; bob, who may see the
 * server
 */
static inline void
add_people(void)
{
	add_user("alice");
	add_user("bob");
	add_role("app");
	add_role("other");
	add_role(AUTH_ROLE_STATUS);
	give_role("alice", "app");
	give_role("bob", AUTH_ROLE_STATUS);
	give_perm("app", PERM_READ, B("/a/"), B("/a0"));
	give_perm("app", PERM_READWRITE, B("it's"), BYTES_EMPTY);
	give_perm("other", PERM_WRITE, B("x"), B("z"));
	give_perm("other", PERM_WRITE, B("\xff"), OPEN_END);
	enable_auth();
	store_publish();
}

#endif /* CONSOLE_STORE_H */
