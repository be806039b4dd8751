/*
 * t_pgsession.c
 *    PostgreSQL's protocol: login, both kinds of queries, errors, limits, and
 *    the end.
 *
 * pg_client.h tells how the answers are written down.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "console/pgwire/pgnames.h"

#include "guc_double.h"
#include "pg_client.h"

#define SSL_REQUEST BYTES_LITERAL("\0\0\0\x08\x04\xd2\x16\x2f")
#define GSS_REQUEST BYTES_LITERAL("\0\0\0\x08\x04\xd2\x16\x30")

static const PgConn local = {.is_local = true, .pid = 42, .cancel_key = 7};
static PgClient client;
static Buf message;

/* ---- messages of the client ---- */

/* fields: texts with their final zero bytes, and numbers, as one literal */
static void
put(char type, Bytes fields)
{
	size_t begin = pgmessage_begin(&message, type);

	buf_append(&message, fields.data, fields.len);
	pgmessage_end(&message, begin);
}

#define PUT(type, fields) put(type, BYTES_LITERAL(fields))

/* Send what was put, and return the answers. */
static const char *
ask(void)
{
	client_send(&client, buf_bytes(&message), 0);
	message.len = 0;
	return client_read(&client);
}

static const char *
query(const char *text)
{
	put('Q', bytes_make(text, strlen(text) + 1));
	return ask();
}

static void
put_startup(uint32_t version, Bytes parameters)
{
	buf_put_u32be(&message, (uint32_t) parameters.len + 9);
	buf_put_u32be(&message, version);
	buf_append(&message, parameters.data, parameters.len);
	buf_put_u8(&message, 0);
}

static void
open_as(const PgConn *conn, Bytes parameters)
{
	client_open(&client, conn);
	put_startup(0x30000, parameters);
}

/* A session that is logged in. */
static int
set_up(void **state)
{
	open_as(&local, BYTES_LITERAL("user\0guest\0"));
	assert_non_null(strstr(ask(), " Z(I)"));
	return 0;
}

static int
tear_down(void **state)
{
	client_close(&client);
	buf_free(&message);
	assert_int_equal(doubled.nprepared + doubled.nportals + doubled.nsessions,
					 0);
	memset(&doubled, 0, sizeof(doubled));
	return 0;
}

static bool
has_ended(void)
{
	return pgsession_is_over(client.session) &&
		   !pgsession_receive(client.session, BYTES_LITERAL("x"));
}

/* ---- connecting ---- */

static void
test_greeting(void **state)
{
	open_as(
		&local,
		BYTES_LITERAL(
			"user\0guest\0database\0x\0application_name\0psql\0nonsense\0\xff\0"));
	assert_false(pgsession_has_succeeded(client.session));
	assert_string_equal(
		ask(),
		"R(0) S(server_version=15.0 (Claviger)) S(server_encoding=UTF8) S(client_encoding=UTF8) "
		"S(DateStyle=ISO, MDY) S(IntervalStyle=postgres) S(TimeZone=UTC) S(integer_datetimes=on) "
		"S(standard_conforming_strings=on) S(default_transaction_read_only=off) S(in_hot_standby=off) "
		"S(is_superuser=off) S(session_authorization=guest) K(42,7) S(application_name=psql) Z(I)");
	assert_true(pgsession_has_succeeded(client.session));
	assert_string_equal(query("set application_name other"),
						"C(SET) S(application_name=other) Z(I)");
	PUT('X', "");
	assert_string_equal(ask(), "");
	assert_true(has_ended());
}

static void
test_options(void **state)
{
	open_as(
		&local,
		BYTES_LITERAL(
			"user\0guest\0options\0-c application_name=a\\ b --statement-timeout=5s -x\0"));
	assert_non_null(strstr(ask(), "S(application_name=a b)"));
	assert_string_equal(query("show statement_timeout"),
						"T(setting:25) D(5s) C(SELECT 1) Z(I)");
}

