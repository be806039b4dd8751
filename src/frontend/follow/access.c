/*
 * access.c
 *    Compares all that decides access, apart from the credentials of each user.
 *
 * What cannot be compared, such as the decisions of a module, counts as
 * opening.  A weakness that every etcd has is only noted, because an operator
 * who must always accept some lines stops reading them.  Each setting of
 * command/accesssettinglist.h is used here or in logins.c.
 */
#include "server.h"

/* lib and utils */
#include "lib/quote.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "net/tls/certinfo.h"

/* this program */
#include "review.h"

/* etcd's cors cannot be empty, so this origin of no page stands for none */
#define NO_ORIGIN "https://none.invalid:443"

#define LIMIT(name, zero_is_unlimited) \
	compare_limit(#name, before->policy.name, after->policy.name, \
				  zero_is_unlimited)

/* modules that etcd has no equivalent of, and that keep no user out */
static const struct
{
	const char *name;
	const char *effect_of_loss;
} password_guards[] = {
	{"auth_delay", "clients that guess passwords are no longer locked out"},
	{"password_policy", "weak new passwords are no longer rejected"},
};

static void compare_certificates(const Member *before, const Member *after,
								 MemContext *mcx);
static void list_other_cas(const Member *member, const Member *other,
						   Change change, const char *text, MemContext *mcx);
static void list_other_revocations(const Member *member, const Member *other,
								   Change change, const char *text,
								   MemContext *mcx);
static void compare_protocols(const Member *before, const Member *after,
							  MemContext *mcx);
static const char *allowed_origins(const Member *member);
static void compare_listeners(const Member *before, const Member *after);
static bool has_only_mutual_tls(const Member *member);
static bool serves_metrics_openly(const Member *member);
static bool trusts_any_peer(const Member *member);
static void list_extensions(const Member *member, bool is_after,
							MemContext *mcx);
static void report_lost_module(Bytes name, MemContext *mcx);
static void compare_tokens(const AccessPolicy *before,
						   const AccessPolicy *after);
static void compare_roles(const Member *before, const Member *after,
						  MemContext *mcx);
static void compare_limits(const Member *before, const Member *after);
static void compare_limit(const char *name, int64_t before, int64_t after,
						  bool zero_is_unlimited);
static void compare_ability(bool before, bool after, const char *text);
static void compare_allowed(const char *name, const char *before,
							const char *after, MemContext *mcx);
static bool allows_all(const char *list, const char *items, MemContext *mcx);

/* Report all differences between etcd and one member of Claviger. */
void
access_compare(const Member *before, const Member *after, MemContext *mcx)
{
	const Member *claviger = before->is_etcd ? after : before;

	Assert(before->is_etcd != after->is_etcd);
	report_use_rules(&claviger->policy);
	logins_compare(before, after, mcx);
	list_extensions(claviger, claviger == after, mcx);
	report_use_rules(NULL);
	compare_certificates(before, after, mcx);
	compare_protocols(before, after, mcx);
	compare_listeners(before, after);
	compare_tokens(&before->policy, &after->policy);
	compare_roles(before, after, mcx);
	compare_limits(before, after);
}

/* Which certificates are valid?  logins.c reports whether they are needed. */
static void
compare_certificates(const Member *before, const Member *after, MemContext *mcx)
{
	if (!before->checks_certificates && after->checks_certificates)
		report_add(
			CHANGE_CLOSES,
			"a client that presents a certificate is refused if it is from other CAs, revoked, or excluded by client_cert_allowed_hostname");
	if (!before->checks_certificates)
		return;
	list_other_revocations(before, after, CHANGE_OPENS,
						   "revoked certificates are valid again", mcx);
	if (!after->checks_certificates)
	{
		report_add(
			CHANGE_OPENS,
			"certificates are not checked, so no client is refused for one that is from other CAs, revoked, or excluded by client_cert_allowed_hostname");
		return;
	}
	if (before->is_guessed)
	{
		report_add(
			CHANGE_OPENS,
			"etcd's CAs, revoked certificates and allowed host names are unknown without --etcd-config");
		return;
	}
	if (after->policy.trusted_cas.len == 0)
		report_add(CHANGE_OPENS,
				   "certificates from the system's CAs are trusted");
	list_other_cas(after, before, CHANGE_OPENS, "more CAs are trusted", mcx);
	list_other_cas(before, after, CHANGE_CLOSES, "CAs are no longer trusted",
				   mcx);
	list_other_revocations(after, before, CHANGE_CLOSES,
						   "more certificates are revoked", mcx);
	compare_allowed("client_cert_allowed_hostname",
					before->policy.client_cert_allowed_hostname,
					after->policy.client_cert_allowed_hostname, mcx);
}

