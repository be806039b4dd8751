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
	Visitor		visitor;
	Party		party;
} Cell;

static Cell *cells;				/* NULL in a child */
static uint32_t ncells;
static uint32_t ntouched;		/* later cells were never used */
static TAILQ_HEAD(, Visitor) free_visitors = TAILQ_HEAD_INITIALIZER(free_visitors);
static SLIST_HEAD(, Party) free_parties;

static Party *find_party(const Visitors *visitors, const HbaOrigin *origin);
static void forget_in_child(void);

void
visitors_init(uint32_t max)
{
	ncells = max;
	cells = mmap(NULL, ncells * sizeof(Cell), PROT_READ | PROT_WRITE,
				 MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (cells == MAP_FAILED || pthread_atfork(NULL, NULL, forget_in_child) != 0)
		elog_fatal("out of memory: cannot make the list of connections");
}

Visitor *
visitors_add(Visitors *visitors, int fd, const HbaOrigin *origin)
{
	Visitor    *visitor = TAILQ_FIRST(&free_visitors);

	if (visitor != NULL)
		TAILQ_REMOVE(&free_visitors, visitor, link);
	else
	{
		Assert(ntouched < ncells);
		SLIST_INSERT_HEAD(&free_parties, &cells[ntouched].party, link);
		visitor = &cells[ntouched++].visitor;
	}
	*visitor = (Visitor) {.fd = fd,.origin = *origin,.child.slot = -1};
	if (!source_is_exempt(origin))
	{
		visitor->party = find_party(visitors, origin);
		visitor->party->nvisitors++;
	}
	TAILQ_INSERT_TAIL(&visitors->list, visitor, link);
	visitors->count[VISITOR_SILENT]++;
	return visitor;
}

void
visitors_advance(Visitors *visitors, Visitor *visitor)
{
	Assert(visitor->phase < VISITOR_SERVED);
	visitors->count[visitor->phase++]--;
	visitors->count[visitor->phase]++;
	if (visitor->phase != VISITOR_HANDSHAKE)
		return;
	visitor->fd = -1;
	if (visitor->party != NULL)
		visitor->party->ninside++;
}

/* Closes the socket of a visitor that has no backend. */
void
visitors_remove(Visitors *visitors, Visitor *visitor)
{
	Party	   *party = visitor->party;

	Assert(visitors->count[visitor->phase] > 0);
	if (visitor->fd >= 0)
		close(visitor->fd);
	else if (party != NULL)
		party->ninside--;
	if (party != NULL && --party->nvisitors == 0)
		SLIST_INSERT_HEAD(&free_parties, party, link);
	visitor->fd = -1;
	visitors->count[visitor->phase]--;
	TAILQ_REMOVE(&visitors->list, visitor, link);
	TAILQ_INSERT_HEAD(&free_visitors, visitor, link);
}

uint32_t
visitors_crowd(const Visitor *visitor)
{
	const Party *party = visitor->party;

	return party != NULL && party->nvisitors > FEW_VISITORS ? party->nvisitors : 0;
}

/* An empty one if no visitor has this address. */
static Party *
find_party(const Visitors *visitors, const HbaOrigin *origin)
{
	Visitor    *other;
	Party	   *party = SLIST_FIRST(&free_parties);

	TAILQ_FOREACH(other, &visitors->list, link)
	{
		if (other->party != NULL &&
			source_is_same(origin->address, other->origin.address))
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
		if (cells[i].visitor.fd >= 0)
			close(cells[i].visitor.fd);
	}
	munmap(cells, ncells * sizeof(Cell));
	cells = NULL;
}
