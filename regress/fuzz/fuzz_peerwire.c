/*
 * fuzz_peerwire.c
 *    Frames between members, with hellos, their answers, and reports.
 *
 * A frame without its last byte is incomplete.  A hello, an answer or a report
 * that is taken can be written and read again, and then gives the same bytes.
 * The URLs in a hello exercise lib/url.c and the rules of its callers.
 */
#include "server.h"

/* this layer and below */
#include "net/listen.h"
#include "raftworker/clocksample.h"
#include "raftworker/health/memberreport.h"
#include "raftworker/transport/peer.h"
#include "raftworker/transport/urlmatch.h"
#include "raftworker/transport/wire.h"
#include "state/membership/urls.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
write_report(const MemberReport *report, Buf *out)
{
	Buf body = {0};

	if (strpbrk(report->release, "\"\\\n") != NULL ||
		memberreport_compare(&report->policy, &report->policy) != 0)
		abort();
	memberreport_encode(report, &body);
	wire_put_frame(out, PEER_FRAME_STATUS, buf_bytes(&body));
	buf_free(&body);
}

/* The parts of a URL make up the text from which they came. */
static void
check_url_parts(Bytes text)
{
	Buf again = {0};
	Url url;

	if (url_parse(text, &url) != URL_OK || url.is_unix)
		return;
	buf_printf(&again, "%s%s://%s", url.is_postgresql ? "postgresql" : "http",
			   url.is_tls ? "s" : "", url.has_brackets ? "[" : "");
	buf_append(&again, url.host.data, url.host.len);
	buf_printf(&again, "%s", url.zone.len > 0 ? "%25" : "");
	buf_append(&again, url.zone.data, url.zone.len);
	buf_printf(&again, "%s:", url.has_brackets ? "]" : "");
	buf_append(&again, url.port_text.data, url.port_text.len);
	buf_append(&again, url.tail.data, url.tail.len);
	if (!bytes_equal(buf_bytes(&again), text))
		abort();
	buf_free(&again);
}

/* A member dials the URLs of a hello.  Each valid one matches itself. */
static void
check_urls(const char *urls)
{
	Bytes list = bytes_from_cstr(urls);
	Bytes item;

	if (strchr(urls, '\n') != NULL)
		abort();
	while (urls_next(&list, &item))
	{
		ListenUrl dialled;
		Url url;
		bool is_valid = urls_parse_peer(item, &url);

		check_url_parts(item);
		if (!listen_parse_url((const char *) item.data, item.len,
							  LISTENER_FOR_ALL, &dialled) &&
			is_valid)
			abort();
		if (is_valid !=
			(urlmatch_compare(item, item, URLMATCH_NO_LOOKUP) == URLMATCH_SAME))
			abort();
	}
}

/* Any probe that can be decoded gives an offset without an overflow. */
static void
write_probe(const PeerProbe *probe, Buf *out)
{
	const ClockSample sample = {
		.received_us = probe->sent_us,
		.realtime_ms = probe->realtime_ms,
	};
	Buf body = {0};

	if (clocksample_least_offset_ms(
			clocksample_offset(&sample, probe->sent_us, 0)) < 0)
		abort();
	clocksample_encode_probe(probe, &body);
	wire_put_frame(out, PEER_FRAME_PROBE, buf_bytes(&body));
	buf_free(&body);
}

static void
write_again(const WireFrame *frame, Buf *out)
{
	WireHello hello;
	WireReply reply;
	MemberReport report;
	PeerProbe probe;

	buf_init(out, NULL);
	if (wire_get_hello(frame, &hello))
	{
		check_urls(hello.urls);
		wire_put_hello(out, &hello);
	}
	else if (wire_get_reply(frame, &reply))
		wire_put_reply(out, &reply);
	else if (frame->kind == PEER_FRAME_STATUS &&
			 memberreport_decode(frame->body, &report))
		write_report(&report, out);
	else if (frame->kind == PEER_FRAME_PROBE &&
			 clocksample_decode_probe(frame->body, &probe))
		write_probe(&probe, out);
	else
		wire_put_frame(out, frame->kind, frame->body);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Cursor in = cursor_make(bytes_make(data, size));
	WireFrame frame;

	while (wire_get_frame(&in, WIRE_MAX_HELLO_BYTES, &frame) == WIRE_COMPLETE)
	{
		Buf first;
		Buf second;
		Cursor again;

		write_again(&frame, &first);
		again = cursor_make(bytes_make(first.data, first.len - 1));
		if (wire_get_frame(&again, WIRE_MAX_HELLO_BYTES, &frame) !=
			WIRE_INCOMPLETE)
			abort();
		again.end++;
		if (wire_get_frame(&again, WIRE_MAX_HELLO_BYTES, &frame) !=
			WIRE_COMPLETE)
			abort();
		write_again(&frame, &second);
		if (!bytes_equal(buf_bytes(&first), buf_bytes(&second)))
			abort();
		buf_free(&first);
		buf_free(&second);
	}
	return 0;
}
