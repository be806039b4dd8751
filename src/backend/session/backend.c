/*
 * backend.c
 *    One client connection, from the accepted socket to its end.
 *
 * One event loop moves bytes between the socket and the protocol session, and
 * continues requests when the raft worker or the authenticator has finished its
 * part.  The loop does not wait for a single request, because the connection
 * may have others; authn/valuekeys.c has the one exception.
 *
 *  handshake (TLS, verifier) -> first bytes (protocol) -> serving -> draining
 *
 * Handshake and first bytes must arrive within handshake_timeout.  After that,
 * the client has first_request_timeout for one request that is permitted or
 * succeeds, however long it runs.  Otherwise the backend ends the connection,
 * because it holds a slot that other clients need.  preauth.c has the further
 * limits of an unauthenticated client.
 *
 * A connection that loses its credential is withdrawn: it begins no request and
 * gets no more data, and is closed once its writes have their results.
 *
 * While the socket accepts no output, the backend reads no input.  A client
 * that does not read its responses therefore cannot send more requests, which
 * limits the memory that it can use.  If it reads nothing for
 * client_send_timeout, the backend may close the connection (send_due_ms()).
 *
 * With HTTP/2 a short response must not wait for long ones
 * (protocol/grpc/priority.c).  So an iteration of the loop sends at most
 * WRITE_BYTES_PER_ITERATION, and each iteration that has sent something allows
 * one more read of the input.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "lib/waitset.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/limitlog.h"
#include "utils/mmgr.h"
#include "utils/priority.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/connuser.h"
#include "authn/handshake.h"
#include "authn/hba/hba_check.h"
#include "authn/valuekeys.h"
#include "conncert.h"
#include "console/execute.h"
#include "heaplimit.h"
#include "net/tls/remotekey.h"
#include "net/tls/tls.h"
#include "preauth.h"
#include "protocol.h"
#include "request/activity.h"
#include "request/clientcert.h"
#include "request/lifecycle.h"
#include "request/ratelimit.h"
#include "request/recvlimit.h"
#include "request/withdrawal.h"
#include "session/backend.h"
#include "session/consoleconn.h"
#include "session/consolelimit.h"
#include "session/sandbox.h"
#include "sockbuf.h"
#include "state/watch/watch.h"
#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/published.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/takesettings.h"
#include "storage/ipc/wakeup.h"

#define READ_BYTES (64 * 1024)
/* small, so that the limits of preauth.c are checked often enough */
#define PREAUTH_READ_BYTES 4096
#define READS_PER_ITERATION 16
#define WRITE_BYTES_PER_ITERATION (256 * 1024)
/* no response can get ahead of the bytes that wait in the socket */
#define SOCKET_UNSENT_BYTES (128 * 1024)
#define REFUSED_LIFETIME_MS 3000
#define SHUTDOWN_LIFETIME_MS 10000
/* a removed member can finish no request but the one that has removed it */
#define REMOVED_LIFETIME_MS 500
#define LAST_WORDS_MS 5000
/* less than LEDGER_KILL_AFTER_MS */
#define EVICTED_WAIT_MS 2000
/* the authenticator usually takes a hit within a millisecond */
#define HIT_REPORT_MS 100
/* poll interval for the reply to a slow cleanup request */
#define CLEANUP_POLL_MS 50
#define LINGER_MS 1000
/* in addition to first_request_timeout */
#define FIRST_REQUEST_MS_PER_KB 125

typedef struct Backend
{
	Conn *conn;
	Session *session;
	MemContext *mcx;
	int waitset;
	WaitTimer timer;
	int signal_fd;
	int death_fd;			  /* its end of file: the postmaster is gone */
	bool has_rings;			  /* it may serve requests */
	uint32_t polled;		  /* events that epoll reports for the socket */
	bool is_blocked;		  /* the socket accepts no output now */
	bool has_streams;		  /* HTTP/2 */
	bool can_move;			  /* the client leaves an impaired member */
	bool has_sent;			  /* with streams: since input was last read */
	bool has_yielded;		  /* output continues in the next iteration */
	int64_t blocked_ms;		  /* when it last accepted output */
	int64_t first_request_ms; /* see first_request_due_ms(); -1: done */
	bool is_readable;		  /* by the last epoll_wait() */
	bool has_more_input;	  /* read_input() has stopped before the end */
	bool peer_closed;
	bool is_ending;			 /* told to finish */
	bool needs_auth_enabled; /* see ConnectionAuth */
	bool has_record;	 /* a ConnectionAuth, which the verifier may revoke */
	int64_t deadline_ms; /* of this phase; -1: none */
	uint64_t reload_generation;
	uint64_t certificate_generation;
	/* of the PUBLISHED_TRUST by which the client was last verified */
	uint64_t trust_version;
	const char *loss;  /* why the credential is no longer valid; NULL: it is */
	bool is_withdrawn; /* the session was shut down for that reason */
	bool had_writes;   /* before this iteration took the completions */
	Buf user;		   /* of requests without a token; see authn/connuser.h */
	Bytes output;	   /* pulled from the session, not yet sent */
	size_t input_len;  /* first bytes before the session exists */
	/* last, so that an idle backend touches one page of this struct */
	uint8_t input[READ_BYTES];
} Backend;

/* a backend is one process with one connection */
static Backend backend LARGE_VARIABLE;

static void attach(const BackendStart *start);
static void prepare_signals(void);
static bool is_certificate_optional(void);
static bool record_unverified(const BackendStart *start);
static bool handshake(void);
static bool call_verifier(const BackendStart *start);
static bool await_verifier(void);
static void take_record(void);
static size_t call_signer(const SigningRequest *request, uint8_t *signature,
						  size_t size);
