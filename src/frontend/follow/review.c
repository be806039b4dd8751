/*
 * review.c
 *    Gathers what both clusters allow, and stops a move that would open access.
 *
 * Claviger's members report their policies.  etcd reports none, so its policy
 * is built from a snapshot and from the file of --etcd-config.  Without that
 * file, it is guessed from the way in which etcd treats this program.  A guess
 * errs toward a stricter etcd, which makes the report longer.
 */
#include "server.h"

/* system */
#include <search.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/password.h"
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "backup/etcdloss.h"
#include "state/mvcc/kvrecord.h"

/* this program */
#include "../common/etcdconfig.h"
#include "review.h"

#define PATH_USER_LIST "/etcdserverpb.Auth/UserList"
/* for how long a call is repeated at one member */
#define MEMBER_RETRY_MS 5000

typedef struct Review
{
	Follower *f;
	const SnapFile *file; /* of the old cluster */
	MemContext *mcx;
	EtcdConfig config;
	Member etcd;
	Member *members; /* of Claviger */
	uint32_t nmembers;
} Review;

/* the puts of one revision, which were made by one request */
typedef struct Writes
{
	int64_t revision;
	int64_t nputs;
	int64_t bytes;
} Writes;

typedef struct History
{
	Writes current;
	Writes most_puts;
	Writes most_bytes;
} History;

/* the result of a check of a hash */
typedef struct CheckedHash
{
	Bytes phc; /* first, for bytes_compare_pointed() */
	bool is_empty;
} CheckedHash;

static void read_etcd(Review *r, const char *path);
static void check_new_etcd(const Review *r);
static void probe_etcd(Review *r);
static bool is_answered(const Side *side);
static void read_users(Review *r);
static bool is_hash_of_empty(Bytes phc);
static void read_members(Review *r);
static bool read_member(Review *r, Side *side, uint64_t *id);
static void import_users(const Review *r, AccessPolicy *policy);
static void report_history(const Review *r, const AccessPolicy *after);
static int take_version(void *arg, const SnapRecord *record);
static void report_own_limits(const Review *r);
static void lower(int64_t *limit, int64_t other);
static void report_loss(void *arg, EtcdLoss loss, const char *text);

/*
 * Before etcd's snapshot is copied: print how access would differ in the new
 * cluster, and end the program unless the options accept that.
 */
void
review_move_in(Follower *f, const SnapFile *file)
{
	Review r = {f, file, .mcx = mcx_create(NULL, "review")};

	read_etcd(&r, f->review.etcd_config);
	probe_etcd(&r);
	member_complete(&r.etcd, r.mcx);
	read_users(&r);
	read_members(&r);
	for (Member *member = r.members; member < r.members + r.nmembers; member++)
	{
		import_users(&r, &member->policy);
		access_compare(&r.etcd, member, r.mcx);
	}
	if (f->review.is_for_switch)
		report_own_limits(&r);
	report_enforce(&f->review);
	mcx_destroy(r.mcx);
}

/* The same before Claviger's snapshot is handed to etcd. */
void
review_move_out(Follower *f, const SnapFile *file)
{
	Review r = {f, file, .mcx = mcx_create(NULL, "review")};

	Assert(f->review.etcd_config != NULL);
	read_etcd(&r, f->review.etcd_config);
	check_new_etcd(&r);
	member_complete(&r.etcd, r.mcx);
	read_users(&r);
	read_members(&r);
	for (Member *member = r.members; member < r.members + r.nmembers; member++)
	{
		for (uint32_t i = 0; i < r.etcd.policy.nusers; i++)
		{
			const PolicyUser *exported = &r.etcd.policy.users[i];
			PolicyUser *user = member_user(member, exported->name);

			if (user != NULL)
				user->has_empty_password = exported->has_empty_password;
		}
		access_compare(member, &r.etcd, r.mcx);
	}
	report_history(&r, &r.etcd.policy);
	etcdloss_list(file, report_loss, NULL);
	report_enforce(&f->review);
	mcx_destroy(r.mcx);
}

/*
 * The command "export-crl".  Each member may have a list of its own, so one
 * that cannot be asked ends the program unless the options accept that.
 */
void
review_export_crl(Follower *f, const char *path)
{
	Review r = {f, .mcx = mcx_create(NULL, "review")};

	/* this also notes the cluster ID, which each member must then have */
	(void) side_revision(&f->to);
	read_members(&r);
	report_enforce(&f->review);
	etcdcrl_write(path, r.members, r.nmembers, r.mcx);
	mcx_destroy(r.mcx);
}