/* Report the CAs that only one member has.  A renewed CA is the same one. */
static void
list_other_cas(const Member *member, const Member *other, Change change,
			   const char *text, MemContext *mcx)
{
	NameList names = {0};

	for (int i = 0; i < sk_X509_num(member->cas); i++)
	{
		const X509 *ca = sk_X509_value(member->cas, i);
		Buf name = {.mcx = mcx};
		bool is_shared = false;

		for (int k = 0; k < sk_X509_num(other->cas); k++)
		{
			const X509 *twin = sk_X509_value(other->cas, k);

			is_shared |=
				X509_subject_name_cmp(ca, twin) == 0 &&
				EVP_PKEY_eq(X509_get0_pubkey(ca), X509_get0_pubkey(twin)) == 1;
		}
		if (is_shared)
			continue;
		certinfo_put_name(X509_get_subject_name(ca), &name);
		buf_printf(&name, ", serial number ");
		certinfo_put_serial(X509_get0_serialNumber(ca), &name);
		namelist_add(&names, buf_bytes(&name), mcx);
	}
	report_add_names(change, text, &names);
}

/* Report the certificates that only one member has revoked. */
static void
list_other_revocations(const Member *member, const Member *other, Change change,
					   const char *text, MemContext *mcx)
{
	NameList names = {0};
	bool lacks_issuers = false;

	for (uint32_t i = 0; i < member->policy.nrevoked; i++)
	{
		const CertificateOp *cert = &member->policy.revoked[i];

		/* member.c repeats the entries of such a list for each trusted CA */
		if (sk_X509_num(member->cas) > 0 &&
			bytes_equal_cstr(cert->issuer, "CN=" EXPORTED_CRL_COMMON_NAME))
		{
			lacks_issuers = true;
			continue;
		}
		if (!other->checks_certificates || !member_revokes(other, cert))
			namelist_add(&names,
						 bytes_from_cstr(mcx_printf(
							 mcx, "%.*s of %.*s", (int) cert->serial.len,
							 cert->serial.data, (int) cert->issuer.len,
							 cert->issuer.data)),
						 mcx);
	}
	report_add_names(change, text, &names);
	if (lacks_issuers && change == CHANGE_OPENS)
		report_add(
			change,
			"etcd's list from export-crl names no issuers; before you accept this, revoke any of its certificates that an intermediate CA has issued, and name that CA as the issuer");
}

/* Versions and ciphers of TLS, and the use of HTTP. */
static void
compare_protocols(const Member *before, const Member *after, MemContext *mcx)
{
	const AccessPolicy *old = &before->policy;
	const AccessPolicy *new = &after->policy;
	const AccessPolicy *etcd = before->is_etcd ? old : new;

	if (listeners_have(&before->api, true) && listeners_have(&after->api, true))
	{
		compare_ability(strcmp(old->tls_min_version, "TLS1.3") != 0,
						strcmp(new->tls_min_version, "TLS1.3") != 0,
						"TLS 1.2 (tls_min_version)");
		if (strcmp(new->tls_max_version, "TLS1.2") == 0 &&
			strcmp(old->tls_max_version, "TLS1.2") != 0)
			compare_ability(true, false, "TLS 1.3 (tls_max_version)");
		compare_allowed("cipher_suites", old->cipher_suites, new->cipher_suites,
						mcx);
	}
	compare_ability(old->enable_grpc_gateway, new->enable_grpc_gateway,
					"the JSON API (enable_grpc_gateway)");
	if (old->enable_grpc_gateway && new->enable_grpc_gateway)
	{
		compare_allowed("cors", allowed_origins(before), allowed_origins(after),
						mcx);
		/* with authentication, a web page would need a token for any key */
		if (after->is_etcd)
			report_add(
				etcd->auth_enabled ? CHANGE_OTHER : CHANGE_OPENS,
				"etcd's cors hides responses from web pages (--cors=" NO_ORIGIN
				" from all), but only --enable-grpc-gateway=false stops their requests and WebSockets");
		if (etcd->auth_enabled && etcd->client_cert_auth)
			report_add(after->is_etcd ? CHANGE_CLOSES : CHANGE_OTHER,
					   "the JSON API %s certificates that have a common name",
					   after->is_etcd ? "refuses" : "also accepts");
		if (listeners_have(&before->api, false) &&
			listeners_have(&after->api, false))
			compare_allowed("host_whitelist", old->host_whitelist,
							new->host_whitelist, mcx);
	}
}