static MailboxState await_signer(Bytes *reply);
static SessionProtocol sniff_protocol(ListenerUse use);
static bool may_serve(ListenerUse use, SessionProtocol protocol);
static void open_session(const BackendStart *start, SessionProtocol protocol);
static void serve(void) NOINLINE;
static bool read_input(void);
static bool give_input(size_t len);
static bool write_output(void);
static void count_bytes(_Atomic uint64_t *total, size_t n);
static void poll_socket(uint32_t events);
static bool may_read(void);
static void send_rest(void);
static bool is_time_over(void);
static int64_t send_due_ms(void);
static void wait_for_events(void);
static int64_t next_timer_ms(void);
static void on_timers(void);
static void check_first_request(int64_t now);
static int64_t first_request_due_ms(void);
static void end_session_by(int64_t deadline_ms);
static void on_signals(void);
static void on_stop_signal(int signo);
static void follow_credential(void);
static bool has_lost_credential(void);
static void reload_if_requested(void);
static bool is_revoked(void);
static void take_settings(uint64_t generation);
static bool is_certificate_still_valid(void);
static void end_process(int status) NORETURN;
static void await_delivery(void);
static void finish_cleanup(void);
static int64_t cleanup_wait_ms(void);
static void await_cleanups(void);
static bool pause_before_exit(void);

/*
 * The process is sealed in attach(), before it reads the client's first byte.
 */
void
BackendMain(const BackendStart *start)
{
	SessionProtocol protocol;

	Assert(start->fd >= 0 && start->death_fd >= 0);
	wakeup_set_death_fd(start->death_fd);
	elog_set_process_name("backend");
	elog_use_pipe();
	/* for top and perf */
	(void) pthread_setname_np(pthread_self(), "clav backend");
	/* see "Logins under heavy load" in doc/internals/design/performance.md */
	priority_lower(0);
	prepare_signals();
	remotekey_set_signer(call_signer);
	backend.deadline_ms = clock_coarse_ms() + guc_handshake_timeout;
	backend.conn = conn_create(start->fd, start->tls);
	conn_set_peer_name(backend.conn, start->peer);
	/* clients of PostgreSQL ask for TLS in clear */
	if (start->tls != NULL && start->use == LISTENER_FOR_CONSOLE)
		conn_allow_tls_request(backend.conn);
	else if (start->is_plain_too)
		conn_allow_plain(backend.conn);
	if (start->tls != NULL &&
		(start->use == LISTENER_FOR_METRICS || start->use == LISTENER_FOR_WEB))
		conn_prefer_http1(backend.conn, false);
	else if (start->tls != NULL && start->use != LISTENER_FOR_CONSOLE &&
			 raftstatus_has_effect(EFFECT_REFUSES_ALL | EFFECT_CLOSES_GRPC))
		conn_prefer_http1(backend.conn, true);
	if (start->tls != NULL && tls_context_checks_clients(start->tls))
		conncert_begin(backend.conn);
	attach(start);

	if (!handshake() || !call_verifier(start))
		end_process(0);
	take_record();
	protocol = sniff_protocol(start->use);
	if (protocol == PROTOCOL_UNKNOWN || !may_serve(start->use, protocol))
		end_process(0);
	backend.can_move =
		protocol == PROTOCOL_HTTP2 && start->use != LISTENER_FOR_METRICS;
	if (backend.can_move && raftstatus_has_effect(EFFECT_CLOSES_GRPC))
		end_process(0);
	open_session(start, protocol);
	serve();
	if (backend.is_withdrawn)
		conn_linger(backend.conn, LINGER_MS);
	end_process(0);
}

/* Set up the event loop and take over the slot, if there is one. */
static void
attach(const BackendStart *start)
{
	bool may_send;

	backend.mcx = mcx_create(NULL, "backend");
	poll_socket(EPOLLIN);
	backend.timer = waitset_add_timer(backend.waitset);
	backend.first_request_ms = -1;
	backend.death_fd = start->death_fd;
	waitset_watch(backend.waitset, backend.death_fd, 0);

	(void) INJECTION_POINT("slot-before-attach");
	control_attach_slot(start->slot);
	(void) INJECTION_POINT("slot-after-attach");
	control_set_peer(conn_peer_name(backend.conn));
	limitlog_set_client(conn_peer_name(backend.conn));
	activity_write_title();
	atomic_store(&control_self()->state, SLOT_HANDSHAKE);
	/*
	 * The metrics port may demand less of a client than the client port.  So no
	 * other process acts for its backends, and they get no user.
	 */
	if (start->use == LISTENER_FOR_METRICS)
		connauth_set_unverified(&(ConnectionAuth) {.is_admitted = false});
	else
		backend.has_record = start->tls != NULL || hba_current() != NULL;
	may_send = backend.has_record && record_unverified(start);
	if (listen_is_console(start->use))
	{
		execute_prepare_process();
		consolelimit_begin();
	}
	else
	{
		conn_limit_unsent(backend.conn, SOCKET_UNSENT_BYTES);
		/* not in a console, whose limit on CPU time kills the process */
		requests_allow_held_results(true);
	}
	heaplimit_begin();
	sockbuf_begin(start->fd);
	control_seal();
	if (may_send)
		handshake_allow_send();
	sandbox_enter(backend.signal_fd, start->fd);
	backend.reload_generation = start->reload_generation;
	hba_set_generation(start->reload_generation);
	backend.certificate_generation = start->certificate_generation;
	backend.trust_version = start->trust_version;
}