/* Take etcd's settings from a file, or its defaults if path is NULL. */
static void
read_etcd(Review *r, const char *path)
{
	AccessPolicy *policy = &r->etcd.policy;

	r->config = etcdconfig_load(path, r->mcx);
	accesspolicy_take_settings(policy, r->mcx);
	r->etcd.is_etcd = true;
	r->etcd.checks_peers = r->config.checks_peers;
	r->etcd.is_guessed = path == NULL;
	r->etcd.checks_certificates = r->config.requires_certificate;
	policy->trusted_cas = r->config.trusted_cas;
	policy->revocation_lists = r->config.revocation_list;
	policy->capacity_bytes = guc_effective_quota();
	/* etcd has neither of these, whatever the file says */
	policy->listen_console = policy->listen_web = "";
	policy->client_cert_optional = false;
}

/*
 * On the way back: could etcd serve at all, and who could reach it as a peer?
 */
static void
check_new_etcd(const Review *r)
{
	const Bytes list = r->config.revocation_list;
	const uint8_t *der = list.data;
	X509_CRL *crl =
		list.len > 0 ? d2i_X509_CRL(NULL, &der, (long) list.len) : NULL;

	if (list.len > 0 &&
		(crl == NULL || X509_CRL_get_version(crl) != X509_CRL_VERSION_2))
		elog_fatal_hint(
			"With any other list, current releases of etcd refuse all clients.",
			"Create it with \"clav_follow export-crl\".",
			"etcd's client-crl-file must be a version 2 list in DER format");
	if (crl != NULL && sk_X509_REVOKED_num(X509_CRL_get_REVOKED(crl)) > 0 &&
		r->etcd.policy.listen_client_http_urls[0] != '\0')
		report_add(
			CHANGE_OPENS,
			"with listen-client-http-urls, etcd before 3.5.32 and 3.6.13 may ignore client-crl-file for gRPC");
	X509_CRL_free(crl);
	if ((int64_t) snapfile_database(r->file).len >=
		r->etcd.policy.capacity_bytes)
		elog_fatal(
			"the snapshot has %zu bytes, so etcd needs a higher quota-backend-bytes",
			snapfile_database(r->file).len);
	if (r->config.may_take_clients_for_peers)
		report_add(
			CHANGE_OPENS,
			"a client's certificate may pass for a member's, because peer-trusted-ca-file is not a separate CA or was not copied beside etcd's configuration");
}

/*
 * Find out how etcd admits clients at the current endpoint.  That replaces
 * settings which are not known, and exposes a file that is not etcd's.
 */
static void
probe_etcd(Review *r)
{
	const Side *from = &r->f->from;
	const char *endpoint = from->options.endpoint;
	const char *scheme_end = strstr(endpoint, "://");
	const bool is_tls = client_uses_tls(&from->options);
	Side *probe = side_clone(from, endpoint);
	AccessPolicy *policy = &r->etcd.policy;
	bool names_user = false;
	bool requires_certificate = false;

	probe->options.user = NULL;
	if (probe->options.cert_file != NULL)
	{
		names_user = is_answered(probe) &&
					 remote_errcode(probe->remote) != ERR_USER_EMPTY;
		remote_disconnect(probe->remote);
		probe->options.cert_file = probe->options.key_file = NULL;
		requires_certificate = !is_answered(probe);
	}
	side_free(probe);
	if (!r->etcd.is_guessed)
	{
		if ((is_tls && !accesspolicy_has_tls(policy)) ||
			(requires_certificate && !r->etcd.checks_certificates))
			elog_fatal_hint(
				NULL, "Specify the configuration that etcd is running with.",
				"\"%s\" requires %s, but the --etcd-config file does not",
				endpoint, requires_certificate ? "a certificate" : "TLS");
		return;
	}
	policy->listen_client_urls =
		mcx_printf(r->mcx, "%s://%s", is_tls ? "https" : "http",
				   scheme_end != NULL ? scheme_end + 3 : endpoint);
	r->etcd.checks_certificates = requires_certificate;
	policy->client_cert_auth = requires_certificate && names_user;
	report_add(
		CHANGE_OTHER,
		"without --etcd-config, etcd is assumed to have the default limits and no other listeners");
}

/* Does etcd reply to a call that needs root, even if with a refusal? */
static bool
is_answered(const Side *side)
{
	Bytes response;

	return remote_call(side->remote, PATH_USER_LIST, BYTES_EMPTY, &response) ||
		   remote_errcode(side->remote) == ERR_USER_EMPTY ||
		   remote_errcode(side->remote) == ERR_PERMISSION_DENIED;
}

