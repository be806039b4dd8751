/*
 * remote.c
 *    Blocking gRPC calls for tools, one at a time.
 *
 * The socket is read only when the caller asks for a message that is not there
 * yet.  So a slow caller slows the server down, and the memory needed does not
 * depend on the length of a stream.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "lib/pbfields.h"
#include "lib/buf.h"
#include "lib/pbwire.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this program */
#include "remote.h"
#include "secretline.h"

/* of AuthenticateResponse */
#define FIELD_TOKEN 2

struct Remote
{
	const RemoteOptions *options;
	Client *client; /* NULL: not connected */
	char token[4096];

	/* the current call */
	const char *path;
	Buf messages;  /* received, as buf_put_bytes() writes them */
	Cursor unread; /* in messages */
	bool is_over;
	int status; /* gRPC code of its first failure; -1: a protocol error */
	char text[256];

	/* the last failure */
	char error[1024];
	ErrCode errcode;
	ClientFailure failure;
};

static bool make_ready(Remote *remote);
static bool log_in(Remote *remote);
static bool exchange(Remote *remote, const char *path, Bytes request,
					 Bytes *response);
static void submit(Remote *remote, CallKind kind, const char *path,
				   const Bytes *requests, size_t nrequests);
static bool check_status(Remote *remote);
static ErrCode errcode_of(const char *text);
static bool fail_connection(Remote *remote);
static bool on_response(void *arg, const ClientResponse *response);

/*
 * The first line.  Messages omit the path: it may be a password given by
 * mistake.
 */
char *
remote_read_login(const char *path)
{
	const char *why;
	char *line = secretline_read_file(path, &why);

	if (line == NULL)
		elog_fatal("could not read a login file: %s", why);
	if (strchr(line, ':') == NULL)
		elog_fatal("a login file must contain the line NAME:PASSWORD");
	return line;
}

Remote *
remote_create(const RemoteOptions *options)
{
	Remote *remote = xcalloc(1, sizeof(Remote));

	remote->options = options;
	buf_init(&remote->messages, NULL);
	return remote;
}

void
remote_destroy(Remote *remote)
{
	remote_disconnect(remote);
	buf_free(&remote->messages);
	free(remote);
}

/* A connection with an unfinished call is not used again. */
bool
remote_is_connected(const Remote *remote)
{
	return remote->is_over && remote->client != NULL &&
		   client_error(remote->client) == NULL;
}

/* The token is forgotten too. */
void
remote_disconnect(Remote *remote)
{
	if (remote->client != NULL)
		client_close(remote->client);
	remote->client = NULL;
	secret_wipe(remote->token, sizeof(remote->token));
}

/* The options may change between two calls. */
int
remote_timeout_ms(const Remote *remote)
{
	return remote->options->timeout_ms > 0 ? remote->options->timeout_ms :
											 REMOTE_TIMEOUT_MS;
}

/*
 * If the server refuses the token, the call is repeated once after a new login.
 * No other failure is repeated, because the request may have been executed.
 */
bool
remote_call(Remote *remote, const char *path, Bytes request, Bytes *response)
{
	if (!make_ready(remote))
		return false;
	if (exchange(remote, path, request, response))
		return true;
	return remote->status == REMOTE_UNAUTHENTICATED && make_ready(remote) &&
		   exchange(remote, path, request, response);
}

/* The requests are all that the client sends in this call. */
bool
remote_begin(Remote *remote, CallKind kind, const char *path,
			 const Bytes *requests, size_t nrequests)
{
	if (!make_ready(remote))
		return false;
	submit(remote, kind, path, requests, nrequests);
	return true;
}

/* Messages that arrived before a failure are returned first. */
RemoteEvent
remote_next(Remote *remote, int timeout_ms, Bytes *response)
{
	while (!cursor_get_bytes(&remote->unread, response))
	{
		if (remote->is_over)
			return check_status(remote) ? REMOTE_END : REMOTE_FAILED;
		if (remote->client == NULL)
			return REMOTE_FAILED;
		if (client_error(remote->client) != NULL)
		{
			(void) fail_connection(remote);
			return REMOTE_FAILED;
		}
		remote->messages.len = 0;
		if (!client_wait(remote->client, timeout_ms))
		{
			snprintf(remote->error, sizeof(remote->error),
					 "\"%s\" is not responding", remote->options->endpoint);
			remote->errcode = ERR_UNKNOWN;
			remote->failure = CLIENT_FAILURE_OTHER;
			return REMOTE_SILENT;
		}
	}
	return REMOTE_MESSAGE;
}

const char *
remote_token(Remote *remote)
{
	return make_ready(remote) ? remote->token : NULL;
}

bool
remote_fail(Remote *remote, const char *fmt, ...)
{
	char reason[512];
	va_list args;

	va_start(args, fmt);
	vsnprintf(reason, sizeof(reason), fmt, args);
	va_end(args);
	snprintf(remote->error, sizeof(remote->error), "\"%s\": %s",
			 remote->options->endpoint, reason);
	remote_disconnect(remote);
	remote->status = REMOTE_UNAVAILABLE;
	remote->errcode = ERR_UNKNOWN;
	remote->failure = CLIENT_FAILURE_OTHER;
	return false;
}

int
remote_code(const Remote *remote)
{
	return remote->status > 0 ? remote->status : REMOTE_UNAVAILABLE;
}

ErrCode
remote_errcode(const Remote *remote)
{
	return remote->errcode;
}

ClientFailure
remote_failure(const Remote *remote)
{
	return remote->failure;
}

const char *
remote_error(const Remote *remote)
{
	return remote->error;
}