/* The setting cors, as a list for compare_allowed(). */
static const char *
allowed_origins(const Member *member)
{
	const char *cors = member->policy.cors;

	/* an empty list means all origins in etcd, and none in Claviger */
	if (strcmp(cors, NO_ORIGIN) == 0 || (cors[0] == '\0' && !member->is_etcd))
		return "none";
	return cors;
}

/* The ports that need no login, and the addresses of the others. */
static void
compare_listeners(const Member *before, const Member *after)
{
	compare_ability(serves_metrics_openly(before), serves_metrics_openly(after),
					"reading /metrics from other hosts without a certificate");
	if (!trusts_any_peer(before) && trusts_any_peer(after))
		report_add(
			CHANGE_OPENS,
			"any host can pose as a member, and so read and change all data");
	if (before->api.has_unix_socket && !after->api.has_unix_socket)
		compare_ability(true, false, "connecting through a Unix socket");
	/*
	 * the hosts differ, so this matters only if nothing else protects the keys
	 */
	if (!before->api.has_wildcard && after->api.has_wildcard &&
		(before->api.reaches[SCOPE_REMOTE][false] ||
		 before->api.reaches[SCOPE_REMOTE][true]) &&
		!before->is_guessed)
		report_add(
			after->policy.auth_enabled || has_only_mutual_tls(after) ?
				CHANGE_OTHER :
				CHANGE_OPENS,
			"the members listen on all their addresses, and no longer on chosen ones");
}

/* Does every listener of the API ask its clients for a certificate? */
static bool
has_only_mutual_tls(const Member *member)
{
	return member->checks_certificates && !listeners_have(&member->api, false);
}

static bool
serves_metrics_openly(const Member *member)
{
	return member->metrics.reaches[SCOPE_REMOTE][false] ||
		   (member->metrics.reaches[SCOPE_REMOTE][true] &&
			!member->checks_certificates);
}

/* Claviger has no peers on such a port unless it is allowed to. */
static bool
trusts_any_peer(const Member *member)
{
	if (!member->is_etcd)
		return member->policy.peer_allow_unauthenticated;
	return member->peers.reaches[SCOPE_REMOTE][false] ||
		   (member->peers.reaches[SCOPE_REMOTE][true] && !member->checks_peers);
}

/* What only Claviger has: ways in that the move adds or removes, and guards. */
static void
list_extensions(const Member *member, bool is_after, MemContext *mcx)
{
	const NameList *modules = &member->policy.modules;
	const HbaRule *rule = NULL;

	while (member->hba != NULL &&
		   (rule = hba_next_rule(member->hba, rule)) != NULL)
	{
		if (rule->method == HBA_MODULE ||
			(rule->method == HBA_CERT && rule->map != NULL))
			compare_ability(
				!is_after, is_after,
				mcx_printf(mcx, "logging in through the %s of the HBA rule %s",
						   rule->method == HBA_MODULE ? "module" : "map",
						   quote_text(mcx, rule->text)));
	}
	if (!member->policy.rbac)
		report_add(
			CHANGE_OPENS, "%s decide which keys a user may access (rbac)",
			is_after ? "modules instead of roles" : "roles instead of modules");
	for (uint32_t i = 0; i < modules->n; i++)
	{
		if (bytes_equal_cstr(modules->names[i], "audit_log"))
			report_add(CHANGE_OTHER, "an audit log is %swritten",
					   is_after ? "" : "no longer ");
		else if (is_after)
			report_add(CHANGE_CLOSES,
					   "the module %s can refuse logins or requests",
					   quote_text(mcx, modules->names[i]));
		else
			report_lost_module(modules->names[i], mcx);
	}
}