/* Give etcd the users of the snapshot, with the passwords that it can check. */
static void
read_users(Review *r)
{
	const StoreVersion *v = &r->file->state;
	AccessPolicy *policy = &r->etcd.policy;
	AccessPolicy state = {0};
	NameList open = {0};

	accesspolicy_take_state(&state, v, r->mcx);
	policy->auth_enabled = v->auth_enabled;
	policy->users = state.users;
	policy->nusers = v->auth_enabled ? state.nusers : 0;
	for (uint32_t i = 0; i < policy->nusers; i++)
	{
		PolicyUser *user = &policy->users[i];
		uint8_t text[AUTH_MAX_PHC_BYTES];
		const Bytes phc =
			passwordpair_split(user_phc(auth_user(v, user->name), text))
				.current;

		user->has_password &= password_is_bcrypt(phc);
		/*
		 * an empty password can only close on the way in, and takes time to
		 * find
		 */
		user->has_empty_password = r->f->review.is_for_switch &&
								   user->has_password && is_hash_of_empty(phc);
		if (user->has_empty_password)
			namelist_add(&open, user->name, r->mcx);
		if (r->f->review.is_for_switch && i % 50 == 49 && report_is_due(r->f))
			elog_info("looking for empty passwords: %u of %u users", i,
					  policy->nusers);
	}
	report_add_names(CHANGE_OTHER,
					 "users have an empty password, which only etcd accepts",
					 &open);
}