/*
 * Connect and log in, as far as needed.  An unfinished call is given up.  Each
 * connection reads the TLS files again, because they may have been renewed.
 */
static bool
make_ready(Remote *remote)
{
	if (!remote_is_connected(remote))
		remote_disconnect(remote);
	if (remote->client == NULL)
	{
		SSL_CTX *tls = client_make_tls(remote->options);

		remote->client = client_open(remote->options, tls, remote->token,
									 on_response, remote);
		SSL_CTX_free(tls);
		if (client_error(remote->client) != NULL)
			return fail_connection(remote);
	}
	return remote->options->user == NULL || remote->token[0] != '\0' ||
		   log_in(remote);
}

/* Call Authenticate, and keep the token for the next calls. */
static bool
log_in(Remote *remote)
{
	const char *user = remote->options->user;
	const char *colon = strchr(user, ':');
	Buf message;
	Bytes response;
	Bytes token;
	Cursor fields;
	bool has_response;

	if (colon == NULL)
		elog_fatal("--user must be name:password");
	buf_init(&message, NULL);
	pbwire_put_bytes(&message, 1, bytes_make(user, (size_t) (colon - user)));
	pbwire_put_bytes(&message, 2, bytes_from_cstr(colon + 1));
	has_response = exchange(remote, "/etcdserverpb.Auth/Authenticate",
							buf_bytes(&message), &response);
	secret_wipe(message.data, message.len);
	buf_free(&message);
	if (!has_response)
		return false;
	fields = cursor_make(response);
	if (!pbfields_next_of(&fields, FIELD_TOKEN, &token) || token.len == 0 ||
		token.len >= sizeof(remote->token))
		return remote_fail(remote, "the server did not return a token");
	memcpy(remote->token, token.data, token.len);
	remote->token[token.len] = '\0';
	return true;
}

/* Send one request, and wait for its response and the end of the call. */
static bool
exchange(Remote *remote, const char *path, Bytes request, Bytes *response)
{
	submit(remote, CALL_UNARY, path, &request, 1);
	return remote_next(remote, remote_timeout_ms(remote), response) ==
		   REMOTE_MESSAGE;
}

static void
submit(Remote *remote, CallKind kind, const char *path, const Bytes *requests,
	   size_t nrequests)
{
	Assert(nrequests > 0);
	remote->path = path;
	remote->messages.len = 0;
	remote->unread = cursor_make(BYTES_EMPTY);
	remote->is_over = false;
	remote->status = 0;
	if (kind != CALL_UNARY)
		client_call(remote->client, kind, path, requests, nrequests);
	for (size_t i = 0; kind == CALL_UNARY && i < nrequests; i++)
		client_call(remote->client, kind, path, &requests[i], 1);
	client_flush(remote->client);
}

/* Whether the call that is over has succeeded.  Forgets a refused token. */
static bool
check_status(Remote *remote)
{
	if (remote->status == 0)
		return true;
	if (remote->status < 0)
		return remote_fail(remote, "%s", remote->text);
	snprintf(remote->error, sizeof(remote->error), "\"%s\" returned %s: %s",
			 remote->options->endpoint, strrchr(remote->path, '/') + 1,
			 remote->text);
	remote->errcode = errcode_of(remote->text);
	remote->failure = CLIENT_FAILURE_OTHER;

	/* etcd refuses a JWT like this after any change of permissions */
	if (remote->errcode == ERR_AUTH_OLD_REVISION)
		remote->status = REMOTE_UNAUTHENTICATED;
	if (remote->status == REMOTE_UNAUTHENTICATED)
		secret_wipe(remote->token, sizeof(remote->token));
	return false;
}

/*
 * The error that the text of a status stands for.  For some calls, etcd passes
 * on the error of its auth store without translating it.  gRPC's own refusal of
 * a large request ends with the two sizes.
 */
static ErrCode
errcode_of(const char *text)
{
	static const struct
	{
		const char *text;
		ErrCode code;
	} untranslated[] = {
		{"auth: revision in header is old", ERR_AUTH_OLD_REVISION},
		{"auth: permission denied", ERR_PERMISSION_DENIED},
		{"auth: user name is empty", ERR_USER_EMPTY},
		{"auth: authentication is not enabled", ERR_AUTH_NOT_ENABLED},
	};

	for (size_t i = 0; i < lengthof(untranslated); i++)
	{
		if (strcmp(text, untranslated[i].text) == 0)
			return untranslated[i].code;
	}
	if (bytes_has_prefix(bytes_from_cstr(text),
						 "grpc: received message larger than max ("))
		return ERR_REQUEST_TOO_LARGE;
	return err_from_text(text);
}

/* remote_fail() with the failure of the connection. */
static bool
fail_connection(Remote *remote)
{
	const ClientFailure failure = client_failure(remote->client);

	(void) remote_fail(remote, "%s", client_error(remote->client));
	remote->failure = failure;
	return false;
}

/* Keep a response.  remote_next() waits only when it has read all messages. */
static bool
on_response(void *arg, const ClientResponse *response)
{
	Remote *remote = arg;

	if (!response->is_last ||
		(response->kind == CALL_UNARY && response->status == 0))
	{
		buf_put_bytes(&remote->messages, response->message);
		remote->unread = cursor_make(buf_bytes(&remote->messages));
	}
	if (response->is_last)
		remote->is_over = client_outstanding(remote->client) == 0;
	if (response->is_last && remote->status == 0)
	{
		remote->status = response->status;
		snprintf(remote->text, sizeof(remote->text), "%s", response->error);
	}
	return false;
}