/* Create the waitset, and receive signals through a descriptor in it. */
static void
prepare_signals(void)
{
	sigset_t signals;

	signal(SIGPIPE, SIG_IGN);
	signal(SIGQUIT, SIG_DFL);
	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigaddset(&signals, SIGINT);
	sigaddset(&signals, SIGHUP);
	sigaddset(&signals, CONTROL_CANCEL_SIGNAL);
	sigaddset(&signals, WAKEUP_SIGNAL);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	backend.waitset = waitset_open();
	backend.signal_fd = waitset_watch_signals(backend.waitset, &signals);
}

/*
 * While authentication is off, only the certificate keeps unauthenticated
 * clients out.  A member that has not yet loaded its store counts as off.
 */
static bool
is_certificate_optional(void)
{
	return guc_client_cert_optional &&
		   atomic_load(&store_status()->auth_enabled);
}

/*
 * Record what the client is as long as it proves nothing, and prepare the
 * handshake in which it can prove more.  Other processes believe this record,
 * because nothing has been read from the client yet.  Returns
 * HandshakeStart.may_send.
 */
static bool
record_unverified(const BackendStart *start)
{
	const bool has_ca =
		start->tls != NULL && tls_context_checks_clients(start->tls);
	HandshakeStart prepared = {
		.may_send = has_ca || start->is_plain_too,
		.may_lack_certificate = has_ca && is_certificate_optional(),
	};
	ConnectionAuth auth = {.is_tls =
							   start->tls != NULL && !start->is_plain_too};
	/*
	 * A listener for both http and https demands no certificate of a client
	 * without TLS; the console does.
	 */
	const bool is_demanded =
		has_ca && (auth.is_tls || listen_is_console(start->use));

	if (has_ca)
	{
		transcript_bind(start->tls, &prepared.binding);
		conn_keep_transcript(backend.conn);
	}
	if (prepared.may_lack_certificate)
		conn_allow_no_certificate(backend.conn);
	connuser_find_os_user(backend.conn, &prepared);
	/* otherwise it is all zeros, and not worth a page fault */
	if (prepared.may_send || prepared.os_user[0] != '\0')
		handshake_prepare(&prepared);

	auth.is_admitted = !is_demanded || prepared.may_lack_certificate;
	auth.needs_auth_enabled = is_demanded && prepared.may_lack_certificate;
	connuser_decide(start->slot, &(ClientNames) {.is_verified = false}, &auth);
	if (!auth.is_admitted)
		auth.user = BYTES_EMPTY;
	connauth_set_unverified(&auth);
	/* the verifier may have handled this change before the record was there */
	if (start->reload_generation != control_reload_generation() ||
		start->certificate_generation != control_certificate_generation() ||
		connuser_is_stale())
		handshake_request_recheck();
	return prepared.may_send;
}

/* ---- before the session ---- */

/* False when the connection is over. */
static bool
handshake(void)
{
	for (;;)
	{
		ConnResult result = conn_handshake(backend.conn);

		(void) INJECTION_POINT("tls-handshake");
		switch (result)
		{
			case CONN_OK:
				poll_socket(EPOLLIN);
				return true;
			case CONN_WANT_READ:
				poll_socket(EPOLLIN);
				break;
			case CONN_WANT_WRITE:
				/* the client responds only after it has read ours */
				poll_socket(EPOLLOUT);
				break;
			case CONN_CLOSED:
				/* load balancers do this every second to check the server */
				elog_debug(
					"%s closed the connection before its TLS handshake completed",
					conn_peer_name(backend.conn));
				return false;
			case CONN_FAILED:
				counter_add(COUNTER_HANDSHAKES_FAILED, 1);
				limitlog_write(
					NULL, conn_error(backend.conn), LOG_LEVEL_INFO, NULL, NULL,
					"rejected connection on client endpoint: TLS handshake with %s failed: %s",
					conn_peer_name(backend.conn), conn_error(backend.conn));
				conncert_report_refusal();
				return false;
		}
		wait_for_events();
		if (backend.is_ending)
			return false;
		if (clock_coarse_ms() >= backend.deadline_ms)
		{
			counter_add(COUNTER_HANDSHAKES_FAILED, 1);
			limitlog_report(LIMIT_HANDSHAKE_TIME);
			return false;
		}
	}
}

/*
 * Have the verifier record the client, if it is more than the unverified record
 * says.  False when the connection is over.
 */
static bool
call_verifier(const BackendStart *start)
{
	const bool has_certificate =
		conn_verified_certificate(backend.conn) != NULL;
	Buf transcript = conn_take_transcript(backend.conn);
	bool goes_on = true;

	if (transcript.len > TRANSCRIPT_MAX_BYTES)
	{
		limitlog_write(NULL, "long handshake", LOG_LEVEL_INFO, NULL, NULL,
					   "TLS handshake with %s is too long: %zu bytes",
					   conn_peer_name(backend.conn), transcript.len);
		goes_on = false;
	}
	else if (backend.has_record &&
			 (has_certificate ||
			  (start->is_plain_too && conn_is_tls(backend.conn))))
	{
		handshake_send(has_certificate ? buf_bytes(&transcript) : BYTES_EMPTY);
		goes_on = await_verifier();
	}
	buf_free(&transcript);
	if (!goes_on)
		counter_add(COUNTER_HANDSHAKES_FAILED, 1);
	return goes_on;
}

