/*
 * census.c
 *	  Which user gives up a place when users hold all of max_connections.
 *
 * One user may have all places while no other user needs one.  A newcomer takes
 * a place from the user with the most, if that user has at least twice as many
 * as the newcomer's user will have.  The margin keeps two users from displacing
 * each other in turn.
 *
 * The newcomer proves its identity in a reserved place.  Its backend must serve
 * or refuse the first request at once, and decides by the census that it has
 * inherited.  The door decides again by a new one before it closes a connection.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "auth/proof.h"
#include "census.h"
#include "children.h"

#define MARGIN 2

typedef struct Place
{
	uint64_t	user_key;
	int			slot;
} Place;

static Place *places;			/* sorted by user */
static uint32_t nplaces;

static int	compare_places(const void *a, const void *b);

void
census_take(void)
{
	if (places == NULL)
		places = xcalloc(control_sizes()->nslots, sizeof(Place));
	nplaces = 0;
	for (int slot = 0; slot < (int) control_sizes()->nslots; slot++)
	{
		if (children_kind(slot) == CHILD_BACKEND && children_get(slot).is_known)
			places[nplaces++] = (Place) {proof_user_key(slot), slot};
	}
	qsort(places, nplaces, sizeof(Place), compare_places);
}

int
census_find_victim(uint64_t user_key)
{
	uint32_t	own = 0;
	uint32_t	most = 0;
	uint32_t	run = 0;
	int			victim = -1;

	for (uint32_t i = 0; i < nplaces; i++)
	{
		own += places[i].user_key == user_key;
		run = i > 0 && places[i].user_key == places[i - 1].user_key ? run + 1 : 1;
		if (run > most)
		{
			most = run;
			victim = places[i].slot;
		}
	}
	return most >= MARGIN * (own + 1) ? victim : -1;
}

static int
compare_places(const void *a, const void *b)
{
	const Place *x = a;
	const Place *y = b;

	if (x->user_key != y->user_key)
		return x->user_key < y->user_key ? -1 : 1;
	return x->slot - y->slot;
}