static void
test_newer_protocol(void **state)
{
	client_open(&client, &local);
	put_startup(0x30002, BYTES_LITERAL("user\0guest\0_pq_.wish\0on\0"));
	client_send(&client, buf_bytes(&message), 0);
	message.len = 0;
	/* version 3.0, and the one extension that is not supported */
	assert_memory_equal(client.answer.data,
						"v\0\0\0\x16\0\3\0\0\0\0\0\1_pq_.wish\0R", 24);
}

static void
test_bad_startups(void **state)
{
	static const struct
	{
		Bytes packet;
		const char *answer;
	} cases[] = {
		{BYTES_LITERAL("\0\0\0\7"),
		 "E(FATAL 08P01 invalid length of startup packet)"},
		{BYTES_LITERAL("\0\0\x27\x11"),
		 "E(FATAL 08P01 invalid length of startup packet)"},
		{BYTES_LITERAL("GET / HTTP/1.1\r\n"),
		 "E(FATAL 08P01 invalid length of startup packet)"},
		{BYTES_LITERAL("\0\0\0\x09\0\2\0\0\0"),
		 "E(FATAL 0A000 unsupported frontend protocol 2.0: server supports 3.0)"},
		{BYTES_LITERAL("\0\0\0\x09\0\3\0\0\0"),
		 "E(FATAL 28000 no user name specified in startup packet)"},
		{BYTES_LITERAL("\0\0\0\x0d\0\3\0\0user\0"),
		 "E(FATAL 08P01 invalid startup packet layout: expected terminator as last byte)"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		client_open(&client, &local);
		client_send(&client, cases[i].packet, 0);
		assert_string_equal(client_read(&client), cases[i].answer);
		assert_true(has_ended());
		if (i + 1 < lengthof(cases))
			client_close(&client);
	}
}

static int32_t canceled_pid;
static uint32_t canceled_key;

static void
note_cancel(int32_t pid, uint32_t key)
{
	canceled_pid = pid;
	canceled_key = key;
}

static void
test_cancel_request(void **state)
{
	PgConn conn = local;

	conn.cancel = note_cancel;
	client_open(&client, &conn);
	client_send(
		&client,
		BYTES_LITERAL("\0\0\0\x10\x04\xd2\x16\x2e\0\0\0\x2a\x01\x02\x03\x04"),
		0);
	assert_int_equal(canceled_pid, 42);
	assert_int_equal(canceled_key, 0x01020304);
	assert_int_equal(client.answer.len, 0);
	assert_true(has_ended());
}

/* Each request for encryption gets one byte, and may come once. */
static void
test_no_encryption(void **state)
{
	client_open(&client, &local);
	client_send(&client, GSS_REQUEST, 3);
	client_send(&client, SSL_REQUEST, 1);
	assert_int_equal(client.answer.len, 2);
	assert_memory_equal(client.answer.data, "NN", 2);
	client.answer.len = 0;
	client_send(&client, SSL_REQUEST, 0);
	assert_string_equal(client_read(&client),
						"E(FATAL 08P01 encryption was requested twice)");
}

static void
test_passwords(void **state)
{
	open_as(&local, BYTES_LITERAL("user\0alice\0"));
	assert_string_equal(ask(), "R(3)");
	doubled.pends_each = 2;
	PUT('p', "secret\0");
	assert_non_null(strstr(ask(), "Z(I)"));
	client_close(&client);

	open_as(&local, BYTES_LITERAL("user\0alice\0"));
	assert_string_equal(ask(), "R(3)");
	PUT('p', "Secret\0");
	assert_string_equal(ask(), "E(FATAL 28P01 password authentication failed)");
	assert_true(has_ended());
	client_close(&client);

	/* nothing but a password may come */
	open_as(&local, BYTES_LITERAL("user\0alice\0"));
	assert_string_equal(ask(), "R(3)");
	assert_string_equal(query("count 1"), "E(FATAL 08P01 expected a password)");
}

/* A password is not even asked for where others could read it. */
static void
test_password_in_clear(void **state)
{
	open_as(&(PgConn) {.offers_tls = true}, BYTES_LITERAL("user\0alice\0"));
	client_send(&client, buf_bytes(&message), 0);
	message.len = 0;
	assert_non_null(
		memmem(client.answer.data, client.answer.len, "sslmode=require", 15));
	assert_string_equal(
		client_read(&client),
		"E(FATAL 28000 the connection is not encrypted, so a password could be intercepted)");
}

static void
test_without_certificate(void **state)
{
	open_as(&(PgConn) {.is_local = true, .lacks_certificate = true},
			BYTES_LITERAL("user\0alice\0"));
	client_send(&client, buf_bytes(&message), 0);
	message.len = 0;
	assert_string_equal(
		client_read(&client),
		"E(FATAL 28000 the server requires a certificate from every client)");
}

static void
test_login_timeout(void **state)
{
	int64_t begun_ms = clock_coarse_ms();
	int64_t end;

	open_as(&local, BYTES_LITERAL("user\0alice\0"));
	assert_string_equal(ask(), "R(3)");
	end = pgsession_next_timer_ms(client.session);
	assert_in_range(end, begun_ms + guc_handshake_timeout,
					clock_coarse_ms() + guc_handshake_timeout);
	pgsession_on_timer(client.session, end - 1);
	client_pump(&client);
	assert_string_equal(client_read(&client), "");
	pgsession_on_timer(client.session, end);
	client_pump(&client);
	assert_string_equal(
		client_read(&client),
		"E(FATAL 57014 canceling authentication due to timeout)");
}

/* ---- simple queries ---- */

static void
test_simple(void **state)
{
	assert_string_equal(query("count 2"), "T(n:20) D(1) D(2) C(SELECT 2) Z(I)");
	assert_string_equal(query("begin; count 1;  "),
						"C(BEGIN) T(n:20) D(1) C(SELECT 1) Z(T)");
	assert_string_equal(query("commit"), "C(COMMIT) Z(I)");
	/* how clients ask whether the server is alive */
	assert_string_equal(query(""), "I Z(I)");
	assert_string_equal(query(" ; "), "I Z(I)");
	assert_string_equal(
		query("types"),
		"T(b:16,i2:21,i4:23,i8:20,f:701,t:25,raw:17,at:1184,list:1009,none:25) "
		"D(t,-2,70000,5000000000,1.5,k\\c3\\a4se,\\x00ff,2024-02-29 12:34:56.5+00,{a,NULL},x) "
		"D(NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL) C(SELECT 2) Z(I)");
}

static void
test_simple_errors(void **state)
{
	/*
	 * the position counts characters of the whole text, not bytes of the
	 * statement
	 */
	assert_string_equal(
		query("begin; show \xc3\xa4;fail 3; count 1"),
		"C(BEGIN) T(setting:25) D() C(SELECT 1) E(ERROR 42601 syntax error @17) Z(E)");
	assert_string_equal(query("rollback"), "C(ROLLBACK) Z(I)");
	assert_string_equal(query("echo $1"),
						"E(ERROR 42P02 there is no parameter $1) Z(I)");
	assert_string_equal(
		query("count \xff"),
		"E(ERROR 22021 invalid byte sequence for encoding \"UTF8\": 0xff) Z(I)");
	PUT('Q', "count 1");
	assert_string_equal(ask(), "E(ERROR 08P01 invalid message format) Z(I)");
	PUT('F', "");
	assert_string_equal(
		ask(),
		"E(ERROR 0A000 the function call protocol is not supported) Z(I)");
}

static void
test_copy(void **state)
{
	assert_string_equal(
		query("copy"),
		"H(10) d(t\t-2\t70000\t5000000000\t1.5\tk\xc3\xa4se\t\\\\x00ff\t2024-02-29 12:34:56.5+00\t{a,NULL}\tx\n) "
		"d(\\N\t\\N\t\\N\t\\N\t\\N\t\\N\t\\N\t\\N\t\\N\t\\N\n) c C(COPY 2) Z(I)");
}

/* ---- extended queries ---- */

static void
test_pipeline(void **state)
{
	PUT('P', "s\0echo $1 $2\0\0\2\0\0\0\x19\0\0\0\x14");
	PUT('D', "Ss\0");
	PUT('B', "\0s\0\0\2\0\0\0\1\0\2\0\0\0\1a\0\0\0\x08\0\0\0\0\0\0\1\0\0\0");
	PUT('D', "P\0");
	PUT('E', "\0\0\0\0\0");
	PUT('P', "\0count 1\0\0\0");
	PUT('B', "\0\0\0\0\0\0\0\1\0\1");
	PUT('D', "P\0");
	PUT('E', "\0\0\0\0\0");
	PUT('H', "");
	PUT('C', "Ss\0");
	PUT('C', "Pnone\0");
	PUT('S', "");
	assert_string_equal(
		ask(),
		"1 t(25,20) T(e1:25,e2:25) 2 T(e1:25,e2:25) D(a,256) C(SELECT 1) "
		"1 2 T(n:20b) D(\\0\\0\\0\\0\\0\\0\\0\\1) C(SELECT 1) 3 3 Z(I)");
}

/*
 * The JDBC driver leaves out Describe when it knows the columns, and wants some
 * of them in binary.
 */
static void
test_mixed_formats(void **state)
{
	PUT('P', "S_1\0types\0\0\0");
	PUT('B', "\0S_1\0\0\0\0\0\0\x0a\0\0\0\1\0\1\0\1\0\0\0\0\0\1\0\1\0\0\0\0");
	PUT('E', "\0\0\0\0\1");
	PUT('S', "");
	assert_string_equal(
		ask(),
		"1 2 D(t,\\ff\\fe,\\0\\1\\11p,\\0\\0\\0\\1*\\5\\f2\\0,1.5,k\\c3\\a4se,\\0\\ff,"
		"\\0\\2\\b5\\83An\\1d ,{a,NULL},x) s Z(I)");
}

static void
test_skip_to_sync(void **state)
{
	PUT('P', "\0fail 2\0\0\0");
	PUT('B', "\0\0\0\0\0\0\0\0");
	PUT('E', "\0\0\0\0\0");
	PUT('Q', "count 1\0");
	assert_string_equal(ask(), "E(ERROR 42601 syntax error @2)");
	PUT('S', "");
	PUT('Q', "count 1\0");
	assert_string_equal(ask(), "Z(I) T(n:20) D(1) C(SELECT 1) Z(I)");
}

static void
test_suspended(void **state)
{
	(void) query("begin");
	PUT('P', "\0count 5\0\0\0");
	PUT('B', "c\0\0\0\0\0\0\0\0");
	PUT('E', "c\0\0\0\0\2");
	PUT('S', "");
	assert_string_equal(ask(), "1 2 D(1) D(2) s Z(T)");
	PUT('E', "c\0\0\0\0\2");
	PUT('E', "c\0\0\0\0\2");
	PUT('E', "c\0\0\0\0\2");
	PUT('S', "");
	assert_string_equal(
		ask(),
		"D(3) D(4) s D(5) C(SELECT 1) E(ERROR 55000 portal \"c\" cannot be run) Z(E)");
	/* the end of the transaction closes all portals */
	assert_string_equal(query("rollback"), "C(ROLLBACK) Z(I)");
	assert_int_equal(doubled.nportals, 0);
}

static void
test_empty_and_copy(void **state)
{
	PUT('P', "\0\0\0\0");
	PUT('D', "S\0");
	PUT('B', "\0\0\0\0\0\0\0\0");
	PUT('E', "\0\0\0\0\0");
	PUT('P', "\0copy csv\0\0\0");
	PUT('D', "S\0");
	PUT('B', "\0\0\0\0\0\0\0\0");
	PUT('E', "\0\0\0\0\1");
	PUT('S', "");
	assert_string_equal(
		ask(),
		"1 t() n 2 I 1 t() n 2 H(10) d(b,i2,i4,i8,f,t,raw,at,list,none\n) "
		"d(t,-2,70000,5000000000,1.5,k\xc3\xa4se,\\x00ff,2024-02-29 12:34:56.5+00,\"{a,NULL}\",x\n) "
		"d(,,,,,,,,,\n) c C(COPY 2) Z(I)");
}

static void
test_extended_errors(void **state)
{
	static const struct
	{
		char type;
		Bytes fields;
		const char *answer;
	} cases[] = {
		{'P', BYTES_LITERAL("s\0count 1\0\0\0"),
		 "E(ERROR 42P05 prepared statement \"s\" already exists) Z(I)"},
		{'P', BYTES_LITERAL("x\0count 1\0\0\2\0\0\0\0"),
		 "E(ERROR 08P01 invalid message format) Z(I)"},
		{'B', BYTES_LITERAL("\0x\0\0\0\0\0\0\0"),
		 "E(ERROR 26000 prepared statement \"x\" does not exist) Z(I)"},
		{'B', BYTES_LITERAL("\0s\0\0\0\0\0\0\0"),
		 "E(ERROR 08P01 bind message supplies 0 parameters, but prepared statement \"s\" requires 1) Z(I)"},
		{'B', BYTES_LITERAL("\0s\0\0\0\0\1\0\0\0\5a\0\0"),
		 "E(ERROR 08P01 invalid message format) Z(I)"},
		{'B', BYTES_LITERAL("\0s\0\0\1\0\2\0\1\0\0\0\1a\0\0"),
		 "E(ERROR 08P01 invalid message format) Z(I)"},
		{'B', BYTES_LITERAL("\0s\0\0\0\0\1\0\0\0\1\0\0\0"),
		 "E(ERROR 22021 invalid byte sequence for encoding \"UTF8\": 0x00) Z(I)"},
		{'B', BYTES_LITERAL("\0s\0\0\1\0\1\0\1\0\0\0\1a\0\0"),
		 "E(ERROR 22P03 incorrect binary data format in bind parameter 1) Z(I)"},
		{'B', BYTES_LITERAL("\0s\0\0\0\0\1\0\0\0\1a\0\2\0\0\0\0"),
		 "E(ERROR 08P01 bind message has 2 result formats but query has 1 columns) Z(I)"},
		{'D', BYTES_LITERAL("Px\0"),
		 "E(ERROR 34000 portal \"x\" does not exist) Z(I)"},
		{'D', BYTES_LITERAL("Xx\0"),
		 "E(ERROR 08P01 invalid message format) Z(I)"},
		{'E', BYTES_LITERAL("x\0\0\0\0\0"),
		 "E(ERROR 34000 portal \"x\" does not exist) Z(I)"},
		{'E', BYTES_LITERAL("x"), "E(ERROR 08P01 invalid message format) Z(I)"},
	};

	/* a parameter of type int4 */
	PUT('P', "s\0echo $1\0\0\1\0\0\0\x17");
	assert_string_equal(ask(), "1");
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		put(cases[i].type, cases[i].fields);
		PUT('S', "");
		assert_string_equal(ask(), cases[i].answer);
	}
}

