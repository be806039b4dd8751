/*
 * peertls.c
 *    The peer settings and their files, as TLS contexts for all threads.
 *
 * The consensus thread only copies the settings.  The acceptor reads the files
 * when they or the settings have changed, so a slow disk delays no heartbeat.
 *
 * A member may read and change all data.  If one CA issues the certificates of
 * both clients and members, as with kubeadm, every client could therefore get
 * around its permissions.  Unless the settings name the members, a certificate
 * must then look like a server's: it allows serverAuth and names its host.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* libraries */
#include <openssl/x509.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/filemark.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "claviger/systemca.h"
#include "peertls.h"
#include "raftworker/transport/peer.h"

#define NFILES 7

/* The strings are those of the settings, which a reload does not free. */
typedef struct PeerSettings
{
	uint64_t serial; /* 0: not taken yet */
	TlsOptions tls;
	const char *client_cert_file;
	const char *client_key_file;
	const char *clients_ca_file; /* of the client port */
	bool trusts_system;			 /* trusted_ca_file is not the operator's */
	bool demands_ca;
	bool is_auto_tls;
	bool skips_address;
	bool allows_unauthenticated;
} PeerSettings;

typedef struct PeerTls
{
	PeerRules rules;
	TlsContext *accepting; /* both NULL unless rules.has_tls */
	TlsContext *dialling;
} PeerTls;

static const TlsSettingNames names = {"peer_cert_file", "peer_key_file",
									  "peer_trusted_ca_file", "peer_crl_file"};
static const TlsSettingNames client_names = {
	"peer_client_cert_file", "peer_client_key_file", "peer_trusted_ca_file",
	"peer_crl_file"};

/* held while files are read; taken before lock */
static pthread_mutex_t load_lock = PTHREAD_MUTEX_INITIALIZER;
static uint64_t tried_serial;
static FileMark tried_marks[NFILES];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static PeerSettings settings;
static PeerTls in_force; /* changed only under both locks */

static _Atomic uint64_t generation;
static _Atomic bool wants_warnings;

static void trust_system_for_discovery(PeerSettings *to);
static const char *file_of(const PeerSettings *from, int i);
static bool note_changes(PeerSettings *now);
static bool load(const PeerSettings *from, char *error, size_t error_size);
static const char *find_contradiction(const PeerSettings *from);
static bool make_contexts(const PeerSettings *from, PeerTls *fresh, char *error,
						  size_t error_size);
static void note_expiry(PeerRules *rules, const CertExpiry *validity);
static void replace(PeerTls fresh);
static TlsContext *context_for(TlsRole role);
static bool is_set(const char *setting);

/* Copy the peer settings under the lock, for the other threads. */
void
peertls_take_settings(void)
{
	pthread_mutex_lock(&lock);
	settings = (PeerSettings) {
		.serial = settings.serial + 1,
		.tls =
			{
				.role = TLS_ACCEPTS_PEERS,
				.names = &names,
				.cert_file = guc_peer_cert_file,
				.key_file = guc_peer_key_file,
				.trusted_ca_file = guc_peer_trusted_ca_file,
				.crl_file = guc_peer_crl_file,
				.allowed_hostnames = guc_peer_cert_allowed_hostname,
				.allowed_common_names = guc_peer_cert_allowed_cn,
				.cipher_suites = guc_cipher_suites,
				.min_version = guc_tls_min_version,
				.max_version = guc_tls_max_version,
			},
		.client_cert_file = guc_peer_client_cert_file,
		.client_key_file = guc_peer_client_key_file,
		.clients_ca_file = guc_trusted_ca_file,
		.demands_ca = guc_peer_client_cert_auth,
		.is_auto_tls = guc_peer_auto_tls,
		.skips_address = guc_peer_skip_client_san_verification,
		.allows_unauthenticated = guc_peer_allow_unauthenticated,
	};
	trust_system_for_discovery(&settings);
	pthread_mutex_unlock(&lock);
}

bool
peertls_load(char *error, size_t error_size)
{
	PeerSettings now;
	bool is_loaded;

	pthread_mutex_lock(&load_lock);
	(void) note_changes(&now);
	is_loaded = load(&now, error, error_size);
	pthread_mutex_unlock(&load_lock);
	return is_loaded;
}

bool
peertls_ensure(char *error, size_t error_size)
{
	bool has_settings;

	pthread_mutex_lock(&lock);
	has_settings = settings.serial > 0;
	pthread_mutex_unlock(&lock);
	if (!has_settings)
		peertls_take_settings();
	return generation > 0 || peertls_load(error, error_size);
}

/*
 * A key and its certificate may be replaced one after the other.  The load in
 * between fails, and the second change causes another one.
 */