/* Requests of the client wait in the socket meanwhile. */
static bool
await_verifier(void)
{
	const int slot = control_own_slot();
	ConnectionAuth auth;

	/* epoll then tells of the socket only if the client has gone */
	poll_socket(0);
	backend.is_readable = false;
	while (!connauth_is_revoked(slot, control_generation(slot)) &&
		   !backend.is_ending && !backend.is_readable &&
		   clock_coarse_ms() < backend.deadline_ms)
	{
		if (connauth_get(slot, control_generation(slot), &auth) &&
			auth.is_from_verifier)
		{
			poll_socket(EPOLLIN);
			return true;
		}
		wait_for_events();
	}
	if (!backend.is_ending && !backend.is_readable)
		limitlog_write(
			NULL, "not verified", LOG_LEVEL_INFO, NULL, NULL,
			"closing the connection of %s: the verifier has not accepted its TLS handshake",
			conn_peer_name(backend.conn));
	return false;
}

/* The backend serves its client as the user that the other processes see. */
static void
take_record(void)
{
	const int slot = control_own_slot();
	ConnectionAuth auth = {.user = BYTES_EMPTY};

	if (backend.has_record)
		(void) connauth_get(slot, control_generation(slot), &auth);
	buf_init(&backend.user, backend.mcx);
	buf_append(&backend.user, auth.user.data, auth.user.len);
	/* the client may never make a request that needs its user */
	activity_show_connection_user(auth.user);
	clientcert_show(backend.conn);
	backend.needs_auth_enabled = auth.needs_auth_enabled;
	if (auth.needs_auth_enabled)
		authorize_require_auth_enabled();
}

/*
 * Within conn_handshake().  The client waits for this signature, so nothing is
 * read from it meanwhile.
 */
static size_t
call_signer(const SigningRequest *request, uint8_t *signature, size_t size)
{
	Buf text;
	Bytes reply;
	MailboxState state = MAILBOX_LOST;

	buf_init(&text, backend.mcx);
	signing_encode(request, &text);
	/* epoll then tells of the socket only if the client has gone */
	poll_socket(0);
	/* if the signer dies, the request is sent once more, to its successor */
	for (int i = 0; i < 2 && state == MAILBOX_LOST; i++)
	{
		mailbox_send(MAILBOX_SIGNATURES, buf_bytes(&text));
		state = await_signer(&reply);
	}
	if (state != MAILBOX_REPLIED || reply.len > size)
		return 0;
	memcpy(signature, reply.data, reply.len);
	return reply.len;
}

/* MAILBOX_WAITING: the connection has ended or timed out. */
static MailboxState
await_signer(Bytes *reply)
{
	MailboxState state;

	backend.is_readable = false;
	while ((state = mailbox_poll(MAILBOX_SIGNATURES, reply)) ==
			   MAILBOX_WAITING &&
		   !backend.is_ending && !backend.is_readable &&
		   clock_coarse_ms() < backend.deadline_ms)
		wait_for_events();
	return state;
}

/*
 * Read until the protocol is known.  PROTOCOL_UNKNOWN if the connection ends
 * first, or the server does not support the protocol.
 */
static SessionProtocol
sniff_protocol(ListenerUse use)
{
	for (;;)
	{
		size_t got = 0;
		ConnResult result =
			conn_read(backend.conn, backend.input + backend.input_len,
					  PREAUTH_READ_BYTES - backend.input_len, &got);

		if (result == CONN_OK)
		{
			SessionProtocol protocol;

			backend.input_len += got;
			protocol =
				session_sniff(bytes_make(backend.input, backend.input_len),
							  conn_alpn(backend.conn), use);
			if (protocol == PROTOCOL_UNKNOWN && backend.input[0] == 0x16 &&
				!conn_is_tls(backend.conn))
				limitlog_write(NULL, "plain port", LOG_LEVEL_INFO, NULL, NULL,
							   "%s tried TLS on a plain port",
							   conn_peer_name(backend.conn));
			if (protocol != PROTOCOL_UNDECIDED)
				return protocol;
			continue;
		}
		if (result == CONN_CLOSED || result == CONN_FAILED)
			return PROTOCOL_UNKNOWN;
		wait_for_events();
		if (backend.is_ending)
			return PROTOCOL_UNKNOWN;
		if (clock_coarse_ms() >= backend.deadline_ms)
		{
			limitlog_report(LIMIT_HANDSHAKE_TIME);
			return PROTOCOL_UNKNOWN;
		}
	}
}

/*
 * A member that is not ready speaks HTTP/1, for probes and metrics; dispatch
 * refuses the gateway's calls.  A console session sends its own refusal.  A
 * gRPC client that got HTTP/2 would keep sending a share of its calls here, and
 * the web console would read an old store.
 */
static bool
may_serve(ListenerUse use, SessionProtocol protocol)
{
	return raftstatus_is_open() ||
		   (protocol != PROTOCOL_HTTP2 && use != LISTENER_FOR_WEB);
}