/* The result is remembered, because a later review may be during the pause. */
static bool
is_hash_of_empty(Bytes phc)
{
	static MemContext *mcx;
	static void *tree;
	CheckedHash **found = tfind(&phc, &tree, bytes_compare_pointed);
	CheckedHash *checked;

	if (found != NULL)
		return (*found)->is_empty;
	if (mcx == NULL)
		mcx = mcx_create(NULL, "checked hashes");
	checked = mcx_alloc(mcx, sizeof(*checked));
	*checked = (CheckedHash) {mcx_bytes_dup(mcx, phc),
							  password_is_bcrypt_of_empty(phc)};
	if (tsearch(checked, &tree, bytes_compare_pointed) == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
	return checked->is_empty;
}

/* Settings are not replicated, so each member of Claviger is asked. */
static void
read_members(Review *r)
{
	Side *to = &r->f->to;
	uint64_t *ids = mcx_alloc0(r->mcx, to->nmembers * sizeof(uint64_t));
	Etcdserverpb__MemberListRequest request =
		ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
	const Etcdserverpb__MemberListResponse *list;
	NameList missing = {0};

	r->members = mcx_alloc0(r->mcx, to->nmembers * sizeof(Member));
	for (uint32_t i = 0; i < to->nmembers; i++)
	{
		Side *side = side_clone(to, to->members[i]);

		side->retry_ms = MEMBER_RETRY_MS;
		if (!read_member(r, side, &ids[i]))
			elog_warning("%s", remote_error(side->remote));
		side_free(side);
	}
	if (r->nmembers == 0)
		elog_fatal("no member has reported its settings");

	list = side_call(to, "/etcdserverpb.Cluster/MemberList", &request.base,
					 &etcdserverpb__member_list_response__descriptor);
	if (list == NULL)
		side_give_up(to);
	for (size_t i = 0; i < list->n_members; i++)
	{
		uint32_t k = 0;

		while (k < to->nmembers && ids[k] != list->members[i]->id)
			k++;
		if (k == to->nmembers)
			namelist_add(&missing, bytes_from_cstr(list->members[i]->name),
						 r->mcx);
	}
	report_add_names(
		CHANGE_OPENS,
		"members could not be compared, because they are down or not in --to",
		&missing);
}

/*
 * Add the member at this side's endpoint, and set *id; false if a call fails.
 */
static bool
read_member(Review *r, Side *side, uint64_t *id)
{
	Clavigerpb__FollowRequest request = CLAVIGERPB__FOLLOW_REQUEST__INIT;
	const Clavigerpb__FollowResponse *response;
	Member *member = &r->members[r->nmembers];
	Codec c;

	request.wants_policy = true;
	response = side_call(side, PATH_FOLLOW, &request.base,
						 &clavigerpb__follow_response__descriptor);
	if (response == NULL)
		return false;
	c = codec_decoder(mcx_bytes_dup(r->mcx, as_bytes(response->policy)),
					  r->mcx);
	if (response->header == NULL || !accesspolicy_code(&c, &member->policy) ||
		cursor_left(&c.cur) != 0)
		elog_fatal("\"%s\" does not run Claviger " CLAVIGER_VERSION
				   ", as this program requires",
				   side->endpoints);
	*id = response->header->member_id;
	member->checks_certificates = member->policy.trusted_cas.len > 0;
	member_complete(member, r->mcx);
	r->nmembers++;
	return true;
}

/* Replace a member's users by those that auth_import() will leave it with. */
static void
import_users(const Review *r, AccessPolicy *policy)
{
	const AccessPolicy *etcd = &r->etcd.policy;
	const Member own = {.policy = *policy};

	if (!etcd->auth_enabled)
		return;
	policy->users =
		mcx_alloc(r->mcx, ((size_t) etcd->nusers + own.policy.nusers) *
							  sizeof(PolicyUser));
	policy->nusers = 0;
	for (uint32_t i = 0; i < etcd->nusers; i++)
	{
		const PolicyUser *stored = member_user(&own, etcd->users[i].name);
		PolicyUser *user = &policy->users[policy->nusers++];

		*user = etcd->users[i];
		user->can_login = stored == NULL || stored->can_login;
		user->roles = (NameList) {0};
		for (uint32_t k = 0; k < etcd->users[i].roles.n; k++)
			namelist_add(&user->roles, etcd->users[i].roles.names[k], r->mcx);
		for (uint32_t k = 0; stored != NULL && k < stored->roles.n; k++)
		{
			const Bytes role = stored->roles.names[k];

			if (auth_role_is_predefined(role) &&
				!bytes_equal_cstr(role, AUTH_ROOT_ROLE))
				namelist_add(&user->roles, role, r->mcx);
		}
	}
	for (uint32_t i = 0; i < own.policy.nusers; i++)
	{
		const PolicyUser *stored = &own.policy.users[i];

		if (stored->survives_import &&
			member_user(&r->etcd, stored->name) == NULL)
			policy->users[policy->nusers++] = *stored;
	}
	qsort(policy->users, policy->nusers, sizeof(PolicyUser),
		  bytes_compare_pointed);
}

/*
 * Report requests in the history that the limits after the move would refuse.
 */
static void
report_history(const Review *r, const AccessPolicy *after)
{
	History history = {0};

	if (snapfile_scan(r->file, take_version, &history) != 0)
		elog_fatal("the snapshot has a malformed key");
	if (history.most_puts.nputs > after->max_txn_ops)
		report_add(CHANGE_CLOSES,
				   "a transaction put %" PRId64 " keys at revision %" PRId64
				   ", but max_txn_ops is %" PRId64,
				   history.most_puts.nputs, history.most_puts.revision,
				   after->max_txn_ops);
	if (history.most_bytes.bytes > after->max_request_bytes)
		report_add(CHANGE_CLOSES,
				   "a request put %" PRId64 " bytes at revision %" PRId64
				   ", but max_request_bytes is %" PRId64,
				   history.most_bytes.bytes, history.most_bytes.revision,
				   after->max_request_bytes);
}

/* SnapRecordFn.  Deletions do not count, because one operation makes many. */
static int
take_version(void *arg, const SnapRecord *record)
{
	History *history = arg;
	Writes *current = &history->current;
	KvRecord kv;

	if (record->kind != STATE_KEYS)
		return 0;
	if (kvrecord_read(record->key, record->value, INT64_MAX, &kv) != NULL)
		return EINVAL;
	if (kv.version == 0)
		return 0;
	if (kv.mod_revision != current->revision)
		*current = (Writes) {.revision = kv.mod_revision};
	current->nputs++;
	current->bytes += (int64_t) (kv.key.len + kv.value.len);
	if (current->nputs > history->most_puts.nputs)
		history->most_puts = *current;
	if (current->bytes > history->most_bytes.bytes)
		history->most_bytes = *current;
	return 0;
}

/* Compare the lowest limits of all members with the use that etcd has seen. */
static void
report_own_limits(const Review *r)
{
	AccessPolicy lowest = r->members[0].policy;

	for (uint32_t i = 1; i < r->nmembers; i++)
	{
		const AccessPolicy *policy = &r->members[i].policy;

		lower(&lowest.max_txn_ops, policy->max_txn_ops);
		lower(&lowest.max_request_bytes, policy->max_request_bytes);
		lower(&lowest.max_connections, policy->max_connections);
		lower(&lowest.max_user_leases, policy->max_user_leases);
	}
	report_history(r, &lowest);
	report_add(CHANGE_CLOSES,
			   "a member serves at most %" PRId64
			   " connections (max_connections, memory_limit)",
			   lowest.max_connections);
	report_add(CHANGE_CLOSES,
			   "a user other than root can hold at most %" PRId64
			   " leases (max_leases_per_user); the total in etcd is %" PRIu64,
			   lowest.max_user_leases, r->file->state.leases.nitems);
}

static void
lower(int64_t *limit, int64_t other)
{
	if (other < *limit)
		*limit = other;
}

/* EtcdLossFn.  access.c reports revocations, because etcd may have them too. */
static void
report_loss(void *arg, EtcdLoss loss, const char *text)
{
	if (loss != ETCDLOSS_REVOCATIONS)
		report_add(etcdloss_opens(loss) ? CHANGE_OPENS : CHANGE_CLOSES, "%s",
				   text);
}