void
peertls_refresh(void)
{
	PeerSettings now;
	char error[1024];

	pthread_mutex_lock(&load_lock);
	if (note_changes(&now))
	{
		if (!load(&now, error, sizeof(error)))
			elog_write(
				wants_warnings ? LOG_LEVEL_ERROR : LOG_LEVEL_WARNING, NULL,
				"Peer connections continue to use the previously loaded certificates.",
				"peer certificates not reloaded: %s", error);
		else if (in_force.rules.has_tls && wants_warnings)
		{
			elog_info("peer certificates reloaded");
			peertls_warn();
		}
	}
	if (in_force.rules.has_tls && wants_warnings)
	{
		expiry_warn(tls_context_validity(in_force.accepting), time(NULL));
		if (is_set(now.client_cert_file))
			expiry_warn(tls_context_validity(in_force.dialling), time(NULL));
	}
	pthread_mutex_unlock(&load_lock);
}

void
peertls_warn(void)
{
	wants_warnings = true;
	if (peertls_rules().admits_clients)
		elog_write(
			LOG_LEVEL_WARNING,
			"A client whose certificate resembles a member's can act as a member, and can then read and modify all data.",
			"Use a separate CA for peer_trusted_ca_file, or list the members in peer_cert_allowed_cn or peer_cert_allowed_hostname.",
			"clients and members have the same CA");
	if (peertls_rules().trusts_system)
		elog_write(
			LOG_LEVEL_WARNING,
			"The holder of any certificate for the domain of discovery_srv can act as a member.",
			"Use a dedicated CA for the members in peer_trusted_ca_file.",
			"members are verified against the system CAs");
}

void
peertls_forget(void)
{
	pthread_mutex_lock(&load_lock);
	replace((PeerTls) {0});
	generation = 0;
	wants_warnings = false;
	pthread_mutex_unlock(&load_lock);
}

/* The listeners were judged by the old rules, and stay open. */
bool
peertls_may_follow(PeerRules old, PeerRules new, char *error, size_t error_size)
{
	if ((new.has_tls || !old.has_tls) && (new.has_ca || !old.has_ca) &&
		(!new.trusts_system || old.trusts_system || !old.has_ca))
		return true;
	return errtext_fail(
		error, error_size,
		"peer_cert_file and peer_trusted_ca_file can be removed only by a restart");
}

PeerRules
peertls_rules(void)
{
	PeerRules rules;

	pthread_mutex_lock(&lock);
	rules = in_force.rules;
	pthread_mutex_unlock(&lock);
	return rules;
}

uint64_t
peertls_generation(void)
{
	return generation;
}

Conn *
peertls_connect(int fd, TlsRole role)
{
	Conn *conn;

	pthread_mutex_lock(&lock);
	conn = in_force.rules.has_tls ? conn_create(fd, context_for(role)) : NULL;
	pthread_mutex_unlock(&lock);
	return conn;
}

const TlsContext *
peer_verifying_context(TlsRole role)
{
	return in_force.rules.has_ca ? context_for(role) : NULL;
}

/* Only one thread of the broker uses the settings, so it needs no lock. */
bool
peer_reads_file(const char *path)
{
	peertls_take_settings();
	for (int i = 0; i < NFILES; i++)
	{
		if (strcmp(path, file_of(&settings, i)) == 0)
			return true;
	}
	return false;
}

/* Would the current credentials accept this established connection? */
bool
peertls_accept(const Conn *conn, TlsRole role)
{
	bool is_good;

	if (!conn_is_tls(conn))
		return true;
	pthread_mutex_lock(&lock);
	is_good =
		in_force.rules.has_tls &&
		in_force.rules.has_ca == (conn_verified_certificate(conn) != NULL) &&
		conn_is_still_good(conn, context_for(role));
	pthread_mutex_unlock(&lock);
	return is_good;
}

/*
 * etcd's rule for SRV discovery without a CA file: the CAs of the system count,
 * and a certificate must name the domain.  Those CAs certify every host that a
 * forged record might name, so the host of the URL would not be enough.
 * Settings that need a CA file of the operator remain errors without one.
 */
static void
trust_system_for_discovery(PeerSettings *to)
{
	TlsOptions *tls = &to->tls;
	const char *file = getenv(X509_get_default_cert_file_env());

	if (!is_set(guc_discovery_srv) || !is_set(tls->cert_file) ||
		is_set(tls->trusted_ca_file) || find_contradiction(to) != NULL ||
		to->allows_unauthenticated)
		return;
	to->trusts_system = true;
	tls->trusted_ca_file =
		file != NULL && is_set(file) ? file : system_ca_file();
	tls->allowed_hostnames = guc_discovery_srv;
}

/* The path of one of the NFILES files; it may be empty. */
static const char *
file_of(const PeerSettings *from, int i)
{
	const char *const paths[NFILES] = {
		from->tls.cert_file,	   from->tls.key_file,
		from->tls.trusted_ca_file, from->tls.crl_file,
		from->client_cert_file,	   from->client_key_file,
		from->clients_ca_file,
	};

	return paths[i];
}

/*
 * Copy the settings.  Have they or their files changed since the last call?
 * Needs load_lock.
 */