/* Names that the statements of execute.h and the protocol share. */
static void
test_deallocate_and_cursors(void **state)
{
	PUT('P', "s\0count 1\0\0\0");
	PUT('P', "d\0deallocate all\0\0\0");
	PUT('B', "\0d\0\0\0\0\0\0\0");
	PUT('E', "\0\0\0\0\0");
	PUT('D', "Ss\0");
	PUT('S', "");
	assert_string_equal(
		ask(),
		"1 1 2 C(DEALLOCATE) E(ERROR 26000 prepared statement \"s\" does not exist) Z(I)");

	assert_string_equal(query("begin; declare srv"),
						"C(BEGIN) C(DECLARE) Z(T)");
	PUT('D', "Psrv\0");
	PUT('S', "");
	assert_string_equal(
		ask(),
		"T(b:16,i2:21,i4:23,i8:20,f:701,t:25,raw:17,at:1184,list:1009,none:25) Z(T)");
}

static void
test_limits(void **state)
{
	Buf fields;

	for (int i = 0; i <= PGNAMES_MAX_STATEMENTS; i++)
	{
		char name[32];

		buf_init(&fields, NULL);
		snprintf(name, sizeof(name), "s%d", i);
		pgmessage_put_text(&fields, name);
		buf_append(&fields, "count 1\0\0", 10);
		put('P', buf_bytes(&fields));
		buf_free(&fields);
		assert_string_equal(
			ask(),
			i < PGNAMES_MAX_STATEMENTS ?
				"1" :
				"E(ERROR 54000 too many prepared statements and portals are open)");
	}
	PUT('S', "");
	assert_string_equal(ask(), "Z(I)");
	assert_string_equal(query("deallocate all"), "C(DEALLOCATE) Z(I)");
	assert_int_equal(doubled.nprepared, 0);
}