/* From here on the connection has a protocol. */
static void
open_session(const BackendStart *start, SessionProtocol protocol)
{
	HttpConn conn = {
		.common_name = buf_bytes(&backend.user),
		.is_tls = conn_is_tls(backend.conn),
		.has_certificate = conn_has_certificate(backend.conn),
		.is_loopback = start->is_loopback,
		.is_for_metrics = start->use == LISTENER_FOR_METRICS,
		.claim_slot =
			start->use == LISTENER_FOR_WEB ? preauth_claim_slot : NULL,
		.on_headers = preauth_on_headers,
	};

	ring_attach_backend();
	requests_init();
	withdrawal_set_check(has_lost_credential);
	valuekeys_begin();
	backend.has_rings = true;
	atomic_store(&control_self()->state, SLOT_IDLE);
	atomic_store(&control_self()->is_tls, conn.is_tls);
	atomic_store(&control_self()->has_certificate, conn.has_certificate);
	atomic_store(&control_self()->protocol,
				 start->use == LISTENER_FOR_WEB ? SLOT_PROTOCOL_WEB :
				 protocol == PROTOCOL_HTTP2		? SLOT_PROTOCOL_GRPC :
				 protocol == PROTOCOL_HTTP1		? SLOT_PROTOCOL_HTTP :
												  SLOT_PROTOCOL_CONSOLE);
	backend.deadline_ms = -1;
	if (guc_first_request_timeout > 0)
		backend.first_request_ms =
			clock_coarse_ms() + guc_first_request_timeout;
	backend.has_streams = protocol == PROTOCOL_HTTP2;
	preauth_begin(start->use);
	if (protocol == PROTOCOL_POSTGRES)
	{
		const PgConn console =
			consoleconn_make(backend.conn, start, conn.common_name);

		backend.session = session_create_console(backend.mcx, &console);
	}
	else
		backend.session =
			session_create(backend.mcx, protocol, &conn, start->use);
	/* the client may have waited since its handshake */
	if (conncert_find_loss() != NULL)
		follow_credential();
	else if (!give_input(backend.input_len))
		session_shutdown(backend.session);
	backend.input_len = 0;
}

/* ---- serving ---- */

/* Returns when the connection is over. */
static void
serve(void)
{
	for (;;)
	{
		if (preauth_is_refused() && backend.deadline_ms < 0)
			end_session_by(clock_coarse_ms() + REFUSED_LIFETIME_MS);
		if (!write_output())
			return;
		if (session_is_over(backend.session) ||
			(backend.peer_closed && backend.output.len == 0))
		{
			send_rest();
			return;
		}
		if (is_time_over())
			return;
		wait_for_events();
		/* a socket that is not polled reports only that the client has gone */
		if (backend.is_readable && backend.polled == 0 && preauth_must_wait())
			return;
		if (may_read() &&
			(backend.is_readable || conn_has_pending(backend.conn)) &&
			!read_input())
			return;
		/* the requests of a client that has gone must not go on */
		if (!backend.peer_closed || backend.output.len > 0)
			on_timers();
	}
}

/* A session may be over before the socket has taken the end of its output. */
static void
send_rest(void)
{
	struct pollfd socket = {.fd = conn_fd(backend.conn), .events = POLLOUT};
	int64_t until_ms = clock_coarse_ms() + LINGER_MS;

	while (backend.output.len > 0 && clock_coarse_ms() < until_ms &&
		   poll(&socket, 1, LINGER_MS) > 0 && write_output())
		continue;
}

/* Has the client not read for too long, or is this phase at its deadline? */
static bool
is_time_over(void)
{
	if (send_due_ms() >= 0 && clock_coarse_ms() >= send_due_ms())
	{
		limitlog_report(LIMIT_SEND_TIME);
		return true;
	}
	return backend.deadline_ms >= 0 && clock_coarse_ms() >= backend.deadline_ms;
}

/*
 * When the socket must accept output again; -1: no limit.  HTTP/2 has its own
 * limit for unread responses, which spares streams.  So the watches of an
 * authenticated client survive a pause of that client or of the network.  A
 * session that accepts no more input has stopped its own timers.
 */
static int64_t
send_due_ms(void)
{
	if (!backend.is_blocked ||
		(backend.has_streams && !backend.peer_closed && !preauth_is_limited()))
		return -1;
	return backend.blocked_ms + guc_client_send_timeout;
}

/* Is there room for more input? */
static bool
may_read(void)
{
	return !backend.peer_closed && (!backend.is_blocked || backend.has_sent) &&
		   !requests_are_congested() && !preauth_must_wait() &&
		   (backend.session == NULL || session_wants_input(backend.session));
}

/* False when the connection is broken. */
static bool
read_input(void)
{
	for (int i = 0; i < READS_PER_ITERATION && may_read(); i++)
	{
		size_t got = 0;
		size_t size = preauth_is_limited() ? PREAUTH_READ_BYTES : READ_BYTES;
		ConnResult result = conn_read(backend.conn, backend.input, size, &got);

		backend.has_sent = false;
		switch (result)
		{
			case CONN_OK:
				count_bytes(&control_self()->received, got);
				/* the client may have sent this after a reload or revocation */
				follow_credential();
				if (!give_input(got))
				{
					/* still send the reason for the end (GOAWAY) */
					backend.peer_closed = true;
					return true;
				}
				sockbuf_count(TCP_RECEIVE, got);
				/* a short read has emptied the socket */
				if (got < size && !conn_has_pending(backend.conn))
					return true;
				break;
			case CONN_WANT_READ:
			case CONN_WANT_WRITE:
				return true;
			case CONN_CLOSED:
				backend.peer_closed = true;
				return true;
			case CONN_FAILED:
				elog_debug("connection of %s broke: %s",
						   conn_peer_name(backend.conn),
						   conn_error(backend.conn));
				return false;
		}
	}
	backend.has_more_input = true;
	return true;
}

/*
 * Pass input to the session, which copies it, and wipe the buffer, which may
 * hold a password or a token.  False when the session accepts no more.
 */
