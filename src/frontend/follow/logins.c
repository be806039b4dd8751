/*
 * logins.c
 *    Compares the credentials with which a client can act as each user.
 *
 * There are eight kinds of clients, by what they have: TLS, a certificate, the
 * password.  For each user, this file computes the set of kinds that a member
 * admits, from some origin and from all origins.  The move opens if a kind is
 * admitted anywhere afterwards that was not admitted everywhere before, and it
 * closes in the reverse case.  A client may leave out what it has, so only the
 * weakest kinds of a difference are reported.
 *
 * This is a model of the checks in backend/authn.
 * regress/t/tools/follow_access.t tests it against real servers.  Unix sockets
 * are left out, because those who can open them can also read the data
 * directory.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "authn/hba/hba_owner.h"
#include "authstore/authstore.h"

/* this program */
#include "review.h"

typedef enum Certificate
{
	CERTIFICATE_NONE,
	CERTIFICATE_ANY, /* trusted, but it does not name the user */
	CERTIFICATE_OWN
} Certificate;

typedef struct ClientKind
{
	bool is_tls;
	Certificate certificate;
	bool has_password;
	const char *text;
} ClientKind;

/* bit k stands for kinds[k] */
typedef unsigned Kinds;

/* the kinds that a member admits as one user in one scope */
typedef struct Admitted
{
	Kinds anywhere;	  /* from some address, at any listener */
	Kinds at_api;	  /* the same, without the consoles */
	Kinds everywhere; /* from each address, without the consoles */
} Admitted;

typedef enum Admission
{
	ADMIT_NO,
	ADMIT_MAYBE, /* it depends on a map, CA, module or earlier login */
	ADMIT_YES
} Admission;

/* a difference, and the users to whom it applies */
typedef struct Line
{
	Change change;
	const char *text;
	bool is_for_anybody; /* it applies without a user */
	NameList users;
} Line;

typedef struct Comparison
{
	const Member *before;
	const Member *after;
	MemContext *mcx;
	const Bytes *user; /* NULL: an anonymous client */
	Line *lines;
	uint32_t nlines;
	uint32_t capacity;
} Comparison;

/* the kinds whose admission changes in one direction, in each scope */
typedef struct Shift
{
	Kinds all[NSCOPES];
	Kinds wholly[NSCOPES]; /* those for which no address is an exception */
	bool admits_nobody[NSCOPES]; /* afterwards */
} Shift;

/* weaker kinds come first; each one with the password follows that without */
static const ClientKind kinds[] = {
	{false, CERTIFICATE_NONE, false, "without TLS and without credentials"},
	{false, CERTIFICATE_NONE, true, "with a password but without TLS"},
	{true, CERTIFICATE_NONE, false, "with TLS but without credentials"},
	{true, CERTIFICATE_NONE, true, "with a password but without a certificate"},
	{true, CERTIFICATE_ANY, false, "with any trusted certificate"},
	{true, CERTIFICATE_ANY, true,
	 "with a password and any trusted certificate"},
	{true, CERTIFICATE_OWN, false, "with the user's certificate"},
	{true, CERTIFICATE_OWN, true, "with a password and the user's certificate"},
};

#define NKINDS lengthof(kinds)
#define KINDS_ALL 0xffu
#define KINDS_WITHOUT_TLS 0x03u
#define KINDS_WITHOUT_CREDENTIALS 0x05u
#define KINDS_WITH_PASSWORD 0xaau
#define KINDS_WITH_ONLY_OWN_CERTIFICATE 0x40u

static void compare_user(Comparison *c, const Bytes *name);
static void note_shift(Comparison *c, Change change, const Shift *shift);
static void note_line(Comparison *c, Change change, const char *text);
static void admit(const Member *member, const PolicyUser *user,
				  Admitted admitted[NSCOPES]);
static void admit_from(const Member *member, const PolicyUser *user,
					   const HbaOrigin *origin, Admitted *admitted);
static Admission admit_client(const Member *member, const PolicyUser *user,
							  const HbaOrigin *origin, ClientKind client);
static Admission admit_by_rules(const Member *member, const PolicyUser *user,
								const HbaOrigin *origin, ClientKind client);
static bool is_claimed(const Member *member, Bytes name);
static bool depends_on_issuer(const Member *member, const HbaOrigin *origin,
							  const HbaUser *user, ClientKind client);
static bool follows_trust(const Member *member, const HbaOrigin *origin,
						  const HbaRule *rule);
static bool issues_tokens(const AccessPolicy *policy);
static bool may_use_console(const PolicyUser *user);
static bool has_role(const HbaUser *user, Bytes role);
static Kinds stronger_than(Kinds set, bool counts_tls);
static bool needs_password(Kinds set);