/* The session goes on, and keeps nothing of the long message. */
static void
test_long_message(void **state)
{
	static char text[2 * 1024 * 1024];

	memset(text, 'x', sizeof(text) - 1);
	assert_string_equal(
		query(text),
		"E(ERROR 54000 the message is longer than 1048576 bytes) Z(I)");
	assert_string_equal(query("count 1"), "T(n:20) D(1) C(SELECT 1) Z(I)");
	client_send(&client, BYTES_LITERAL("Q\x7f\xff\xff\xff"), 0);
	assert_string_equal(client_read(&client),
						"E(FATAL 08P01 invalid message type or length)");
	assert_true(has_ended());
}

/* ---- waiting ---- */

/*
 * However the input is cut, and whatever has to wait, the answers are the same.
 */
static void
test_interruptions(void **state)
{
	char *expected = NULL;

	for (uint32_t round = 0; round < 4 * 4 * 4; round++)
	{
		const char *answer;

		doubled.pends_each = round % 4 == 0 ? 0 : round % 4 + 1;
		doubled.pauses_each = round / 4 % 4 == 0 ? 0 : round / 4 % 4 + 1;
		PUT('Q', "count 3; begin; types; copy csv; fail 2\0");
		PUT('Q', "rollback\0");
		PUT('P', "\0count 20000\0\0\0");
		PUT('B', "\0\0\0\0\0\0\0\0");
		PUT('E', "\0\0\0\x3a\x98");
		PUT('E', "\0\0\0\0\0");
		PUT('E', "\0\0\0\0\0");
		PUT('E', "\0\0\0\0\0");
		PUT('S', "");
		client_send(&client, buf_bytes(&message), round / 16);
		message.len = 0;
		answer = client_read(&client);
		if (expected == NULL)
			expected = strdup(answer);
		assert_string_equal(answer, expected);
	}
	assert_non_null(strstr(expected, "D(15000) s D(15001)"));
	assert_non_null(strstr(expected, "D(20000) C(SELECT 5000) E(ERROR 55000"));
	free(expected);
}