static bool
give_input(size_t len)
{
	bool goes_on =
		session_receive(backend.session, bytes_make(backend.input, len));

	secret_wipe(backend.input, len);
	preauth_work();
	return goes_on;
}

/*
 * Send output until the socket blocks or this iteration's limit is reached.
 * False if the connection is broken.
 */
static bool
write_output(void)
{
	size_t iteration_bytes = 0;

	backend.has_yielded = false;
	preauth_work();
	for (;;)
	{
		size_t sent = 0;
		ConnResult result;

		if (backend.output.len == 0)
			backend.output = session_pull(backend.session);
		if (backend.output.len == 0)
		{
			backend.is_blocked = false;
			/* after the end of input, epoll would report EPOLLIN for ever */
			poll_socket(may_read() ? EPOLLIN : 0);
			return true;
		}
		if (backend.has_streams && iteration_bytes >= WRITE_BYTES_PER_ITERATION)
		{
			backend.has_yielded = true;
			poll_socket(may_read() ? EPOLLIN : 0);
			return true;
		}
		result = conn_write(backend.conn, backend.output.data,
							size_min(backend.output.len, SOCKBUF_WRITE_BYTES),
							&sent);
		if (result == CONN_WANT_READ || result == CONN_WANT_WRITE)
		{
			if (!backend.is_blocked)
				backend.blocked_ms = clock_coarse_ms();
			backend.is_blocked = true;
			poll_socket(result == CONN_WANT_READ ? EPOLLIN :
						may_read()				 ? EPOLLIN | EPOLLOUT :
												   EPOLLOUT);
			return true;
		}
		if (result != CONN_OK)
			return false;
		count_bytes(&control_self()->sent, sent);
		sockbuf_count(TCP_SEND, sent);
		backend.output.data += sent;
		backend.output.len -= sent;
		iteration_bytes += sent;
		backend.has_sent = backend.has_streams;
		backend.is_blocked = false;
	}
}

/* Only this process writes it, so no atomic addition is needed. */
static void
count_bytes(_Atomic uint64_t *total, size_t n)
{
	atomic_store_explicit(total,
						  atomic_load_explicit(total, memory_order_relaxed) + n,
						  memory_order_relaxed);
}

static void
poll_socket(uint32_t events)
{
	if (events != backend.polled)
		waitset_watch(backend.waitset, conn_fd(backend.conn), events);
	backend.polled = events;
}

/*
 * Sleep until an event, and handle all events except those of the socket, which
 * are for the caller.
 */
static void
wait_for_events(void)
{
	/* a handshake ignores its socket only for the signer and the verifier */
	const bool awaits_worker = backend.session == NULL && backend.polled == 0;
	int ready[WAITSET_READY];
	int64_t until_ms = clock_earlier(next_timer_ms(), sockbuf_work());
	int n;

	until_ms = clock_earlier(until_ms, heaplimit_work());
	until_ms = clock_earlier(until_ms, preauth_show_grace(awaits_worker));
	if (backend.has_rings)
	{
		atomic_store_explicit(&control_self()->nstreams,
							  session_streams(backend.session),
							  memory_order_relaxed);
		until_ms = !ring_arm_completions() ?
					   0 :
					   clock_earlier(until_ms, watch_next_work_ms());
	}
	/* bytes that OpenSSL holds must not end the wait for the verifier */
	if (wakeup_may_be_missed() || backend.has_yielded ||
		(!awaits_worker && may_read() && conn_has_pending(backend.conn)))
		until_ms = 0;
	n = waitset_wait_until(backend.waitset, &backend.timer, until_ms, ready);
	consolelimit_restart_timer();
	backend.is_readable = false;
	backend.has_more_input = false;
	for (int i = 0; i < n; i++)
	{
		int fd = ready[i];

		if (fd == backend.death_fd)
			end_process(0);
		if (fd == backend.signal_fd)
			on_signals();
		else if (fd == conn_fd(backend.conn))
			backend.is_readable = true;
	}
	if (backend.has_rings)
	{
		backend.had_writes = withdrawal_has_writes();
		requests_on_completions();
		watch_work();
	}
	(void) INJECTION_POINT("backend-loop");
}

/* Until when the loop may sleep; -1: until an event. */
static int64_t
next_timer_ms(void)
{
	int64_t next = clock_earlier(backend.deadline_ms, first_request_due_ms());

	next = clock_earlier(next, send_due_ms());
	if (backend.session != NULL)
	{
		next = clock_earlier(next, session_next_timer_ms(backend.session));
		next = clock_earlier(next, requests_next_expiry_ms());
		if (!backend.is_withdrawn)
			next = clock_earlier(next, conncert_next_timer_ms());
	}
	return next;
}

/*
 * After each iteration of the loop: handle the expired timeouts, and a reload.
 */
static void
on_timers(void)
{
	int64_t now = clock_coarse_ms();

	session_on_timer(backend.session, now);
	if (backend.first_request_ms >= 0)
		check_first_request(now);
	requests_note_input((backend.polled & EPOLLIN) != 0 && may_read() &&
						!backend.has_more_input);
	requests_expire(now);
	follow_credential();
	if (backend.can_move && unlikely(raftstatus_has_effect(EFFECT_CLOSES_GRPC)))
		end_session_by(now + REFUSED_LIFETIME_MS);
	/* the response to this client's own AuthDisable is still to be sent */
	if (backend.needs_auth_enabled && backend.deadline_ms < 0 &&
		!is_certificate_optional())
	{
		elog_info(
			"closing the connection of %s: it has no client certificate, and authentication or client_cert_optional is now off",
			conn_peer_name(backend.conn));
		end_session_by(clock_coarse_ms() + REFUSED_LIFETIME_MS);
	}
}

