/*
 * auth_delay.c
 *    Locks out clients that guess passwords.
 *
 * Wrong passwords are counted for each user and address.  Too many different
 * ones within a while lock the user out from that address, for a time that
 * doubles with each lock.  Other addresses are not concerned, so that an
 * attacker cannot lock out a user who is elsewhere.  A repeated password is no
 * new guess, so a client with an outdated password does not cause a lock.  When
 * the user gets a new password, the earlier guesses no longer count.
 *
 * With address_attempts, wrong passwords are also counted for each address.
 * That is off by default, because the module cannot tell an attacker from a
 * load balancer that is missing from the server's load_balancers.
 *
 * One address can therefore fail with any number of invented names.  These must
 * neither push the count of a real user out of memory, nor lock anybody else
 * out.  So names that the server knows have their own part of the table, and so
 * do locks (suspects.c).  Otherwise, known and unknown names are treated alike.
 *
 * A login that was admitted may turn out to be a wrong password.  So no more
 * logins are pending than wrong passwords are left before a lock.  Further ones
 * are deferred: they go on after a success, and are refused after a lock.
 *
 * Directories ignore case and spaces in names, so the counts ignore them too.
 * Only the authentication method knows other aliases.  A login therefore counts
 * for the name that the client gave and for the canonical one, and fails if
 * either is locked.
 *
 * Root is never locked out on the local socket, which the file system protects,
 * so that there is always a way in.  Root on a loopback address is locked out
 * like others: proxies and tunnels connect from there, on behalf of remote
 * clients.
 */
/* system */
#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include <claviger/clock.h>
#include <claviger/module.h>

/* this module */
#include "suspects.h"

/* "2001:db8:1:2::/64", or what the server calls the address */
#define NETWORK_CHARS 64
/* no user of the server has a longer name */
#define MAX_USER_BYTES 1024
/* a name that is a token can fill a whole request to a module */
#define MAX_NAME_BYTES (64 * 1024)
/* an outcome that has not come after this time is lost */
#define PENDING_MS 60000

/* the network, a space, and a user's name without case and spaces */
#define PAIR_CHARS (NETWORK_CHARS + 1 + MAX_NAME_BYTES + 1)

/* as Suspect.revision: a new stored password does not clear the entry */
#define NO_REVISION UINT64_MAX

/* for the administrator */
#define USER_IS_LOCKED "the user is locked out at this address"
#define ADDRESS_IS_LOCKED "all users are locked out at this address"

/* The names under which a login is counted. */
typedef struct Origin
{
	char network[NETWORK_CHARS];
	char pair[PAIR_CHARS];
	char canonical_pair[PAIR_CHARS];
	int64_t address_attempts; /* 0: the network is never locked */
	int64_t now_ms;
} Origin;

static const ClavSetting settings[] = {
	{"attempts", CLAV_INT, "5",
	 "Number of different wrong passwords after which a user is locked out from an address.",
	 1, 1000000},
	{"address_attempts", CLAV_INT, "0",
	 "Number of wrong passwords after which an address is locked out; 0 means never.",
	 0, 1000000},
	{"window_seconds", CLAV_INT, "300",
	 "Time window in which wrong passwords are counted.", 1, 1000000},
	{"lock_seconds", CLAV_INT, "30",
	 "Duration of the first lockout; each subsequent lockout lasts twice as long.",
	 1, 1000000},
	{"max_lock_seconds", CLAV_INT, "900",
	 "Maximum duration of a lockout.  After this much time without a lockout, the duration is reset.",
	 1, 1000000},
	{"entries", CLAV_INT, "65536",
	 "Number of users and addresses tracked in memory.", 16, 10000000},
	{NULL, CLAV_STRING, NULL, NULL}};

static const ClavMetric metrics[] = {
	{"lockouts_total",
	 "Lockouts of users and addresses after wrong passwords."},
	{NULL, NULL}};

static bool is_local_root(const ClavLogin *login);
static void find_origin(const ClavLogin *login, Origin *origin);
static void name_network(const char *address, char network[NETWORK_CHARS]);
static void name_pair(const char *network, const char *user,
					  char pair[PAIR_CHARS]);