/*
 * A client that does not read holds up its statement, and no memory is filled.
 */
static void
test_back_pressure(void **state)
{
	const char *answer = query("count 100000; count 100000");

	assert_non_null(strstr(answer, "D(100000) C(SELECT 100000) T(n:20) D(1)"));
	assert_in_range(client.largest, 256 * 1024, 256 * 1024 + 100);
}

static void
test_cancel(void **state)
{
	/* a cancel that comes too late does nothing */
	pgsession_cancel(client.session);
	assert_string_equal(query("count 1; hang; count 1"),
						"T(n:20) D(1) C(SELECT 1)");
	pgsession_cancel(client.session);
	client_pump(&client);
	assert_string_equal(
		client_read(&client),
		"E(ERROR 57014 canceling statement due to user request) Z(I)");

	/*
	 * between two statements of a text: the rows of the first just fill the
	 * output
	 */
	PUT('Q', "count 17077; count 1\0");
	assert_true(pgsession_receive(client.session, buf_bytes(&message)));
	message.len = 0;
	assert_in_range(pgsession_pull(client.session).len, 256 * 1024,
					256 * 1024 + 50);
	assert_int_equal(doubled.nportals, 0);
	pgsession_cancel(client.session);
	client_pump(&client);
	assert_string_equal(
		client_read(&client),
		"E(ERROR 57014 canceling statement due to user request) Z(I)");
}