/*
 * End the connection if no request was permitted in time.  This does not harm
 * clients that connect early: a gRPC client that gets a GOAWAY connects again
 * for its next request.
 */
static void
check_first_request(int64_t now)
{
	if (session_has_succeeded(backend.session) || requests_any_permitted() ||
		ratelimit_has_delayed())
		backend.first_request_ms = -1;
	else if (now >= first_request_due_ms())
	{
		limitlog_report(LIMIT_FIRST_REQUEST);
		backend.first_request_ms = -1;
		end_session_by(now + SHUTDOWN_LIFETIME_MS);
	}
}

/*
 * When the first request must have been permitted; -1: no limit.  A large
 * request on a slow link gets extra time.
 */
static int64_t
first_request_due_ms(void)
{
	size_t bytes;

	if (backend.first_request_ms < 0)
		return -1;
	bytes =
		size_min(atomic_load(&control_self()->received), recvlimit_max_bytes());
	return backend.first_request_ms +
		   (int64_t) (bytes / 1024) * FIRST_REQUEST_MS_PER_KB;
}

static void
end_session_by(int64_t deadline_ms)
{
	session_shutdown(backend.session);
	backend.deadline_ms = clock_earlier(backend.deadline_ms, deadline_ms);
}

/* One read takes all pending signals, because each is pending at most once. */
static void
on_signals(void)
{
	struct signalfd_siginfo infos[8];
	ssize_t bytes = read(backend.signal_fd, infos, sizeof(infos));

	/* SIGHUP (see reload_if_requested()) and WAKEUP_SIGNAL only end the wait */
	for (int i = 0; i < bytes / (ssize_t) sizeof(*infos); i++)
	{
		int signo = (int) infos[i].ssi_signo;

		if (signo == CONTROL_CANCEL_SIGNAL && backend.session != NULL)
			session_cancel(backend.session);
		else if (signo == SIGTERM || signo == SIGINT)
			on_stop_signal(signo);
	}
}

/*
 * SIGTERM: finish running requests and accept no new ones.  SIGINT: send a
 * GOAWAY, so that the client connects elsewhere, and end at once.
 */
static void
on_stop_signal(int signo)
{
	backend.is_ending = true;
	if (backend.session == NULL)
		return;
	if (signo == SIGINT)
	{
		heaplimit_end();
		session_cancel(backend.session);
	}
	session_shutdown(backend.session);
	if (signo == SIGINT)
	{
		(void) write_output();
		backend.deadline_ms = 0;
		end_process(0);
	}
	backend.deadline_ms =
		clock_coarse_ms() + (atomic_load(&raftstatus_get()->is_removed) ?
								 REMOVED_LIFETIME_MS :
								 SHUTDOWN_LIFETIME_MS);
}

/* Shut the session down if its credential is lost, or is about to expire. */
static void
follow_credential(void)
{
	int64_t left_ms;

	if (!has_lost_credential())
		reload_if_requested();
	if (!has_lost_credential())
	{
		if (conncert_take_reconnect())
			session_shutdown(backend.session);
		return;
	}
	/* the last write may need further iterations to send its response */
	if (withdrawal_has_writes())
		left_ms = guc_request_timeout_ms() + LINGER_MS;
	else
		left_ms = backend.had_writes || backend.is_withdrawn ? LINGER_MS : 0;
	backend.deadline_ms =
		clock_earlier(backend.deadline_ms, clock_coarse_ms() + left_ms);
	if (backend.is_withdrawn)
		return;
	backend.is_withdrawn = true;
	elog_info("closing the connection of %s: %s", conn_peer_name(backend.conn),
			  backend.loss);
	session_shutdown_now(backend.session);
}

/* The test of request/withdrawal.h.  It must not call the session. */
static bool
has_lost_credential(void)
{
	if (backend.loss == NULL)
		backend.loss = conncert_find_loss();
	return backend.loss != NULL;
}

/*
 * Take over new settings.  Sets backend.loss if the client's certificate is no
 * longer valid, or the connection has lost its user.
 */
static void
reload_if_requested(void)
{
	uint64_t settings = control_reload_generation();
	uint64_t certificates = control_certificate_generation();

	if (settings == backend.reload_generation &&
		certificates == backend.certificate_generation && !is_revoked() &&
		(backend.user.len == 0 || !connuser_is_stale()))
		return;
	if (settings != backend.reload_generation)
		take_settings(settings);
	backend.reload_generation = settings;
	backend.certificate_generation = certificates;
	if (!is_certificate_still_valid())
		backend.loss =
			"its client certificate is revoked or no longer trusted, or its chain or client_cert_auth has changed";
	else if (!bytes_equal(connuser_find(backend.conn),
						  buf_bytes(&backend.user)))
		backend.loss = "the new rules change its user";
	else if (is_revoked())
		backend.loss = "the verifier has revoked it";
}

/* on_timers() looks after a client that has come to need a certificate. */
static bool
is_revoked(void)
{
	const int slot = control_own_slot();

	return backend.has_record &&
		   connauth_is_revoked(slot, control_generation(slot)) &&
		   (!backend.needs_auth_enabled || is_certificate_optional());
}