static Suspect *find_current(const char *name, int64_t now_ms);
static bool is_locked(const char *name, int64_t now_ms);
static bool is_full(const char *name, int64_t limit, int64_t now_ms);
static void begin_pending(const char *name, unsigned class, int64_t now_ms);
static void end_pending(const char *name);
static void clear_pair(const char *pair, const char *user);
static void clear_if_new_password(const ClavLogin *login, const char *pair);
static unsigned class_of(const ClavLogin *login, const char *user);
static bool is_repeated(const ClavLogin *login, const char *pair,
						int64_t now_ms);
static void count_pair(const ClavLogin *login, const Origin *origin,
					   const char *pair, const char *user);
static int64_t count(const char *name, int64_t limit, int64_t now_ms);
static void show_user(const ClavLogin *login, char shown[MAX_USER_BYTES]);

static bool
start(void)
{
	if (clav_setting_int("lock_seconds") <=
		clav_setting_int("max_lock_seconds"))
		return suspects_init((size_t) clav_setting_int("entries"));
	clav_log(CLAV_ERROR, "lock_seconds must not exceed max_lock_seconds");
	return false;
}

/*
 * Refuse a locked client, and defer one whose pending logins may lead to a
 * lock.
 */
static ClavResult
admit(const ClavLogin *login)
{
	Origin origin;

	if (is_local_root(login))
		return CLAV_OK;
	find_origin(login, &origin);
	clear_if_new_password(login, origin.pair);
	if (origin.address_attempts > 0 && is_locked(origin.network, origin.now_ms))
	{
		clav_explain(ADDRESS_IS_LOCKED);
		return CLAV_REFUSED;
	}
	if (is_locked(origin.pair, origin.now_ms))
	{
		clav_explain(USER_IS_LOCKED);
		return CLAV_REFUSED;
	}
	if (is_full(origin.pair, clav_setting_int("attempts"), origin.now_ms) ||
		is_full(origin.network, origin.address_attempts, origin.now_ms))
		return CLAV_DEFER;
	begin_pending(origin.pair, class_of(login, clav_login_user(login)),
				  origin.now_ms);
	if (origin.address_attempts > 0)
		begin_pending(origin.network, 0, origin.now_ms);
	return CLAV_OK;
}

/*
 * Count a wrong password against the user at this address, and against the
 * address alone.  A successful login clears only the first count.  The right
 * password of a locked user counts as a wrong one, so that it does not show.
 */
static ClavResult
outcome(const ClavLogin *login, ClavResult result)
{
	const char *user = clav_login_canonical_user(login);
	Origin origin;
	bool is_alias;
	bool is_new_guess;
	int64_t seconds = 0;

	if (is_local_root(login))
		return CLAV_OK;
	find_origin(login, &origin);
	is_alias = strcmp(origin.pair, origin.canonical_pair) != 0;
	end_pending(origin.pair);
	end_pending(origin.network);
	if (result == CLAV_UNAVAILABLE)
		return CLAV_OK;
	clear_if_new_password(login, origin.pair);
	if (is_locked(origin.canonical_pair, origin.now_ms))
		clav_explain(USER_IS_LOCKED);
	else if (result == CLAV_OK)
	{
		clear_pair(origin.canonical_pair, user);
		/* an alias may also be the name of another user */
		if (!is_alias)
			clear_pair(origin.pair, clav_login_user(login));
		return CLAV_OK;
	}
	is_new_guess = !is_repeated(login, origin.pair, origin.now_ms);
	count_pair(login, &origin, origin.canonical_pair, user);
	if (is_alias)
		count_pair(login, &origin, origin.pair, clav_login_user(login));
	if (origin.address_attempts > 0 && is_new_guess)
		seconds = count(origin.network, origin.address_attempts, origin.now_ms);
	if (seconds > 0)
		clav_log(CLAV_WARNING, "all users are locked out from %s for %d s",
				 origin.network, (int) seconds);
	return CLAV_REFUSED;
}

/* ---- where a login comes from ---- */

static bool
is_local_root(const ClavLogin *login)
{
	return strcmp(clav_login_user(login), "root") == 0 &&
		   strcmp(clav_login_address(login), "local") == 0;
}