static bool
note_changes(PeerSettings *now)
{
	bool has_changed;

	pthread_mutex_lock(&lock);
	*now = settings;
	pthread_mutex_unlock(&lock);
	Assert(now->serial > 0);
	has_changed = now->serial != tried_serial;
	tried_serial = now->serial;
	for (int i = 0; i < NFILES; i++)
	{
		FileMark mark = filemark_take(file_of(now, i));

		has_changed |= !filemark_equal(&mark, &tried_marks[i]);
		tried_marks[i] = mark;
	}
	return has_changed;
}

/* Needs load_lock. */
static bool
load(const PeerSettings *from, char *error, size_t error_size)
{
	const TlsOptions *tls = &from->tls;
	const char *problem = find_contradiction(from);
	PeerTls fresh = {
		.rules.has_tls = is_set(tls->cert_file) || from->is_auto_tls,
		.rules.has_ca = is_set(tls->trusted_ca_file),
		.rules.trusts_system = from->trusts_system,
		.rules.checks_address = !from->skips_address,
		.rules.allows_unauthenticated = from->allows_unauthenticated,
	};

	if (!peertls_may_follow(in_force.rules, fresh.rules, error, error_size))
		return false;
	if (problem != NULL)
		return errtext_fail(error, error_size, "%s", problem);
	fresh.rules.admits_clients =
		fresh.rules.has_ca && !is_set(tls->allowed_common_names) &&
		!is_set(tls->allowed_hostnames) &&
		tls_authorities_overlap(tls->trusted_ca_file, from->clients_ca_file);
	if (fresh.rules.has_tls && !make_contexts(from, &fresh, error, error_size))
		return false;
	replace(fresh);
	generation++;
	return true;
}

/* NULL if the settings fit each other. */
static const char *
find_contradiction(const PeerSettings *from)
{
	const TlsOptions *tls = &from->tls;

	if (is_set(tls->cert_file) != is_set(tls->key_file))
		return "peer_cert_file and peer_key_file must be set together";
	if (is_set(from->client_cert_file) != is_set(from->client_key_file))
		return "peer_client_cert_file and peer_client_key_file must be set together";
	if (is_set(tls->trusted_ca_file))
		return is_set(tls->cert_file) ?
				   NULL :
				   "peer_trusted_ca_file requires peer_cert_file";
	if (from->demands_ca)
		return "peer_client_cert_auth requires peer_trusted_ca_file";
	if (is_set(tls->crl_file))
		return "peer_crl_file requires peer_trusted_ca_file";
	if (is_set(tls->allowed_common_names))
		return "peer_cert_allowed_cn requires peer_trusted_ca_file";
	if (is_set(tls->allowed_hostnames))
		return "peer_cert_allowed_hostname requires peer_trusted_ca_file";
	return NULL;
}

/* Create the TLS contexts for accepting and for dialling: both, or neither. */
static bool
make_contexts(const PeerSettings *from, PeerTls *fresh, char *error,
			  size_t error_size)
{
	TlsOptions options = from->tls;

	/* members that have a second certificate for dialling show no serverAuth */
	options.needs_server_usage =
		fresh->rules.admits_clients && !is_set(from->client_cert_file);
	fresh->accepting = tls_context_create(&options, error, error_size);
	if (fresh->accepting == NULL)
		return false;
	options.role = TLS_DIALS_PEERS;
	if (is_set(from->client_cert_file))
	{
		options.names = &client_names;
		options.cert_file = from->client_cert_file;
		options.key_file = from->client_key_file;
	}
	fresh->dialling = tls_context_create(&options, error, error_size);
	if (fresh->dialling == NULL)
	{
		tls_context_destroy(fresh->accepting);
		return false;
	}
	note_expiry(&fresh->rules, tls_context_validity(fresh->accepting));
	note_expiry(&fresh->rules, tls_context_validity(fresh->dialling));
	return true;
}

static void
note_expiry(PeerRules *rules, const CertExpiry *validity)
{
	for (const ValidityDate *date = validity->dates;
		 date < validity->dates + validity->n; date++)
	{
		if (!date->is_list &&
			(rules->valid_until_s == 0 || date->until_s < rules->valid_until_s))
			rules->valid_until_s = date->until_s;
	}
}

/* Needs load_lock.  Connections keep what they need of the old contexts. */
static void
replace(PeerTls fresh)
{
	PeerTls old = in_force;

	pthread_mutex_lock(&lock);
	in_force = fresh;
	pthread_mutex_unlock(&lock);
	tls_context_destroy(old.accepting);
	tls_context_destroy(old.dialling);
}

/* Needs lock. */
static TlsContext *
context_for(TlsRole role)
{
	return role == TLS_DIALS_PEERS ? in_force.dialling : in_force.accepting;
}

/* A list of nothing but separators names nothing. */
static bool
is_set(const char *setting)
{
	return setting[strspn(setting, ", ")] != '\0';
}