/* Take over the settings and HBA rules that the postmaster has in force. */
static void
take_settings(uint64_t generation)
{
	char error[512];
	Buf text;

	published_take_settings();
	activity_write_title();
	buf_init(&text, NULL);
	if (published_get(PUBLISHED_HBA, &text))
	{
		if (hba_install(buf_bytes(&text), error, sizeof(error)))
			hba_set_generation(generation);
		else
			elog_error("HBA rules not reloaded: %s", error);
	}
	buf_free(&text);
}

/*
 * Is the client's certificate still valid by the certificates and lists that
 * the postmaster has in force?  The check takes milliseconds, in all backends
 * at once, and copies over 100 kB of inherited pages.  So it is made only once
 * for each change of those files, and the caller must remember a failure.
 */
static bool
is_certificate_still_valid(void)
{
	const uint64_t version = published_version(PUBLISHED_TRUST);
	char error[512];
	TlsContext *now = NULL;
	Buf trust;
	bool is_good = true;

	/* on_timers() looks after a client without a certificate */
	if (!conn_is_tls(backend.conn) || backend.needs_auth_enabled)
		return true;
	buf_init(&trust, NULL);
	if (version != backend.trust_version &&
		published_get(PUBLISHED_TRUST, &trust))
	{
		(void) INJECTION_POINT("backend-verifies-again");
		backend.trust_version = version;
		now = tls_trust_create(buf_bytes(&trust), error, sizeof(error));
		if (now == NULL)
			elog_error("could not check the client's certificate again: %s",
					   error);
		is_good = now != NULL && conn_is_still_good(backend.conn, now);
	}
	tls_context_destroy(now);
	buf_free(&trust);
	return is_good;
}

/*
 * Close the connection and exit.  The postmaster frees the slot and its rings.
 */
static void
end_process(int status)
{
	requests_allow_held_results(false);
	(void) INJECTION_POINT("backend-before-exit");
	if (backend.session != NULL)
		session_destroy(backend.session);
	backend.session = NULL;
	limitlog_set_client(NULL);
	if (!sockbuf_end() && !backend.is_blocked)
		await_delivery();
	conn_destroy(backend.conn);
	if (backend.has_rings)
		finish_cleanup();
#ifdef __SANITIZE_ADDRESS__
	/* the check for leaks is an exit handler */
	exit(status);
#else
	/* the libraries' exit handlers would cause a third of all page faults */
	_exit(status);
#endif
}

/*
 * Give the client time to receive the output that closing would discard.  The
 * connection stays in the ledger meanwhile, and can be closed like any other.
 */
static void
await_delivery(void)
{
	const bool was_ending = backend.is_ending;
	const int64_t until_ms = clock_earlier(
		backend.deadline_ms, clock_coarse_ms() + guc_client_send_timeout);

	Assert(backend.session == NULL && backend.has_rings);
	conn_linger(backend.conn, 0);
	atomic_store(&control_self()->is_past_grace, true);
	/* a shutdown has set the deadline, but any further signal ends the wait */
	backend.is_ending = false;
	while (!sockbuf_end() && clock_coarse_ms() < until_ms &&
		   pause_before_exit())
		continue;
	backend.is_ending |= was_ending;
}

/*
 * A request that ended with the connection may have submitted a cleanup
 * request, such as the removal of the key of a lock that it waited for.  The
 * postmaster empties the rings after this process ends, so wait until the raft
 * worker has replied.  A login gets its audit event only if the authenticator
 * takes it, and a read from the token cache keeps its token alive only then.
 *
 * The wait for such a read is short.  The connection still counts for
 * max_connections_per_user, and reads go on while the authenticator is stopped.
 */
static void
finish_cleanup(void)
{
	int64_t begun_ms = clock_monotonic_ms();
	long pause_ms = 1;

	while (clock_monotonic_ms() - begun_ms < cleanup_wait_ms())
	{
		(void) INJECTION_POINT("backend-awaits-reply");
		nanosleep(&(struct timespec) {.tv_nsec = pause_ms * 1000000}, NULL);
		/* many backends may wait for an authenticator that is stopped */
		if (pause_ms < CLEANUP_POLL_MS)
			pause_ms++;
		requests_on_completions();
	}
	await_cleanups();
}

/* How long finish_cleanup() may take in all, for what is still open. */
static int64_t
cleanup_wait_ms(void)
{
	/*
	 * a new connection may be waiting for the slot of an unauthenticated
	 * client, but in permissive mode that client can have written
	 */
	if (backend.is_ending && preauth_is_limited())
		return requests_have_unaudited_write() ? EVICTED_WAIT_MS : 0;
	if (requests_outstanding() > 0 || mailbox_is_unread(MAILBOX_PASSWORDS))
		return LAST_WORDS_MS;
	return requests_have_unreported_use() ? HIT_REPORT_MS : 0;
}

/*
 * A cleanup request may wait in its user's queue for any time, and events for a
 * slow audit.  The user gains nothing by the slot that they occupy meanwhile:
 * an open connection would occupy the slot too, and the same signals free it.
 */
static void
await_cleanups(void)
{
	while ((requests_are_cleaning_up() || requests_need_audit()) &&
		   pause_before_exit())
		continue;
}

/* Sleep briefly, and take replies.  False if the process must not wait. */
static bool
pause_before_exit(void)
{
	struct pollfd fds[] = {{.fd = backend.death_fd, .events = POLLIN},
						   {.fd = backend.signal_fd, .events = POLLIN}};

	if (backend.is_ending)
		return false;
	(void) poll(fds, lengthof(fds), CLEANUP_POLL_MS);
	on_signals();
	requests_on_completions();
	return fds[0].revents == 0;
}