/* On the way back: a module whose decisions are not known counts as opening. */
static void
report_lost_module(Bytes name, MemContext *mcx)
{
	for (size_t i = 0; i < lengthof(password_guards); i++)
	{
		if (bytes_equal_cstr(name, password_guards[i].name))
		{
			report_add(CHANGE_OTHER, "%s (%s)",
					   password_guards[i].effect_of_loss,
					   password_guards[i].name);
			return;
		}
	}
	report_add(CHANGE_OPENS,
			   "the module %s no longer refuses logins or requests",
			   quote_text(mcx, name));
}

/* The keys of two clusters are on other hosts, and are not compared. */
static void
compare_tokens(const AccessPolicy *before, const AccessPolicy *after)
{
	const bool had_jwts = strstr(before->auth_token, "-key=") != NULL;
	const bool has_jwts = strstr(after->auth_token, "-key=") != NULL;
	const char *text = "using tokens that are signed with a key of auth_token";

	if (!before->auth_enabled || !after->auth_enabled)
		return;
	if (strcmp(before->auth_token, after->auth_token) != 0)
		compare_ability(had_jwts && !has_jwts, has_jwts, text);
	if (!had_jwts && !has_jwts &&
		before->auth_token_ttl != after->auth_token_ttl)
		report_add(after->auth_token_ttl > before->auth_token_ttl ?
					   CHANGE_OPENS :
					   CHANGE_CLOSES,
				   "an unused token lasts %" PRId64 " s instead of %" PRId64
				   " s (auth_token_ttl)",
				   after->auth_token_ttl, before->auth_token_ttl);
}

/*
 * The permissions of roles are copied, so only Claviger's predefined roles and
 * limits can differ.  backup/etcdloss.c reports what the way back loses.
 */
static void
compare_roles(const Member *before, const Member *after, MemContext *mcx)
{
	const AccessPolicy *new = &after->policy;
	Bytes role;

	if (!before->policy.auth_enabled && new->auth_enabled)
		report_add(CHANGE_CLOSES,
				   "each user can access only the keys of its roles");
	if (!before->policy.auth_enabled || !new->auth_enabled)
		return;
	if (after->is_etcd)
	{
		report_add(CHANGE_OTHER, "etcd lets a watch outlive its permission");
		/* only mutual TLS keeps unauthenticated clients from these calls */
		report_add(
			has_only_mutual_tls(after) ? CHANGE_OTHER : CHANGE_OPENS,
			"depending on its release, etcd lets any client that can connect compact, list members, and use leases and alarms without a login (CVE-2026-33413)");
		return;
	}
	report_add(
		CHANGE_CLOSES,
		"compacting needs the role root or clav_compact, and listing members or granting leases needs a user; this matters if your etcd release does not check these calls (see applications/api.md)");
	for (uint32_t i = 0; (role = auth_predefined_role(i)).len > 0; i++)
	{
		NameList users = {0};

		for (const PolicyUser *u = new->users; u < new->users + new->nusers;
			 u++)
		{
			const PolicyUser *old = member_user(before, u->name);

			if (namelist_contains(&u->roles, role) &&
				(old == NULL || !namelist_contains(&old->roles, role)))
				namelist_add(&users, u->name, mcx);
		}
		report_add_names(CHANGE_OPENS,
						 mcx_printf(mcx, "users gain the role %.*s",
									(int) role.len, role.data),
						 &users);
	}
	report_add_names(CHANGE_CLOSES, "prefixes have storage limits",
					 &new->limited_prefixes);
}

