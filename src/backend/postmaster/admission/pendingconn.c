/*
 * pendingconn.c
 *	  The postmaster's list of connections without an identity.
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

/* an address with more visitors than this is a crowd */
#define FEW_VISITORS 8

/* The two are used independently; there are never more parties than visitors. */
typedef struct Cell
{
	PendingConn		conn;
	AddressCount		party;
} Cell;

static Cell *cells;				/* NULL in a child */
static uint32_t ncells;
static uint32_t ntouched;		/* later cells were never used */
static TAILQ_HEAD(, PendingConn) free_visitors = TAILQ_HEAD_INITIALIZER(free_visitors);
static SLIST_HEAD(, AddressCount) free_parties;

static AddressCount *find_party(const PendingQueue *pending, const HbaOrigin *origin);
static void forget_in_child(void);

void
pendingconn_init(uint32_t max)
{
	ncells = max;
	cells = mmap(NULL, ncells * sizeof(Cell), PROT_READ | PROT_WRITE,
				 MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (cells == MAP_FAILED || pthread_atfork(NULL, NULL, forget_in_child) != 0)
		elog_fatal("out of memory: cannot make the list of connections");
}

PendingConn *
pendingconn_add(PendingQueue *pending, int fd, const HbaOrigin *origin)
{
	PendingConn    *conn = TAILQ_FIRST(&free_visitors);

	if (conn != NULL)
		TAILQ_REMOVE(&free_visitors, conn, link);
	else
	{
		Assert(ntouched < ncells);
		SLIST_INSERT_HEAD(&free_parties, &cells[ntouched].party, link);
		conn = &cells[ntouched++].conn;
	}
	*conn = (PendingConn) {.fd = fd,.origin = *origin,.child.slot = -1};
	if (!clientaddr_is_exempt(origin))
	{
		conn->party = find_party(pending, origin);
		conn->party->nvisitors++;
	}
	TAILQ_INSERT_TAIL(&pending->list, conn, link);
	pending->count[PENDING_SILENT]++;
	return conn;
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
	if (conn->party != NULL)
		conn->party->ninside++;
}

/* Closes the socket of a visitor that has no backend. */
void
pendingconn_remove(PendingQueue *pending, PendingConn *conn)
{
	AddressCount	   *party = conn->party;

	Assert(pending->count[conn->phase] > 0);
	if (conn->fd >= 0)
		close(conn->fd);
	else if (party != NULL)
		party->ninside--;
	if (party != NULL && --party->nvisitors == 0)
		SLIST_INSERT_HEAD(&free_parties, party, link);
	conn->fd = -1;
	pending->count[conn->phase]--;
	TAILQ_REMOVE(&pending->list, conn, link);
	TAILQ_INSERT_HEAD(&free_visitors, conn, link);
}

uint32_t
pendingconn_count_address(const PendingConn *conn)
{
	const AddressCount *party = conn->party;

	return party != NULL && party->nvisitors > FEW_VISITORS ? party->nvisitors : 0;
}

/* An empty one if no visitor has this address. */
static AddressCount *
find_party(const PendingQueue *pending, const HbaOrigin *origin)
{
	PendingConn    *other;
	AddressCount	   *party = SLIST_FIRST(&free_parties);

	TAILQ_FOREACH(other, &pending->list, link)
	{
		if (other->party != NULL &&
			clientaddr_is_same(origin->address, other->origin.address))
			return other->party;
	}
	Assert(party != NULL && party->nvisitors == 0 && party->ninside == 0);
	SLIST_REMOVE_HEAD(&free_parties, link);
	return party;
}

/* Runs after every fork(), also that of an errand. */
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