/* Whatever is in a message for people, it is valid UTF-8. */
static void
test_clean_texts(void **state)
{
	char text[700] = "show";
	Buf fields;

	for (size_t i = 0; i < 300; i++)
		strcat(text, "\xc3\xa4");
	buf_init(&fields, NULL);
	buf_put_u8(&fields, 'S');
	pgmessage_put_text(&fields, text);
	put('D', buf_bytes(&fields));
	buf_free(&fields);
	client_send(&client, buf_bytes(&message), 0);
	message.len = 0;
	assert_non_null(
		memmem(client.answer.data, client.answer.len, "\xc3\xa4?\0", 4));
}

static void
test_statement_timeout(void **state)
{
	int64_t begun_ms = clock_coarse_ms();
	int64_t end;

	assert_int_equal(pgsession_next_timer_ms(client.session), -1);
	(void) query("set statement_timeout 2min");
	assert_string_equal(query("hang"), "");
	end = pgsession_next_timer_ms(client.session);
	assert_in_range(end, begun_ms + 120000, clock_coarse_ms() + 120000);
	pgsession_on_timer(client.session, end);
	client_pump(&client);
	assert_string_equal(
		client_read(&client),
		"E(ERROR 57014 canceling statement due to statement timeout) Z(I)");
	assert_int_equal(pgsession_next_timer_ms(client.session), -1);
}

