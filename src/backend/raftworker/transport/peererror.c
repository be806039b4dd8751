/*
 * peererror.c
 *    Connections that fail: texts for the log, and counters.
 *
 * Members dial several times a second, and non-members as often as they like.
 * So the log gets each line once a minute.  Other lines from the same address,
 * and repetitions for which there is no room here, are left to limitlog.c.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "common/dataformat.h"
#include "peererror.h"
#include "storage/ipc/raftstatus.h"

#define QUIET_MS 60000
#define LINES_OF_A_KIND 12
#define LINE_BYTES 768
/* a refused member dials once a second */
#define OTHER_CLUSTER_MS 10000

#define HANDSHAKE_HINT \
	"Compare the peer URLs (port, http or https) and the peer_* settings of both members.  The log of the other member may have more details."

typedef struct LoggedLine
{
	int64_t quiet_until_ms;
	char text[LINE_BYTES];
} LoggedLine;

static const struct
{
	const char *reason;
	const char *hint;
} refusals[] = {
	[WIRE_OTHER_FORMAT] =
		{"the two members have no data format in common",
		 "See \"Messages\" in doc/administration/upgrade.md."},
	[WIRE_OTHER_CLUSTER] =
		{"cluster ID mismatch",
		 "Compare --initial-cluster, --initial-cluster-token, --initial-auth and --initial-permissions-file: they must be the same at the first start of all members, and so must the snapshot of a restore.  A member that was started with different values needs an empty data directory."},
	[WIRE_WRONG_MEMBER] =
		{"member ID mismatch",
		 "Compare the peer URLs in \"etcdctl member list\" with --listen-peer-urls and --data-dir of each member."},
	[WIRE_REMOVED] =
		{"the dialing member has been permanently removed from the cluster",
		 "Stop the removed member.  To use it again, add it back with an empty data directory."},
	[WIRE_ALONE] =
		{"the dialed member is alone in its cluster",
		 "Announce a new member with \"etcdctl member add\" before it starts."},
	[WIRE_WRONG_ADDRESS] =
		{"the certificate does not name the address that the connection comes from",
		 "Add the address or its name to the certificate, or set --peer-skip-client-san-verification on the dialed member."},
	[WIRE_BUSY] = {"the dialed member is serving too many calls", NULL},
	[WIRE_WRONG_CERTIFICATE] =
		{"the certificate does not belong to the member",
		 "Compare the certificate with the peer URLs in \"etcdctl member list\", and announce a new member before it starts.  If the dialed member has missed a membership change, transfer leadership to a member that it knows."},
	[WIRE_REFUSED] =
		{"refused for a reason that this release does not recognize",
		 "See the log of the dialed member."},
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static LoggedLine logged[PEERERROR_KINDS][LINES_OF_A_KIND]; /* under lock */
static _Atomic int64_t other_cluster_ms;

static void write_line(PeerErrorKind kind, const char *host, const char *what,
					   const char *reason, const char *hint);
static bool is_news(PeerErrorKind kind, const char *text);

void
peererror_report(PeerErrorKind kind, const char *host, const char *what,
				 const char *reason)
{
	if (kind != PEERERROR_UNREACHABLE)
		raftstatus_get()->peers.failed_handshakes++;
	write_line(kind, host, what, reason,
			   kind == PEERERROR_UNREACHABLE ? NULL : HANDSHAKE_HINT);
}

/* Count and log a hello that this member or the other one has refused. */
void
peererror_report_refusal(PeerErrorKind kind, const char *host, const char *what,
						 const WireHello *hello, const WireReply *reply)
{
	PeerStatus *status = &raftstatus_get()->peers;
	char reason[256];

	status->refused_hellos++;
	if (reply->result == WIRE_OTHER_CLUSTER)
	{
		other_cluster_ms = clock_monotonic_ms();
		status->other_cluster_id = kind == PEERERROR_HAS_REFUSED ?
									   hello->cluster_id :
									   reply->cluster_id;
	}
	peererror_explain(hello, reply, reason, sizeof(reason));
	write_line(kind, host, what, reason, refusals[reply->result].hint);
}

void
peererror_report_unbound(uint64_t id, const char *reason)
{
	char what[128];

	snprintf(what, sizeof(what),
			 "the certificate of member %" PRIx64 " is not bound to it", id);
	write_line(
		PEERERROR_UNBOUND, NULL, what, reason,
		"A removed member with such a certificate can impersonate another member until the certificate is revoked.  See \"After removing a member or losing its host\" in doc/administration/peer-security.md.");
}

/* A report at the same moment may be lost; the next one follows in a second. */
void
peererror_expire(void)
{
	if (clock_monotonic_ms() - other_cluster_ms > OTHER_CLUSTER_MS)
		raftstatus_get()->peers.other_cluster_id = 0;
}

/* Write the reason for a refused hello, with the ids that differ. */
void
peererror_explain(const WireHello *hello, const WireReply *reply, char *text,
				  size_t size)
{
	const char *reason = refusals[reply->result].reason;
	const size_t lower = size_min(hello->newest_format, reply->format);

	Assert(reply->result != WIRE_ACCEPTED);
	if (reply->result == WIRE_OTHER_CLUSTER)
		snprintf(text, size,
				 "%s: a member of cluster %" PRIx64
				 " has dialed one of cluster %" PRIx64,
				 reason, hello->cluster_id, reply->cluster_id);
	else if (reply->result == WIRE_OTHER_FORMAT && lower < DATA_FORMAT_OLDEST)
		snprintf(
			text, size,
			"%s: the other member supports at most format %zu; " OLD_FORMAT_REMEDY,
			reason, lower);
	else if (reply->result == WIRE_OTHER_FORMAT &&
			 reply->format > hello->newest_format)
		snprintf(
			text, size,
			"%s: the dialed member has format %d, and the dialing member supports at most %d",
			reason, reply->format, hello->newest_format);
	else if (reply->result == WIRE_OTHER_FORMAT)
		snprintf(
			text, size,
			"%s: the dialing member has format %d, and the dialed member supports at most %d",
			reason, hello->oldest_format, reply->format);
	else if (reply->result == WIRE_WRONG_MEMBER)
		snprintf(text, size,
				 "%s: member %" PRIx64 " has dialed %" PRIx64
				 " and reached %" PRIx64,
				 reason, hello->from, hello->to, reply->member_id);
	else
		snprintf(text, size, "%s", reason);
}

/* A repeated line is counted only if it is about an incoming connection. */
static void
write_line(PeerErrorKind kind, const char *host, const char *what,
		   const char *reason, const char *hint)
{
	const LogLevel level =
		kind == PEERERROR_WAS_REFUSED || kind == PEERERROR_HAS_REFUSED ?
			LOG_LEVEL_ERROR :
			LOG_LEVEL_WARNING;
	char text[LINE_BYTES];

	snprintf(text, sizeof(text), "%s: %s", what, reason);
	if (is_news(kind, text))
		limitlog_write(host, text, level, NULL, hint, "%s", text);
	else if (host != NULL)
		limitlog_suppress(level, host);
}

/* Is the line new within QUIET_MS?  It is remembered if there is room. */
static bool
is_news(PeerErrorKind kind, const char *text)
{
	int64_t now_ms = clock_monotonic_ms();
	LoggedLine *slot = NULL;
	bool is_known = false;

	pthread_mutex_lock(&lock);
	for (LoggedLine *line = logged[kind]; line < logged[kind] + LINES_OF_A_KIND;
		 line++)
	{
		if (line->quiet_until_ms <= now_ms)
			slot = line;
		else
			is_known |= strcmp(line->text, text) == 0;
	}
	if (!is_known && slot != NULL)
	{
		slot->quiet_until_ms = now_ms + QUIET_MS;
		strcpy(slot->text, text);
	}
	pthread_mutex_unlock(&lock);
	return !is_known;
}