static void
find_origin(const ClavLogin *login, Origin *origin)
{
	origin->now_ms = clock_now_ms();
	origin->address_attempts = clav_login_address_is_shared(login) ?
								   0 :
								   clav_setting_int("address_attempts");
	name_network(clav_login_address(login), origin->network);
	name_pair(origin->network, clav_login_user(login), origin->pair);
	name_pair(origin->network, clav_login_canonical_user(login),
			  origin->canonical_pair);
}

/*
 * A client with IPv6 usually has a whole /64 and can change its address there
 * at will.
 */
static void
name_network(const char *address, char network[NETWORK_CHARS])
{
	struct in6_addr bytes;

	snprintf(network, NETWORK_CHARS, "%s", address);
	if (inet_pton(AF_INET6, address, &bytes) != 1)
		return;
	if (IN6_IS_ADDR_V4MAPPED(&bytes))
	{
		inet_ntop(AF_INET, &bytes.s6_addr[12], network, NETWORK_CHARS);
		return;
	}
	memset(&bytes.s6_addr[8], 0, 8);
	inet_ntop(AF_INET6, &bytes, network, NETWORK_CHARS);
	strcat(network, "/64");
}

static void
name_pair(const char *network, const char *user, char pair[PAIR_CHARS])
{
	/* no address has a space */
	int len = snprintf(pair, PAIR_CHARS, "%s ", network);

	for (; *user != '\0' && len < PAIR_CHARS - 1; user++)
	{
		if (!isspace((unsigned char) *user))
			pair[len++] = (char) tolower((unsigned char) *user);
	}
	pair[len] = '\0';
}

/* ---- counting ---- */

/*
 * The entry without the counts that are too old to matter; NULL if there is
 * none.
 */
static Suspect *
find_current(const char *name, int64_t now_ms)
{
	Suspect *suspect = suspects_find(name);

	if (suspect == NULL)
		return NULL;
	if (now_ms - suspect->since_ms >= clav_setting_int("window_seconds") * 1000)
		suspect->failures = 0;
	if (now_ms - suspect->locked_until_ms >=
		clav_setting_int("max_lock_seconds") * 1000)
		suspect->locks = 0;
	if (now_ms - suspect->admitted_ms >= PENDING_MS)
		suspect->pending = 0;
	return suspect;
}

static bool
is_locked(const char *name, int64_t now_ms)
{
	const Suspect *suspect = find_current(name, now_ms);

	return suspect != NULL && suspect->locked_until_ms > now_ms;
}

/*
 * Would the name be locked if all of its pending logins failed?  limit 0:
 * never.
 */
static bool
is_full(const char *name, int64_t limit, int64_t now_ms)
{
	const Suspect *suspect = find_current(name, now_ms);

	return limit > 0 && suspect != NULL &&
		   suspect->failures + suspect->pending >= limit;
}

/* Count a login that has no outcome yet.  class: see suspects_use(). */
static void
begin_pending(const char *name, unsigned class, int64_t now_ms)
{
	Suspect *suspect = suspects_use(name, class);

	suspect->pending++;
	suspect->admitted_ms = now_ms;
}

/*
 * An entry without counts is freed, so that it does not push out one with
 * counts.
 */
static void
end_pending(const char *name)
{
	Suspect *suspect = suspects_find(name);

	if (suspect == NULL || suspect->pending == 0)
		return;
	if (--suspect->pending == 0 && suspect->failures == 0 &&
		suspect->locks == 0)
		suspects_forget(suspect);
}

/*
 * Forget the wrong passwords of a user.  "Root" may be another user than
 * "root", so the failures of other spellings stay.
 */
static void
clear_pair(const char *pair, const char *user)
{
	Suspect *suspect = suspects_find(pair);

	if (suspect == NULL || suspect->spelling != suspects_hash(user))
		return;
	suspect->failures = 0;
	suspect->locks = 0;
	suspect->locked_until_ms = 0;
	if (suspect->pending == 0)
		suspects_forget(suspect);
}

/*
 * A new password has the effect of a successful login, and also ends a lock.
 * The revision is no part of the entry's name: other spellings would then share
 * the user's count only if the user does not exist.
 */