/* The limits that are settings, and the history that clients can read. */
static void
compare_limits(const Member *before, const Member *after)
{
	const AccessPolicy *old = &before->policy;
	const AccessPolicy *new = &after->policy;

	LIMIT(max_txn_ops, false);
	LIMIT(max_request_bytes, false);
	LIMIT(max_concurrent_streams, true);
	LIMIT(max_connections_per_user, true);
	LIMIT(max_anonymous_per_address, true);
	LIMIT(max_leases_per_user, true);
	compare_limit("the capacity in bytes (quota_backend_bytes, memory_limit)",
				  old->capacity_bytes, new->capacity_bytes, false);
	if (new->grpc_keepalive_min_time > old->grpc_keepalive_min_time)
		report_add(CHANGE_CLOSES,
				   "clients may ping only every %" PRId64
				   " ms (grpc_keepalive_min_time)",
				   new->grpc_keepalive_min_time);
	if (new->watch_progress_notify_interval >
		old->watch_progress_notify_interval)
		report_add(CHANGE_CLOSES,
				   "idle watches get a notification only every %" PRId64
				   " ms (watch_progress_notify_interval)",
				   new->watch_progress_notify_interval);
	if (strcmp(old->auto_compaction_retention,
			   new->auto_compaction_retention) != 0 ||
		strcmp(old->auto_compaction_mode, new->auto_compaction_mode) != 0)
		report_add(CHANGE_OTHER,
				   "auto_compaction_retention is %s (%s) instead of %s (%s)",
				   new->auto_compaction_retention, new->auto_compaction_mode,
				   old->auto_compaction_retention, old->auto_compaction_mode);
}

/* A higher limit gives nobody access to anything, so it is only noted. */
static void
compare_limit(const char *name, int64_t before, int64_t after,
			  bool zero_is_unlimited)
{
	if (before == after)
		return;
	if (zero_is_unlimited && after == 0)
		report_add(CHANGE_OTHER, "%s is no longer %" PRId64, name, before);
	else if (zero_is_unlimited && before == 0)
		report_add(CHANGE_CLOSES, "%s is set to %" PRId64, name, after);
	else
		report_add(after < before ? CHANGE_CLOSES : CHANGE_OTHER,
				   "%s is %" PRId64 " instead of %" PRId64, name, after,
				   before);
}

/* Report something that clients can do on one side only. */
static void
compare_ability(bool before, bool after, const char *text)
{
	if (before != after)
		report_add(after ? CHANGE_OPENS : CHANGE_CLOSES, "%s is %s allowed",
				   text, after ? "now" : "no longer");
}

/*
 * Compare two comma-separated lists.  An empty one allows all, as does "*",
 * and "none" allows nothing.
 */
static void
compare_allowed(const char *name, const char *before, const char *after,
				MemContext *mcx)
{
	const char *old = before[0] != '\0' ? before : "*";
	const char *new = after[0] != '\0' ? after : "*";
	const char *text =
		mcx_printf(mcx, "%s is \"%s\" instead of \"%s\"", name, new, old);

	if (strcmp(new, "none") != 0 && !allows_all(old, new, mcx))
		report_add(CHANGE_OPENS, "%s", text);
	if (strcmp(old, "none") != 0 && !allows_all(new, old, mcx))
		report_add(CHANGE_CLOSES, "%s", text);
}

/* Does the list have "*", or each of the items? */
static bool
allows_all(const char *list, const char *items, MemContext *mcx)
{
	char *rest = mcx_strdup(mcx, list);
	NameList allowed = {0};
	const char *item;

	while ((item = strsep(&rest, ", ")) != NULL)
		namelist_add(&allowed, bytes_from_cstr(item), mcx);
	if (namelist_contains(&allowed, BYTES_LITERAL("*")))
		return true;
	rest = mcx_strdup(mcx, items);
	while ((item = strsep(&rest, ", ")) != NULL)
	{
		if (item[0] != '\0' &&
			!namelist_contains(&allowed, bytes_from_cstr(item)))
			return false;
	}
	return true;
}