static void
test_shutdown(void **state)
{
	assert_string_equal(query("hang"), "");
	pgsession_shutdown(client.session);
	client_pump(&client);
	assert_string_equal(client_read(&client), "");
	pgsession_cancel(client.session);
	client_pump(&client);
	assert_string_equal(
		client_read(&client),
		"E(ERROR 57014 canceling statement due to user request) Z(I) "
		"E(FATAL 57P01 terminating connection due to administrator command)");
	assert_true(has_ended());
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(test_greeting, tear_down),
		cmocka_unit_test_teardown(test_options, tear_down),
		cmocka_unit_test_teardown(test_newer_protocol, tear_down),
		cmocka_unit_test_teardown(test_bad_startups, tear_down),
		cmocka_unit_test_teardown(test_cancel_request, tear_down),
		cmocka_unit_test_teardown(test_no_encryption, tear_down),
		cmocka_unit_test_teardown(test_passwords, tear_down),
		cmocka_unit_test_teardown(test_password_in_clear, tear_down),
		cmocka_unit_test_teardown(test_without_certificate, tear_down),
		cmocka_unit_test_teardown(test_login_timeout, tear_down),
		cmocka_unit_test_setup_teardown(test_simple, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_simple_errors, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_copy, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_pipeline, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_mixed_formats, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_skip_to_sync, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_suspended, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_empty_and_copy, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_extended_errors, set_up,
										tear_down),
		cmocka_unit_test_setup_teardown(test_deallocate_and_cursors, set_up,
										tear_down),
		cmocka_unit_test_setup_teardown(test_limits, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_long_message, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_interruptions, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_back_pressure, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_cancel, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_clean_texts, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_statement_timeout, set_up,
										tear_down),
		cmocka_unit_test_setup_teardown(test_shutdown, set_up, tear_down),
	};

	return cmocka_run_group_tests_name("pgsession", tests, NULL, NULL);
}