/* Report the differences for anonymous clients, and for all users. */
void
logins_compare(const Member *before, const Member *after, MemContext *mcx)
{
	const AccessPolicy *listed =
		after->policy.auth_enabled ? &after->policy : &before->policy;
	Comparison c = {before, after, .mcx = mcx};

	compare_user(&c, NULL);
	for (uint32_t i = 0; i < listed->nusers; i++)
		compare_user(&c, &listed->users[i].name);
	for (const Line *line = c.lines; line < c.lines + c.nlines; line++)
	{
		if (line->is_for_anybody)
			report_add(line->change, "%s: anybody", line->text);
		else if (line->users.n == listed->nusers)
			report_add(line->change, "%s: all users", line->text);
		else
			report_add_names(line->change, line->text, &line->users);
	}
}

/* Note the differences for one user.  A side may lack that user. */
static void
compare_user(Comparison *c, const Bytes *name)
{
	Admitted old[NSCOPES];
	Admitted new[NSCOPES];
	Shift opened = {0};
	Shift added = {0};
	Shift closed = {0};
	Kinds had;
	Kinds has;

	c->user = name;
	admit(c->before, name != NULL ? member_user(c->before, *name) : NULL, old);
	admit(c->after, name != NULL ? member_user(c->after, *name) : NULL, new);
	for (Scope s = 0; s < NSCOPES; s++)
	{
		const Kinds gained = new[s].anywhere & ~old[s].everywhere;
		/* TLS is no gain for a client that was admitted without it */
		const Kinds harmless = stronger_than(old[s].everywhere, true);

		opened.all[s] = gained & ~harmless;
		added.all[s] = gained & harmless;
		opened.wholly[s] = added.wholly[s] = new[s].everywhere & ~old[s].at_api;
		closed.all[s] = old[s].at_api & ~new[s].everywhere;
		closed.wholly[s] = old[s].everywhere & ~new[s].at_api;
		closed.admits_nobody[s] = new[s].at_api == 0;
	}
	note_shift(c, CHANGE_OPENS, &opened);
	note_shift(c, CHANGE_CLOSES, &closed);
	note_shift(c, CHANGE_OTHER, &added);

	/* a client that needed no credentials is meant to be refused now */
	had = old[SCOPE_LOCAL].at_api | old[SCOPE_REMOTE].at_api;
	has = new[SCOPE_LOCAL].at_api | new[SCOPE_REMOTE].at_api;
	if (name == NULL || !c->before->policy.auth_enabled ||
		(had & KINDS_WITHOUT_CREDENTIALS) != 0)
		return;
	if (needs_password(had) && !needs_password(has) &&
		(had & ~has & KINDS_WITH_PASSWORD) != 0)
		note_line(c, CHANGE_LOCKS_OUT, "the password is no longer accepted");
	else if (had != 0 && has == 0)
		note_line(c, CHANGE_LOCKS_OUT, "the certificate is no longer accepted");
	else if ((had & KINDS_WITH_ONLY_OWN_CERTIFICATE) != 0 &&
			 is_claimed(c->after, *name) && !is_claimed(c->before, *name))
		note_line(
			c, CHANGE_LOCKS_OUT,
			"a map claims the name, so the certificate is no longer accepted");
}

/* Note a line for each of the weakest kinds, which stands for the others. */
static void
note_shift(Comparison *c, Change change, const Shift *shift)
{
	/* by the bits 1 << Scope */
	static const char *const scope_texts[] = {
		NULL, " on the members' own hosts", " from other hosts", ""};

	static const char *const extents[] = {
		"", " (at some addresses or listeners)", " (as are all other clients)"};

	for (size_t k = 0; k < NKINDS; k++)
	{
		unsigned scopes[lengthof(extents)] = {0};
		char text[256];

		for (Scope s = 0; s < NSCOPES; s++)
		{
			const Kinds wholly = shift->all[s] & shift->wholly[s];
			const bool is_partial = (wholly >> k & 1) == 0;
			const Kinds set = is_partial ? shift->all[s] : wholly;

			if ((set & ~stronger_than(set, false)) >> k & 1)
				scopes[shift->admits_nobody[s] ? 2 : is_partial] |= 1u << s;
		}
		for (size_t i = 0; i < lengthof(extents); i++)
		{
			if (scopes[i] == 0)
				continue;
			snprintf(text, sizeof(text), "clients %s are %s%s%s", kinds[k].text,
					 change == CHANGE_CLOSES ? "refused" : "admitted",
					 scope_texts[scopes[i]], extents[i]);
			note_line(c, change, text);
		}
	}
}

