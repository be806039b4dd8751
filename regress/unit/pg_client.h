/*
 * pg_client.h
 *    The other side of console/pgsession.h: sends messages, and writes down the
 *    answers.
 *
 * An answer is written as its type, and its fields where they matter:
 *
 *  S(TimeZone=UTC)  T(n:20)  D(1,NULL)  C(SELECT 1)
 *  E(ERROR 42601 syntax error @3)  Z(I)
 */
#ifndef PG_CLIENT_H
#define PG_CLIENT_H

#include "console/pgsession.h"
#include "console/pgwire/pgmessage.h"
#include "utils/clock.h"

#include "execute_double.h"

typedef struct PgClient
{
	MemContext *mcx;
	PgSession *session;
	Buf answer; /* bytes that are not written down yet */
	Buf text;
	size_t largest; /* bytes of a pull */
} PgClient;

static inline void
client_open(PgClient *client, const PgConn *conn)
{
	*client = (PgClient) {.mcx = mcx_create(NULL, "client")};
	client->session = pgsession_create(client->mcx, conn);
	buf_init(&client->answer, NULL);
	buf_init(&client->text, NULL);
}

static inline void
client_close(PgClient *client)
{
	pgsession_destroy(client->session);
	buf_free(&client->answer);
	buf_free(&client->text);
	mcx_destroy(client->mcx);
}

/* What the event loop of a backend does, until nothing moves any more. */
static inline void
client_pump(PgClient *client)
{
	for (;;)
	{
		Bytes out = pgsession_pull(client->session);
		int64_t next = pgsession_next_timer_ms(client->session);

		buf_append(&client->answer, out.data, out.len);
		client->largest = size_max(client->largest, out.len);
		if (out.len > 0)
			continue;
		if (doubled.is_waiting)
			double_resume();
		else if (next >= 0 && next <= clock_coarse_ms())
			pgsession_on_timer(client->session, clock_coarse_ms());
		else
			return;
	}
}

/* In pieces of so many bytes; 0: at once. */
static inline void
client_send(PgClient *client, Bytes data, size_t piece)
{
	piece = piece == 0 ? size_max(data.len, 1) : piece;
	for (size_t at = 0; at < data.len; at += piece)
	{
		if (!pgsession_receive(
				client->session,
				bytes_make(data.data + at, size_min(piece, data.len - at))))
			break;
		client_pump(client);
	}
	client_pump(client);
}

static inline void
client_write_bytes(Buf *text, Bytes bytes)
{
	for (size_t i = 0; i < bytes.len; i++)
		if (bytes.data[i] < 32 || bytes.data[i] > 126)
			buf_printf(text, "\\%x", bytes.data[i]);
		else
			buf_put_u8(text, bytes.data[i]);
}

static inline void
client_write_fields(Buf *text, char type, Cursor cur)
{
	const char *name = "";
	const char *value = "";
	uint16_t n = 0;
	uint32_t word = 0;
	Bytes bytes;

	switch (type)
	{
		case 'S':
			(void) (pgmessage_get_text(&cur, &name) &&
					pgmessage_get_text(&cur, &value));
			buf_printf(text, "%s=%s", name, value);
			break;
		case 'T':
			(void) cursor_get_u16be(&cur, &n);
			for (uint16_t i = 0; i < n; i++)
			{
				(void) (pgmessage_get_text(&cur, &name) &&
						cursor_get_raw(&cur, 6, &bytes) &&
						cursor_get_u32be(&cur, &word) &&
						cursor_get_raw(&cur, 8, &bytes));
				buf_printf(text, "%s%s:%u%s", i > 0 ? "," : "", name, word,
						   bytes.data[7] ? "b" : "");
			}
			break;
		case 'D':
			(void) cursor_get_u16be(&cur, &n);
			for (uint16_t i = 0; i < n; i++)
			{
				(void) cursor_get_u32be(&cur, &word);
				buf_printf(text, i > 0 ? "," : "");
				if (word == UINT32_MAX)
					buf_printf(text, "NULL");
				else if (cursor_get_raw(&cur, word, &bytes))
					client_write_bytes(text, bytes);
			}
			break;
		case 't':
			(void) cursor_get_u16be(&cur, &n);
			for (uint16_t i = 0; i < n && cursor_get_u32be(&cur, &word); i++)
				buf_printf(text, "%s%u", i > 0 ? "," : "", word);
			break;
		case 'E':
			while (cursor_get_raw(&cur, 1, &bytes) && bytes.data[0] != 0 &&
				   pgmessage_get_text(&cur, &value))
				if (strchr("VDH", bytes.data[0]) == NULL)
					buf_printf(text, "%s%s%s", bytes.data[0] == 'S' ? "" : " ",
							   bytes.data[0] == 'P' ? "@" : "", value);
			break;
		case 'R':
		case 'K':
		case 'v':
			while (cursor_get_u32be(&cur, &word))
				buf_printf(text, "%s%u", n++ > 0 ? "," : "", word);
			break;
		case 'H':
			(void) (cursor_get_raw(&cur, 1, &bytes) &&
					cursor_get_u16be(&cur, &n));
			buf_printf(text, "%u", n);
			break;
		default:
			/* texts with or without an end; COPY's lines end themselves */
			buf_printf(text, "%.*s", (int) cursor_left(&cur),
					   (const char *) cur.pos);
			break;
	}
}

/* The answers since the last call; good until the next one. */
static inline const char *
client_read(PgClient *client)
{
	Cursor cur = cursor_make(buf_bytes(&client->answer));
	uint8_t type;
	uint32_t length;
	Bytes body;

	client->text.len = 0;
	while (cursor_get_u8(&cur, &type) && cursor_get_u32be(&cur, &length) &&
		   cursor_get_raw(&cur, length - 4, &body))
	{
		buf_printf(&client->text, client->text.len > 0 ? " %c" : "%c", type);
		if (body.len > 0)
		{
			buf_put_u8(&client->text, '(');
			client_write_fields(&client->text, (char) type, cursor_make(body));
			buf_put_u8(&client->text, ')');
		}
	}
	buf_put_u8(&client->text, 0);
	client->answer.len = 0;
	return (const char *) client->text.data;
}

#endif /* PG_CLIENT_H */
