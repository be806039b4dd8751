/*
 * pendingconn.c
 *    The postmaster's list of connections without an identity.
 *
 * Each child of the postmaster first closes the sockets in this list, because a
 * backend must not reach the connections of others.  It then unmaps the list:
 * otherwise it would keep a copy of each page that the postmaster changes.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <sys/mman.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "pendingconn.h"
#include "postmaster/admission/clientaddr.h"

/* an address with at most this many pending connections counts as 0 */
#define FEW_CONNECTIONS 8

/*
 * The two members are allocated independently.  There are never more addresses
 * than connections.
 */
typedef struct Cell
{
	PendingConn conn;
	AddressCount per_address;
} Cell;

static Cell *cells; /* NULL in a child */
static uint32_t ncells;
static uint32_t ntouched; /* later cells were never used */
static TAILQ_HEAD(, PendingConn) free_conns =
	TAILQ_HEAD_INITIALIZER(free_conns);
static SLIST_HEAD(, AddressCount) free_counts;

static ssize_t receive_header(PendingConn *conn, size_t max_bytes);
static void count_address(const PendingQueue *pending, PendingConn *conn);
static AddressCount *find_address_count(const PendingQueue *pending,
										const HbaOrigin *origin);
static void forget_in_child(void);

void
pendingconn_init(uint32_t max)
{
	ncells = max;
	cells = mmap(NULL, ncells * sizeof(Cell), PROT_READ | PROT_WRITE,
				 MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (cells == MAP_FAILED || pthread_atfork(NULL, NULL, forget_in_child) != 0)
		elog_fatal("out of memory: cannot allocate the connection list");
}

PendingConn *
pendingconn_add(PendingQueue *pending, int fd, const HbaOrigin *origin,
				bool awaits_header)
{
	PendingConn *conn = TAILQ_FIRST(&free_conns);

	if (conn != NULL)
		TAILQ_REMOVE(&free_conns, conn, link);
	else
	{
		Assert(ntouched < ncells);
		SLIST_INSERT_HEAD(&free_counts, &cells[ntouched].per_address, link);
		conn = &cells[ntouched++].conn;
	}
	*conn = (PendingConn) {.fd = fd,
						   .origin = *origin,
						   .awaits_header = awaits_header,
						   .child.slot = -1};
	count_address(pending, conn);
	TAILQ_INSERT_TAIL(&pending->list, conn, link);
	pending->count[PENDING_SILENT]++;
	return conn;
}

/*
 * Returns false if the header is malformed, or the connection has ended.  With
 * the header's last byte, the connection gets its client's address.
 */
bool
pendingconn_read_header(PendingQueue *pending, PendingConn *conn)
{
	ProxyHeader header;

	Assert(conn->phase == PENDING_SILENT && conn->awaits_header);
	while (proxyheader_parse(conn->header, conn->header_len, &header))
	{
		ssize_t n;

		if (header.missing_bytes == 0)
		{
			conn->awaits_header = false;
			clientaddr_take_header(&conn->origin, &header);
			count_address(pending, conn);
			return true;
		}
		n = receive_header(conn, header.missing_bytes);
		if (n <= 0)
			return n < 0 && errno == EAGAIN;
		conn->header_len += (uint32_t) n;
	}
	return false;
}

void
pendingconn_advance(PendingQueue *pending, PendingConn *conn)
{
	Assert(conn->phase < PENDING_SERVED);
	pending->count[conn->phase++]--;
	pending->count[conn->phase]++;
	if (conn->phase != PENDING_HANDSHAKE)
		return;
	conn->fd = -1;
	if (conn->per_address != NULL)
		conn->per_address->nbackends++;
}

/* Closes the socket if the connection has no backend. */
void
pendingconn_remove(PendingQueue *pending, PendingConn *conn)
{
	AddressCount *per_address = conn->per_address;

	Assert(pending->count[conn->phase] > 0);
	if (conn->fd >= 0)
		close(conn->fd);
	else if (per_address != NULL)
		per_address->nbackends--;
	if (per_address != NULL && --per_address->npending == 0)
		SLIST_INSERT_HEAD(&free_counts, per_address, link);
	conn->fd = -1;
	pending->count[conn->phase]--;
	TAILQ_REMOVE(&pending->list, conn, link);
	TAILQ_INSERT_HEAD(&free_conns, conn, link);
}

uint32_t
pendingconn_count_address(const PendingConn *conn)
{
	const AddressCount *per_address = conn->per_address;

	return per_address != NULL && per_address->npending > FEW_CONNECTIONS ?
			   per_address->npending :
			   0;
}

/* Like recv().  The kernel discards the bytes that the parser does not need. */
static ssize_t
receive_header(PendingConn *conn, size_t max_bytes)
{
	uint8_t unused[4096];

	if (conn->header_len >= sizeof(conn->header))
		return recv(conn->fd, unused, size_min(max_bytes, sizeof(unused)),
					MSG_TRUNC);
	return recv(conn->fd, conn->header + conn->header_len,
				size_min(max_bytes, sizeof(conn->header) - conn->header_len),
				0);
}

/* Count the connection for its address, unless many clients share that. */
static void
count_address(const PendingQueue *pending, PendingConn *conn)
{
	Assert(conn->per_address == NULL);
	if (conn->origin.is_shared)
		return;
	conn->per_address = find_address_count(pending, &conn->origin);
	conn->per_address->npending++;
}

/* Returns an unused counter if no pending connection has this address. */
static AddressCount *
find_address_count(const PendingQueue *pending, const HbaOrigin *origin)
{
	PendingConn *other;
	AddressCount *per_address = SLIST_FIRST(&free_counts);

	TAILQ_FOREACH (other, &pending->list, link)
	{
		if (other->per_address != NULL &&
			clientaddr_is_same(origin->address, other->origin.address))
			return other->per_address;
	}
	Assert(per_address != NULL && per_address->npending == 0 &&
		   per_address->nbackends == 0);
	SLIST_REMOVE_HEAD(&free_counts, link);
	return per_address;
}

/* Runs after every fork(), also that of run_in_child(). */
static void
forget_in_child(void)
{
	if (cells == NULL)
		return;
	for (uint32_t i = 0; i < ntouched; i++)
	{
		if (cells[i].conn.fd >= 0)
			close(cells[i].conn.fd);
	}
	munmap(cells, ncells * sizeof(Cell));
	cells = NULL;
}