/* Add the current user to a line, which is created if it is new. */
static void
note_line(Comparison *c, Change change, const char *text)
{
	uint32_t i = 0;

	while (i < c->nlines && (c->lines[i].change != change ||
							 strcmp(c->lines[i].text, text) != 0))
		i++;
	if (i == c->nlines)
	{
		array_reserve(c->mcx, c->lines, c->capacity, c->nlines + 1);
		c->lines[c->nlines++] = (Line) {change, mcx_strdup(c->mcx, text),
										.is_for_anybody = c->user == NULL};
	}
	if (c->user != NULL)
		namelist_add(&c->lines[i].users, *c->user, c->mcx);
}

/* Which kinds does the member admit as this user, who may be NULL? */
static void
admit(const Member *member, const PolicyUser *user, Admitted admitted[NSCOPES])
{
	HbaOrigin origin;

	for (Scope s = 0; s < NSCOPES; s++)
		admitted[s] = (Admitted) {.everywhere = KINDS_ALL};
	for (size_t i = 0; hba_sample_origin(member->hba, i, &origin); i++)
	{
		const Scope scope = hba_address_is_loopback(origin.address) ?
								SCOPE_LOCAL :
								SCOPE_REMOTE;
		const Listeners *listeners =
			origin.is_console ? &member->console : &member->api;

		if (origin.is_local)
			continue;
		if (listeners->reaches[scope][origin.is_tls])
			admit_from(member, user, &origin, &admitted[scope]);
		else if (!origin.is_console)
			admitted[scope].everywhere &=
				origin.is_tls ? KINDS_WITHOUT_TLS : ~KINDS_WITHOUT_TLS;
	}
}

/* Take one origin into account, from which a listener can be reached. */
static void
admit_from(const Member *member, const PolicyUser *user,
		   const HbaOrigin *origin, Admitted *admitted)
{
	for (size_t k = 0; k < NKINDS; k++)
	{
		Admission admission;

		if (kinds[k].is_tls != origin->is_tls)
			continue;
		admission = admit_client(member, user, origin, kinds[k]);
		if (admission != ADMIT_NO)
			admitted->anywhere |= 1u << k;
		if (origin->is_console)
			continue;
		if (admission != ADMIT_NO)
			admitted->at_api |= 1u << k;
		if (admission != ADMIT_YES)
			admitted->everywhere &= ~(1u << k);
	}
}

/* Can the client use the user's keys?  Without authentication, all keys. */
static Admission
admit_client(const Member *member, const PolicyUser *user,
			 const HbaOrigin *origin, ClientKind client)
{
	const AccessPolicy *policy = &member->policy;

	if (!member->checks_certificates)
		client.certificate = CERTIFICATE_NONE;
	else if (client.certificate == CERTIFICATE_NONE &&
			 (origin->is_tls || origin->is_console) &&
			 !(policy->client_cert_optional && policy->auth_enabled))
		return ADMIT_NO;
	if (!policy->auth_enabled)
		return ADMIT_YES;
	if (user == NULL || !user->can_login ||
		(origin->is_console &&
		 (!may_use_console(user) ||
		  (!origin->is_tls && !hba_address_is_loopback(origin->address)))))
		return ADMIT_NO;

	/* from here on, has_password means that the login succeeds */
	client.has_password =
		issues_tokens(policy) &&
		(user->has_empty_password ? member->is_etcd :
									user->has_password && client.has_password);
	if (member->hba != NULL)
		return admit_by_rules(member, user, origin, client);
	return client.has_password || (client.certificate == CERTIFICATE_OWN &&
								   policy->client_cert_auth) ?
			   ADMIT_YES :
			   ADMIT_NO;
}

/*
 * The first rule decides, unless its module declines.  access.c reports what
 * modules and maps admit in addition.
 */
static Admission
admit_by_rules(const Member *member, const PolicyUser *user,
			   const HbaOrigin *origin, ClientKind client)
{
	const HbaUser subject = {
		.name = user->name, .has_role = has_role, .arg = user};
	const bool is_named = client.certificate == CERTIFICATE_OWN;
	Admission admission = ADMIT_YES;
	const HbaRule *rule = NULL;

	if (is_named && (depends_on_issuer(member, origin, &subject, client) ||
					 (!client.has_password && is_claimed(member, user->name))))
		return ADMIT_MAYBE;
	while ((rule = hba_find(member->hba, origin, &subject, rule)) != NULL)
	{
		const bool is_identified =
			is_named && !follows_trust(member, origin, rule);

		if ((rule->clientcert == HBA_CLIENTCERT_FULL && !is_named) ||
			(rule->clientcert == HBA_CLIENTCERT_CA &&
			 client.certificate == CERTIFICATE_NONE))
			return ADMIT_NO;
		switch (rule->method)
		{
			case HBA_TRUST:
				return admission;
			case HBA_CERT:
				return !is_identified	 ? ADMIT_NO :
					   rule->map != NULL ? ADMIT_MAYBE :
										   admission;
			case HBA_PASSWORD:
				return client.has_password ||
							   (is_identified && rule->is_cert_sufficient) ?
						   admission :
						   ADMIT_NO;
			case HBA_TOKEN:
				return client.has_password ? ADMIT_MAYBE : ADMIT_NO;
			case HBA_PEER:
			case HBA_REJECT:
				return ADMIT_NO;
			case HBA_MODULE:
				admission = ADMIT_MAYBE;
				break;
		}
	}
	return ADMIT_NO;
}

