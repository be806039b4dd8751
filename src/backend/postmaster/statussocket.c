/*
 * statussocket.c
 *    Both ends of the socket over which clav_ctl learns the state of a member.
 *
 * A file could not show that the postmaster is stopped or that the disk hangs,
 * and the console needs a member that serves clients.  So the postmaster
 * listens on an abstract Unix socket, whose name is in the pid file.  It sends
 * one line of numbers on each connection, and never reads.  A later release may
 * append numbers to the line.
 */
#include "server.h"

/* system */
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

/* this layer and below */
#include "postmaster/statussocket.h"

#define LINE_BYTES 256

static int receive_reply(int fd, pid_t server, StatusReply *reply);
static bool get_peer(int fd, struct ucred *peer);

/*
 * Listen, and set pidfile->socket_name.  The kernel chooses the name, so no
 * other user can occupy it first.  Returns the listener, or -1 with errno set.
 */
int
statussocket_open(PidFile *pidfile)
{
	const int fd =
		socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	socklen_t len = sizeof(address);

	if (fd < 0)
		return -1;
	if (bind(fd, (struct sockaddr *) &address, sizeof(sa_family_t)) != 0 ||
		getsockname(fd, (struct sockaddr *) &address, &len) != 0 ||
		listen(fd, SOMAXCONN) != 0)
	{
		close(fd);
		return -1;
	}
	snprintf(pidfile->socket_name, sizeof(pidfile->socket_name), "%.*s",
			 (int) sizeof(pidfile->socket_name) - 1, address.sun_path + 1);
	return fd;
}

/*
 * Answer one waiting connection, without blocking.  An abstract socket has no
 * permissions, so other users than the server's and root get no reply.
 * Returns false, with errno set, if no connection could be accepted.
 */
bool
statussocket_reply(int listener, const StatusReply *reply)
{
	const int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
	const ClusterCondition *cluster = &reply->cluster;
	char line[LINE_BYTES];
	struct ucred peer;

	if (fd < 0)
		return false;
	snprintf(line, sizeof(line),
			 "%" PRIx64 " %u %u %u %u %u %u %" PRId64 " %" PRIu64 "\n",
			 reply->conditions, cluster->nvoters, cluster->nunreachable,
			 cluster->nserving, cluster->npartial, cluster->nwell,
			 cluster->failure_tolerance, reply->verified_us,
			 reply->verify_steps);
	if (get_peer(fd, &peer) && (peer.uid == 0 || peer.uid == geteuid()))
		(void) send(fd, line, strlen(line), MSG_NOSIGNAL);
	close(fd);
	return true;
}

/*
 * Ask the server that wrote the pid file.  Returns 0 or an errno: EAGAIN if the
 * postmaster does not respond in time, and ECONNREFUSED if it cannot be
 * reached, for example from another network namespace.
 */
int
statussocket_ask(const PidFile *pidfile, int timeout_sec, StatusReply *reply)
{
	const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	const struct timeval timeout = {.tv_sec = timeout_sec};
	const size_t name_len = strlen(pidfile->socket_name);
	const size_t len = offsetof(struct sockaddr_un, sun_path) + 1 + name_len;
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int rc;

	Assert(timeout_sec > 0 && len <= sizeof(address));
	if (fd < 0)
		return errno;
	memcpy(address.sun_path + 1, pidfile->socket_name, name_len);
	if (setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)) !=
			0 ||
		setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout)) !=
			0 ||
		connect(fd, (struct sockaddr *) &address, (socklen_t) len) != 0)
		rc = errno;
	else
		rc = receive_reply(fd, pidfile->pid, reply);
	close(fd);
	return rc;
}

/* Read the line, if the peer is this server.  Returns 0 or an errno. */
static int
receive_reply(int fd, pid_t server, StatusReply *reply)
{
	ClusterCondition *cluster = &reply->cluster;
	char line[LINE_BYTES] = "";
	struct ucred peer;

	if (!get_peer(fd, &peer) || peer.pid != server)
		return ECONNREFUSED;
	if (recv(fd, line, sizeof(line) - 1, 0) < 0)
		return errno;
	reply->verified_us = -1;
	reply->verify_steps = 0;
	if (sscanf(line, "%" SCNx64 " %u %u %u %u %u %u %" SCNd64 " %" SCNu64,
			   &reply->conditions, &cluster->nvoters, &cluster->nunreachable,
			   &cluster->nserving, &cluster->npartial, &cluster->nwell,
			   &cluster->failure_tolerance, &reply->verified_us,
			   &reply->verify_steps) < 7)
		return EACCES;
	return 0;
}

/* Identify the process at the other end. */
static bool
get_peer(int fd, struct ucred *peer)
{
	socklen_t len = sizeof(*peer);

	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, peer, &len) == 0;
}