static void
clear_if_new_password(const ClavLogin *login, const char *pair)
{
	const Suspect *suspect = suspects_find(pair);

	if (suspect != NULL &&
		suspect->revision < clav_login_password_revision(login))
		clear_pair(pair, clav_login_user(login));
}

/* The class of the entry for one of the login's names; see suspects_use(). */
static unsigned
class_of(const ClavLogin *login, const char *user)
{
	return strcmp(user, clav_login_loggable_user(login)) == 0 ?
			   SUSPECT_KNOWN_USER :
			   0;
}

/* Is this login among the last failures that the pair's count includes? */
static bool
is_repeated(const ClavLogin *login, const char *pair, int64_t now_ms)
{
	const Suspect *suspect = find_current(pair, now_ms);

	for (uint32_t i = 0;
		 suspect != NULL && i < suspect->failures && i < SUSPECT_DIGESTS; i++)
	{
		if (suspect->digests[i] == (uint32_t) clav_login_digest(login))
			return true;
	}
	return false;
}

/* Count a wrong password for one of the login's names, and log a new lock. */
static void
count_pair(const ClavLogin *login, const Origin *origin, const char *pair,
		   const char *user)
{
	uint32_t spelling = suspects_hash(user);
	/* only a module resolves an alias, and it has not used a stored password */
	uint64_t revision =
		strcmp(clav_login_user(login), clav_login_canonical_user(login)) == 0 ?
			clav_login_password_revision(login) :
			NO_REVISION;
	Suspect *suspect;
	bool is_first;
	int64_t seconds;
	char shown[MAX_USER_BYTES];

	/* is_repeated() also drops the counts that have expired */
	if (is_repeated(login, pair, origin->now_ms))
		return;
	suspect = suspects_use(pair, class_of(login, user));
	is_first = suspect->failures == 0 && suspect->locks == 0;
	suspect->spelling =
		is_first || suspect->spelling == spelling ? spelling : 0;
	if (is_first || revision > suspect->revision)
		suspect->revision = revision;
	suspect->digests[suspect->failures % SUSPECT_DIGESTS] =
		(uint32_t) clav_login_digest(login);
	seconds = count(pair, clav_setting_int("attempts"), origin->now_ms);
	if (seconds == 0)
		return;
	show_user(login, shown);
	clav_log(CLAV_WARNING, "user \"%s\" is locked out from %s for %d s", shown,
			 origin->network, (int) seconds);
}

/*
 * Count a wrong password, unless the name is locked already.  Returns for how
 * many seconds a new lock lasts, or 0.
 */
static int64_t
count(const char *name, int64_t limit, int64_t now_ms)
{
	Suspect *suspect = suspects_use(name, 0);
	int64_t seconds = clav_setting_int("lock_seconds");
	int64_t max_seconds = clav_setting_int("max_lock_seconds");

	if (is_locked(name, now_ms))
		return 0;
	if (suspect->failures == 0)
		suspect->since_ms = now_ms;
	suspect->failures++;
	if (suspect->failures < limit)
		return 0;
	for (uint32_t i = 0; i < suspect->locks && seconds < max_seconds; i++)
		seconds *= 2;
	if (seconds > max_seconds)
		seconds = max_seconds;
	suspect->failures = 0;
	suspect->locks++;
	suspect->locked_until_ms = now_ms + seconds * 1000;
	(void) suspects_use(name, SUSPECT_WAS_LOCKED);
	clav_count("lockouts_total", 1);
	return seconds;
}

/*
 * Write the user's name for the log, with a question mark for each byte that
 * could end the line, or the name in it.
 */
static void
show_user(const ClavLogin *login, char shown[MAX_USER_BYTES])
{
	snprintf(shown, MAX_USER_BYTES, "%s", clav_login_loggable_user(login));
	for (; *shown != '\0'; shown++)
	{
		if (*shown < ' ' || *shown > '~' || *shown == '"')
			*shown = '?';
	}
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "auth_delay",
	.text = "Locks out clients that guess passwords.",
	.settings = settings,
	.metrics = metrics,
	/* the counts are in one process */
	.max_processes = 1,
	.start = start,
	.admit = admit,
	.outcome = outcome,
};