/*
 * Does the name belong to a source other than certificates?  This can be wrong,
 * because a member reveals neither its data format nor its modules' options.
 */
static bool
is_claimed(const Member *member, Bytes name)
{
	HbaClaim owner;

	return hba_find_owner(member->hba, name, &owner) &&
		   (owner.rule == NULL || !hba_is_certificate_rule(owner.rule));
}

/* Does it matter which CA has issued the client's certificate? */
static bool
depends_on_issuer(const Member *member, const HbaOrigin *origin,
				  const HbaUser *user, ClientKind client)
{
	const HbaRule *rule = hba_find(member->hba, origin, user, NULL);
	HbaUser certified = *user;

	if (client.has_password && rule != NULL && rule->method == HBA_PASSWORD)
		return false;
	certified.credential = HBA_BY_CONNECTION;
	for (rule = NULL; (rule = hba_next(member->hba, origin, rule)) != NULL;)
	{
		certified.issuer = bytes_from_cstr(rule->issuer);
		if (rule->issuer != NULL &&
			hba_find(member->hba, origin, &certified, NULL) == rule)
			return true;
	}
	return false;
}

/*
 * Does an earlier trust rule give the connection its user, whomever the
 * certificate names?  See hba_connection_user().
 */
static bool
follows_trust(const Member *member, const HbaOrigin *origin,
			  const HbaRule *rule)
{
	static const PolicyUser unknown;
	const HbaRule *earlier = NULL;

	while ((earlier = hba_next(member->hba, origin, earlier)) != rule)
	{
		const Bytes name = hba_only_user(earlier);
		const PolicyUser *user;

		if (earlier->method != HBA_TRUST || name.len == 0 ||
			earlier->clientcert == HBA_CLIENTCERT_FULL)
			continue;
		user = member_user(member, name);
		if (hba_find(member->hba, origin,
					 &(HbaUser) {.name = name,
								 .has_role = has_role,
								 .arg = user != NULL ? user : &unknown,
								 .credential = HBA_BY_CONNECTION},
					 NULL) == earlier)
			return true;
	}
	return false;
}

/* Without a token provider, or without a private key, no login succeeds. */
static bool
issues_tokens(const AccessPolicy *policy)
{
	return strcmp(policy->auth_token, "simple") == 0 ||
		   strstr(policy->auth_token, "priv-key=") != NULL;
}

static bool
may_use_console(const PolicyUser *user)
{
	return namelist_contains(&user->roles, BYTES_LITERAL(AUTH_ROOT_ROLE)) ||
		   namelist_contains(&user->roles, BYTES_LITERAL(AUTH_ROLE_AUDITOR)) ||
		   namelist_contains(&user->roles, BYTES_LITERAL(AUTH_ROLE_CONSOLE));
}

/* For HbaUser, whose arg is the PolicyUser. */
static bool
has_role(const HbaUser *user, Bytes role)
{
	return namelist_contains(&((const PolicyUser *) user->arg)->roles, role);
}

/*
 * The kinds that have all that some kind of the set has, and more.  Unless
 * counts_tls, only kinds that agree in their use of TLS are compared.
 */
static Kinds
stronger_than(Kinds set, bool counts_tls)
{
	Kinds stronger = 0;

	for (size_t weak = 0; weak < NKINDS; weak++)
	{
		for (size_t k = weak + 1; (set >> weak & 1) && k < NKINDS; k++)
		{
			if ((counts_tls || kinds[weak].is_tls == kinds[k].is_tls) &&
				kinds[weak].certificate <= kinds[k].certificate &&
				kinds[weak].has_password <= kinds[k].has_password)
				stronger |= 1u << k;
		}
	}
	return stronger;
}

/* Is some kind in the set only because it has the password? */
static bool
needs_password(Kinds set)
{
	return (set & KINDS_WITH_PASSWORD & ~(set << 1)) != 0;
}
