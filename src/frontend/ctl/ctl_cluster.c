/*
 * ctl_cluster.c
 *    Prepares the data directories of a cluster, and renews their certificates.
 *
 *  DIR/admin/members           the members, one on each line
 *  DIR/admin/peer-uris         the peer URIs of all certificates so far
 *  DIR/admin/hosts             additional names for all client ports
 *  DIR/admin/client-host       the alternative name of client certificates
 *  DIR/admin/systemd           exists if the members run under systemd
 *  DIR/admin/ca.*              the CA of clients and client ports
 *  DIR/admin/peer-ca.*         the CA of members
 *  DIR/admin/root.*            client certificate with CN=root
 *  DIR/NAME/claviger.conf      a member's settings
 *  DIR/NAME/claviger_*.conf    its HBA rules and maps (ctl_memberpolicy.c)
 *  DIR/NAME/tls/               its certificates and keys; no key of a CA
 *
 * DIR/NAME is the member's data directory, unless DIR was given with -C.  Then
 * its settings name DATA/NAME as the data directory, where DATA is that of -D.
 * With --systemd, the settings contain the paths of claviger.service instead.
 *
 * There are two CAs, so that no client's certificate is good for a member.  The
 * server creates tables and log at its first start, on its own host.
 *
 * While a CA is being changed, its .crt file has two certificates, and its .key
 * file decides which of them signs.  A member's files of trusted CAs are
 * written once, with its directory.  After that, change-ca or the operator
 * changes them.
 *
 * The empty file ca.external or peer-ca.external marks a CA as external.  The
 * operator obtains its certificates, and the commands here only list them.  A
 * missing key does not have that effect, because it may be on a volume that is
 * not mounted, and a renewal must then fail.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <fnmatch.h>
#include <ftw.h>
#include <libgen.h>
#include <strings.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/filetrust.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* server's */
#include "net/tls/certmake.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/transport/peer.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

#define WEB_PORT 2377
/* between the web consoles of members on one host */
#define WEB_PORT_STEP 10
#define METRICS_PORT 2381

static const CertRequest root_request = {"root", NULL, "clientAuth",
										 CTL_LEAF_DAYS};

/* lives until the program ends */
static struct
{
	MemContext *mcx;
	const char *dir; /* absolute, for the settings */
	const char *admin;
	CtlMembers members;
	/* of each member; NULL: its directory in dir */
	const char *data_dirs[CTL_MAX_MEMBERS];
	const char *hosts;	   /* additional names, each after a comma */
	const char *overrides; /* settings from the command line, as in a file */
	bool is_for_systemd;
	bool web_needs_certificate; /* in the TLS handshake */
	Pair ca;
	Pair peer_ca;
	const char *unfinished; /* a member's directory, removed after an error */
} cluster = {.overrides = ""};

static void create_admin(const CtlOptions *options);
static void take_hosts(Bytes list);
static void take_settings(const CtlOptions *options);
static bool take_setting(const char *argument);
static bool any_share_host(void);
static void find_directory(const CtlOptions *options);
static void open_cluster(const CtlOptions *options);
static void read_members(const CtlOptions *options);
static void check_trust(const CtlMember *member, const char *name,
						STACK_OF(X509) *cas);
static void check_issuers(const char *dir, const char *pattern, const Pair *ca);
static const char *find_source(int nmembers);
static const char *begin_member(const CtlMember *member);
static void create_policy(const CtlMember *member, uint64_t token,
						  Buf *settings);
static void add_etcds_trust(const CtlEtcd *etcd, const CtlMember *member,
							Buf *settings);
static void put_unit_settings(const CtlMember *member, Buf *settings);
static void put_web_setting(const CtlMember *member, Buf *settings);
static void write_snapshot_env(const CtlMember *member);
static const char *target_dir(const CtlMember *member);
static const char *listen_host(const CtlMember *member);
static void end_member(const CtlMember *member, const Buf *shared);
static void check_members(const CtlOptions *options);
static bool try_members(const CtlOptions *options);
static bool runs_here(const CtlMember *member);
static void mark_data_dir(const CtlMember *member);
static bool has_config_dir(const CtlMember *member);
static void remove_unfinished(void);
static int remove_entry(const char *path, const struct stat *st, int kind,
						struct FTW *ftw);
static void put_own_settings(const CtlMember *member, Buf *out);
static void write_members(void);
static void print_next_steps(const CtlOptions *options);
static void print_web_steps(void);
static void print_revocation(const char *name);
static void print_etcdctl(int nmembers);
static void print_start(const CtlMember *member);
static void certify_root(void);
static void certify_member(const CtlMember *member);
static void certify(const char *stem, const CertRequest *request,
					const Pair *ca);
static CertRequest server_request(const CtlMember *member);
static const char *names_of(const CtlMember *member, const char *more);
static const char *peer_uri(const CtlMember *member);
static void record_peer_uri(const CtlMember *member);
static bool is_certified(const CtlMember *member);
static const char *path_of(const char *dir, const char *name);

/* clav_ctl init --cluster.  A failed precondition leaves no files behind. */
int
ctl_cluster_init(const CtlOptions *options)
{
	Buf encryption;
	uint64_t token;

	if (!ctl_members_add(&cluster.members, options->cluster))
		return CTL_USAGE;
	cluster.is_for_systemd = options->is_for_systemd;
	if (any_share_host() && cluster.is_for_systemd)
		ctl_fail("with --systemd, each member needs its own host");
	if (any_share_host() && options->audit_file != NULL)
		ctl_fail("members on the same host cannot share the --audit-file");
	if (ctl_has_own_modules(options) && options->audit_file != NULL)
		ctl_fail(
			"--modules replaces the audit log, so it cannot be used with --audit-file");
	take_hosts(bytes_from_cstr(options->hosts != NULL ? options->hosts : ""));
	take_settings(options);
	if (options->ca_cert != NULL)
	{
		cluster.ca = pem_import_ca(options->ca_cert, options->ca_key);
		pem_check_issue(&root_request, &cluster.ca);
	}
	for (int i = 0; i < cluster.members.n; i++)
	{
		const CertRequest request = server_request(&cluster.members.all[i]);

		pem_check_issue(&request, &cluster.ca);
	}

	if (ctl_is_cluster(options))
		ctl_fail(
			"%s/" CTL_ADMIN_DIR
			" already exists; use --add to extend an existing cluster, or choose another directory",
			options->config_dir);
	check_members(options);
	ctl_make_dir(options->config_dir);
	find_directory(options);
	for (int i = 0; i < cluster.members.n; i++)
		mark_data_dir(&cluster.members.all[i]);
	buf_init(&encryption, cluster.mcx);
	ctl_encrypt_init(options, &encryption);
	create_admin(options);
	must(getrandom(&token, sizeof(token), 0) == (ssize_t) sizeof(token), "make",
		 "a token");
	for (int i = 0; i < cluster.members.n; i++)
	{
		const CtlMember *member = &cluster.members.all[i];
		const char *dir = begin_member(member);
		Buf shared = {.mcx = cluster.mcx};

		if (options->has_config_dir)
			buf_printf(&shared, "data_dir = \"%s\";\n", cluster.data_dirs[i]);
		create_policy(member, token, &shared);
		add_etcds_trust(&options->etcd, member, &shared);
		if (options->with_auth)
			ctl_memberpolicy_create(options, dir, any_share_host(), &shared);
		if (options->with_web)
			put_web_setting(member, &shared);
		if (cluster.is_for_systemd)
			put_unit_settings(member, &shared);
		if (member->is_loopback && !cluster.is_for_systemd)
			buf_append(&shared, encryption.data, encryption.len);
		else
			ctl_encrypt_copy(options, dir, target_dir(member), &shared);
		end_member(member, &shared);
	}
	write_members();
	if (!try_members(options))
		return CTL_FAILED;
	print_next_steps(options);
	return CTL_OK;
}

int
ctl_cluster_add(const CtlOptions *options)
{
	const CtlMember *member;
	const char *source_dir;
	Buf shared;
	int nold;

	open_cluster(options);
	if (options->old_member != NULL &&
		!ctl_members_remove(&cluster.members, options->old_member))
		return CTL_USAGE;
	nold = cluster.members.n;
	if (!ctl_members_add(&cluster.members, options->new_member))
		return CTL_USAGE;
	if (cluster.members.n != nold + 1)
	{
		fprintf(stderr, "clav_ctl: add one member at a time\n");
		return CTL_USAGE;
	}
	member = &cluster.members.all[nold];
	if (is_certified(member))
	{
		fprintf(
			stderr,
			"clav_ctl: the certificate of an earlier member would be valid for this one; "
			"choose another peer port, or revoke that certificate and delete the line %s "
			"from %s/peer-uris\n",
			peer_uri(member), cluster.admin);
		return CTL_FAILED;
	}
	source_dir =
		options->source_dir != NULL ? options->source_dir : find_source(nold);
	buf_init(&shared, cluster.mcx);
	cluster.data_dirs[nold] =
		ctl_memberpolicy_copy(source_dir, begin_member(member),
							  target_dir(member), &cluster.members, &shared);
	if (cluster.is_for_systemd &&
		(!has_config_dir(member) ||
		 strcmp(cluster.data_dirs[nold], CTL_UNIT_DATA_DIR) != 0))
		ctl_fail(
			"under systemd, a member needs its own host, and --from must name a copy of another member's " CTL_UNIT_CONFIG_DIR);
	check_trust(member, "ca.crt", cluster.ca.trusted);
	check_trust(member, "peer-ca.crt", cluster.peer_ca.trusted);
	mark_data_dir(member);
	end_member(member, &shared);
	write_members();

	printf("announce the member, then start it:\n");
	print_etcdctl(nold);
	printf(" member add %s --peer-urls=https://%s:%d\n", member->name,
		   member->url_host, member->peer_port);
	print_start(member);
	if (nold == 1)
		printf(
			"if the initial_cluster of %s lists no other member, set its initial_cluster_state to \"existing\"\n",
			cluster.members.all[0].name);
	if (options->old_member != NULL)
		print_revocation(options->old_member);
	return CTL_OK;
}

/* clav_ctl init --remove without --add: changes only the list of members. */
int
ctl_cluster_remove(const CtlOptions *options)
{
	open_cluster(options);
	if (!ctl_members_remove(&cluster.members, options->old_member))
		return CTL_USAGE;
	write_members();
	printf(
		"%s was removed from the member list; run \"etcdctl member remove\" to remove it from the running cluster\n",
		options->old_member);
	print_revocation(options->old_member);
	return CTL_OK;
}

/* Renew the certificates of the CAs that are not external. */
int
ctl_cluster_renew(const CtlOptions *options)
{
	ctl_cluster_check_renewal(options);
	certify_root();
	for (int i = 0; i < cluster.members.n; i++)
	{
		const CtlMember *member = &cluster.members.all[i];
		const char *dir = path_of(cluster.dir, member->name);

		ctl_make_dir(dir);
		certify_member(member);
		if (!member->is_loopback || cluster.is_for_systemd)
			printf("copy %sserver.* and peer.* from %s/tls to %s\n",
				   cluster.is_for_systemd ? CTL_BACKUP_USER ".*, " : "", dir,
				   member->host);
	}
	printf(
		"the new %scertificates are valid for %d days; running members load them automatically\n",
		cluster.ca.key == NULL ? "peer " : "", CTL_LEAF_DAYS);
	return CTL_OK;
}

/* Read the CAs, and end the program if a renewal is not possible with them. */
void
ctl_cluster_check_renewal(const CtlOptions *options)
{
	open_cluster(options);
	if (cluster.ca.key == NULL && cluster.peer_ca.key == NULL)
		ctl_fail(
			"both CAs in %s are external, so nothing can be renewed; " PEM_EXTERNAL_HINT,
			cluster.admin);
	if (options->is_forced)
		return;
	check_issuers(cluster.admin, "root.crt", &cluster.ca);
	for (int i = 0; i < cluster.members.n; i++)
	{
		const char *dir = path_of(cluster.dir, cluster.members.all[i].name);

		check_issuers(dir, "tls/{server," CTL_BACKUP_USER "}.crt", &cluster.ca);
		check_issuers(dir, "tls/peer.crt", &cluster.peer_ca);
	}
}

/* End the program if a member does not trust the clients' CA in DIR/admin. */
void
ctl_cluster_check_ca(const CtlOptions *options)
{
	STACK_OF(X509) *cas;

	read_members(options);
	cas = pem_read_certificates(path_of(cluster.admin, "ca.crt"));
	for (int i = 0; i < cluster.members.n; i++)
		check_trust(&cluster.members.all[i], "ca.crt", cas);
	sk_X509_pop_free(cas, X509_free);
}

/*
 * Fill the admin directory.  The members' CA is always new, because an existing
 * one has already issued certificates to others.
 */
static void
create_admin(const CtlOptions *options)
{
	const char *ca = path_of(cluster.admin, "ca");
	const char *peer_ca = path_of(cluster.admin, "peer-ca");
	const char *allowed = guc_client_cert_allowed_hostname;

	must((errno = file_make_dir(cluster.admin)) == 0, "create", cluster.admin);
	if (options->hosts != NULL)
		ctl_create_file(path_of(cluster.admin, "hosts"),
						bytes_from_cstr(ctl_text("%s\n", options->hosts)));
	if (allowed[0] != '\0')
		ctl_create_file(path_of(cluster.admin, CTL_CLIENT_HOST_FILE),
						bytes_from_cstr(ctl_text(
							"%.*s\n", (int) strcspn(allowed, ", "), allowed)));
	if (options->ca_cert != NULL)
		pem_store_ca(ca, &cluster.ca);
	else
	{
		pem_issue(ca, &(CertRequest) {"Claviger CA", NULL, NULL, CTL_CA_DAYS},
				  &(Pair) {0});
		cluster.ca = pem_read_pair(ca);
	}
	pem_issue(peer_ca,
			  &(CertRequest) {"Claviger peer CA", NULL, NULL, CTL_CA_DAYS},
			  &(Pair) {0});
	cluster.peer_ca = pem_read_pair(peer_ca);
	certify_root();
}

/* Set cluster.hosts from names that commas or white space separate, or exit. */
static void
take_hosts(Bytes list)
{
	char *rest = (char *) ctl_text("%.*s", (int) list.len, list.data);
	struct in6_addr address;
	const char *host;

	cluster.hosts = "";
	while ((host = strsep(&rest, ", \t\r\n")) != NULL)
	{
		if (host[0] == '\0')
			continue;
		if (fnmatch("*[!a-zA-Z0-9_.*-]*", host, 0) == 0 &&
			inet_pton(AF_INET6, host, &address) != 1)
			ctl_fail("\"%s\" is neither a host name nor an IP address", host);
		cluster.hosts = ctl_text("%s,%s", cluster.hosts, host);
	}
}

/* Set cluster.overrides, and the guc_ variables.  The operator's flags win. */
static void
take_settings(const CtlOptions *options)
{
	guc_init_defaults();
	for (int i = 0; i < options->nserver_args; i++)
	{
		if (!take_setting(options->server_args[i]))
			ctl_fail("%.*s is specified more than once",
					 (int) strcspn(options->server_args[i], "="),
					 options->server_args[i]);
	}
	for (int i = 0; i < options->etcd.nflags; i++)
	{
		if (take_setting(options->etcd.flags[i]))
			printf("to match etcd: %s\n", options->etcd.flags[i] + 2);
	}
	cluster.web_needs_certificate =
		strstr(cluster.overrides, "\nclient_cert_optional = ") != NULL ?
			!guc_client_cert_optional :
			options->requires_certificate;
	if (options->etcd.trusted_cas.len > 0)
		printf("to match etcd: its CAs are trusted (tls/ca.crt)\n");
	if (options->etcd.revocation_list.len > 0)
		printf(
			"to match etcd: its revocation list applies (tls/revoked.crl)\n");
}

/*
 * Add "--name=value" to the settings of all members, or exit.  Returns false if
 * they have that setting already.
 */
static bool
take_setting(const char *argument)
{
	const char *value = strchr(argument, '=');
	char error[1024];
	char *name;

	if (strncmp(argument, "--", 2) != 0 || value == NULL ||
		strpbrk(value, "\"\\\n") != NULL)
		ctl_fail(
			"\"%s\" must have the form --NAME=VALUE, without quotes or backslashes",
			argument);
	name = strndupa(argument + 2, (size_t) (value - argument) - 2);
	for (char *dash = name; (dash = strchr(dash, '-')) != NULL;)
		*dash = '_';
	if (strstr(cluster.overrides, ctl_text("\n%s = ", name)) != NULL)
		return false;
	if (!guc_set(name, value + 1, error, sizeof(error)))
		ctl_fail("%s", error);
	cluster.overrides =
		ctl_text("%s\n%s = \"%s\";\n", cluster.overrides, name, value + 1);
	return true;
}

/* Do any two members run on the same host? */
static bool
any_share_host(void)
{
	for (int i = 0; i < cluster.members.n; i++)
	{
		for (int k = 0; k < i; k++)
		{
			if (ctl_members_share_host(&cluster.members.all[i],
									   &cluster.members.all[k]))
				return true;
		}
	}
	return false;
}

/* Only the first call has an effect; change-ca opens the cluster twice. */
static void
find_directory(const CtlOptions *options)
{
	struct stat st;

	if (cluster.mcx != NULL)
		return;
	umask(077);
	cluster.dir = ctl_absolute_path(options->config_dir);
	must(stat(cluster.dir, &st) == 0, "find", options->config_dir);
	/* a member could not read keys that another user has written */
	if (!filetrust_is_own(cluster.dir, st.st_uid))
		ctl_fail("%s belongs to another user", cluster.dir);
	cluster.mcx = mcx_create(NULL, "cluster");
	cluster.admin = path_of(cluster.dir, CTL_ADMIN_DIR);
	atexit(remove_unfinished);
}

static void
open_cluster(const CtlOptions *options)
{
	read_members(options);
	cluster.is_for_systemd = options->is_for_systemd ||
							 ctl_exists(path_of(cluster.admin, "systemd"));
	take_hosts(ctl_exists(path_of(cluster.admin, "hosts")) ?
				   ctl_read_file(path_of(cluster.admin, "hosts")) :
				   BYTES_LITERAL(""));
	pem_free_pair(&cluster.ca);
	pem_free_pair(&cluster.peer_ca);
	cluster.ca = pem_read_ca(path_of(cluster.admin, "ca"));
	cluster.peer_ca = pem_read_ca(path_of(cluster.admin, "peer-ca"));
	for (int i = 0; i < cluster.members.n; i++)
	{
		check_trust(&cluster.members.all[i], "ca.crt", cluster.ca.trusted);
		check_trust(&cluster.members.all[i], "peer-ca.crt",
					cluster.peer_ca.trusted);
	}
}

static void
read_members(const CtlOptions *options)
{
	find_directory(options);
	cluster.members.n = 0;
	if (!ctl_members_read(&cluster.members, path_of(cluster.admin, "members")))
		exit(CTL_FAILED);
}

/*
 * End the program if the admin directory has a CA that this member does not
 * trust.  The member's directory may have been moved to its host.
 */
static void
check_trust(const CtlMember *member, const char *name, STACK_OF(X509) *cas)
{
	const char *path = mcx_printf(cluster.mcx, "%s/%s/tls/%s", cluster.dir,
								  member->name, name);
	STACK_OF(X509) *trusted;
	int nfound = 0;

	if (access(path, F_OK) != 0 && errno == ENOENT)
		return;
	trusted = pem_read_certificates(path);
	for (int i = 0; i < sk_X509_num(cas); i++)
		nfound += pem_find(trusted, sk_X509_value(cas, i)) >= 0;
	sk_X509_pop_free(trusted, X509_free);
	if (nfound == sk_X509_num(cas))
		return;
	fprintf(
		stderr,
		"clav_ctl: %s/%s has a CA that %s lacks; if that CA is the new one, copy "
		"the file to each member; if it is retired, put the new certificate and its key into %s, "
		"or " PEM_EXTERNAL_HINT "\n",
		cluster.admin, name, path, cluster.admin);
	exit(CTL_FAILED);
}

/*
 * End the program if a renewal with this CA would overwrite a certificate from
 * another one.  Clients may trust only the other CA.
 */
static void
check_issuers(const char *dir, const char *pattern, const Pair *ca)
{
	for (const char *const *path = ctl_glob(dir, pattern); *path != NULL;
		 path++)
	{
		if (ca->key != NULL && pem_has_other_issuer(*path, ca->trusted))
			ctl_fail(
				"%s was issued by another CA; use --force to replace it, or " PEM_EXTERNAL_HINT,
				*path);
	}
}

/* ---- settings ---- */

/* The directory of the first of these members that still has one here. */
static const char *
find_source(int nmembers)
{
	for (int i = 0; i < nmembers; i++)
	{
		const CtlMember *member = &cluster.members.all[i];
		const char *dir = path_of(cluster.dir, member->name);

		if (access(path_of(dir, SETTINGS_FILE), F_OK) != 0)
			continue;
		if (!member->is_loopback &&
			access(path_of(dir, MARKER_FILE), F_OK) != 0)
			printf(
				"%s has not run here: if its settings or rules were changed on %s, copy its directory here and specify it with --from\n",
				member->name, member->host);
		return dir;
	}
	fprintf(
		stderr,
		"clav_ctl: %s contains no member directory from which to copy settings and rules; copy one here and specify it with --from\n",
		cluster.dir);
	exit(CTL_FAILED);
}

/* Create a member's directory, which must be new, and return its path. */
static const char *
begin_member(const CtlMember *member)
{
	const char *dir = path_of(cluster.dir, member->name);

	must((errno = file_make_dir(dir)) == 0, "create", dir);
	cluster.unfinished = dir;
	must((errno = file_make_dir(path_of(dir, "tls"))) == 0, "fill", dir);
	return dir;
}

/* The files and settings that the members of a new cluster have in common. */
static void
create_policy(const CtlMember *member, uint64_t token, Buf *settings)
{
	const char *dir = path_of(cluster.dir, member->name);

	pem_write_certificates(path_of(dir, "tls/ca.crt"), cluster.ca.trusted);
	pem_write_certificates(path_of(dir, "tls/peer-ca.crt"),
						   cluster.peer_ca.trusted);
	buf_printf(settings, "initial_cluster_token = \"%016" PRIx64 "\";\n",
			   token);
	buf_printf(settings, "trusted_ca_file = \"%s/tls/ca.crt\";\n",
			   target_dir(member));
	buf_printf(settings, "peer_trusted_ca_file = \"%s/tls/peer-ca.crt\";\n",
			   target_dir(member));
	buf_printf(settings,
			   "client_cert_auth = true;\npeer_client_cert_auth = true;\n");
}

/* Let a member accept the client certificates that etcd accepts, too. */
static void
add_etcds_trust(const CtlEtcd *etcd, const CtlMember *member, Buf *settings)
{
	const char *dir = path_of(path_of(cluster.dir, member->name), "tls");

	if (etcd->trusted_cas.len > 0)
		pem_add_certificates(path_of(dir, "ca.crt"), etcd->trusted_cas);
	if (etcd->revocation_list.len == 0)
		return;
	ctl_create_file(path_of(dir, "revoked.crl"), etcd->revocation_list);
	buf_printf(settings, "client_crl_file = \"%s/tls/revoked.crl\";\n",
			   target_dir(member));
}

/* What a member in production needs: an archive, compaction and metrics. */
static void
put_unit_settings(const CtlMember *member, Buf *settings)
{
	buf_printf(settings,
			   "archive_directory = \"" CTL_UNIT_ARCHIVE_DIR "\";\n"
			   "auto_compaction_retention = \"8h\";\n"
			   "listen_metrics_urls = \"http://%s:%d\";\n",
			   listen_host(member), METRICS_PORT);
}

/* Turn on the web console, and print its URL. */
static void
put_web_setting(const CtlMember *member, Buf *settings)
{
	int port = WEB_PORT;

	for (const CtlMember *m = cluster.members.all; m < member; m++)
		port += ctl_members_share_host(m, member) ? WEB_PORT_STEP : 0;
	buf_printf(settings, "listen_web = \"https://%s:%d\";\n",
			   listen_host(member), port);
	printf("the web console will be at https://%s:%d\n", member->url_host,
		   port);
}

/* Write the settings with which the snapshot unit backs up this member. */
static void
write_snapshot_env(const CtlMember *member)
{
	const char *tls = path_of(target_dir(member), "tls");
	const char *text = ctl_text(
		"# Settings for claviger-snapshot.service; see administration/backup.md.\n"
		"SNAPSHOT_OPTIONS=--archive " CTL_UNIT_ARCHIVE_DIR "\n"
		"ETCDCTL_ENDPOINTS=https://%s:%d\n"
		"ETCDCTL_CACERT=%s/ca.crt\n"
		"ETCDCTL_CERT=%s/" CTL_BACKUP_USER ".crt\n"
		"ETCDCTL_KEY=%s/" CTL_BACKUP_USER ".key\n",
		member->url_host, member->client_port, tls, tls, tls);

	ctl_create_file(ctl_text("%s/%s/snapshot.env", cluster.dir, member->name),
					bytes_from_cstr(text));
}

/* The path of the member's directory on its own host. */
static const char *
target_dir(const CtlMember *member)
{
	return cluster.is_for_systemd ? CTL_UNIT_CONFIG_DIR :
									path_of(cluster.dir, member->name);
}

/* The host in the URLs on which the member listens. */
static const char *
listen_host(const CtlMember *member)
{
	if (member->is_loopback)
		return member->url_host;
	return member->url_host[0] == '[' ? "[::]" : "0.0.0.0";
}

/*
 * Write the member's certificates and settings.  The settings come last and at
 * once, so that a member never has its address without its rules.
 */
static void
end_member(const CtlMember *member, const Buf *shared)
{
	const char *dir = path_of(cluster.dir, member->name);
	Buf generated = {.mcx = cluster.mcx};
	Buf merged = {.mcx = cluster.mcx};
	Buf text = {.mcx = cluster.mcx};

	certify_member(member);
	if (cluster.is_for_systemd)
		write_snapshot_env(member);
	ctl_put_sample_settings(&text);
	put_own_settings(member, &generated);
	buf_append(&generated, shared->data, shared->len);
	buf_put_u8(&generated, 0);
	guc_merge_texts((char *) generated.data, cluster.overrides, &merged);
	buf_printf(&text, "%s", (char *) merged.data);
	ctl_replace_file(dir, SETTINGS_FILE, buf_bytes(&text));
	cluster.unfinished = NULL;
	printf("%s directory %s is ready",
		   has_config_dir(member) ? "configuration" : "data", dir);
	if (cluster.is_for_systemd)
		printf("; copy its contents to %s on %s, for the user claviger",
			   target_dir(member), member->host);
	else if (!member->is_loopback)
		printf("; copy it to the same path on %s", member->host);
	printf("\n");
}

/*
 * Choose the data directories of a new cluster, and end the program if a member
 * could not be prepared or started.  This runs before anything is written.
 */
static void
check_members(const CtlOptions *options)
{
	bool any_runs_here = false;

	for (int i = 0; i < cluster.members.n; i++)
	{
		const CtlMember *member = &cluster.members.all[i];
		const char *dir = ctl_text(
			"%s/%s", ctl_absolute_path(options->config_dir), member->name);

		if (ctl_exists(dir))
			ctl_fail("%s already exists", dir);
		if (cluster.is_for_systemd)
			cluster.data_dirs[i] = CTL_UNIT_DATA_DIR;
		else if (options->has_config_dir)
		{
			cluster.data_dirs[i] = ctl_text(
				"%s/%s", ctl_absolute_path(options->data_dir), member->name);
			if (datadir_has(cluster.data_dirs[i], SETTINGS_FILE))
				ctl_fail(
					"%s already contains settings; move them " GUC_MOVE_HINT,
					cluster.data_dirs[i]);
		}
		if (!runs_here(member))
			continue;
		any_runs_here = true;
		ctl_check_writable(cluster.data_dirs[i], true);
		if (options->audit_file != NULL)
			ctl_memberpolicy_check_audit(options, dir);
	}
	if (options->with_auth)
		ctl_check_auth(options, any_runs_here);
}

/* Would the members on this host start?  False after a message. */
static bool
try_members(const CtlOptions *options)
{
	for (int i = 0; i < cluster.members.n; i++)
	{
		const CtlMember *member = &cluster.members.all[i];
		const char *dir = path_of(cluster.dir, member->name);

		if (runs_here(member) &&
			!ctl_check_start(
				options, has_config_dir(member) ? cluster.data_dirs[i] : dir,
				path_of(dir, SETTINGS_FILE)))
			return false;
	}
	return true;
}

/* Mark a separate data directory if it is on this host. */
static void
mark_data_dir(const CtlMember *member)
{
	const char *dir = cluster.data_dirs[member - cluster.members.all];

	if (dir != NULL && runs_here(member))
		ctl_require_config_file(dir);
}

/*
 * Will this user start the member on this host?  Root stays out of other users'
 * directories, because their servers could not use its files.
 */
static bool
runs_here(const CtlMember *member)
{
	const char *dir = cluster.data_dirs[member - cluster.members.all];

	return member->is_loopback && !cluster.is_for_systemd &&
		   (dir == NULL || (!filetrust_is_unsafe_for_root(dir) &&
							!filetrust_is_unsafe_for_root(
								dirname((char *) ctl_text("%s", dir)))));
}

/* Is the directory of this new member separate from its data directory? */
static bool
has_config_dir(const CtlMember *member)
{
	return cluster.data_dirs[member - cluster.members.all] != NULL;
}

/* Runs at the exit of the program. */
static void
remove_unfinished(void)
{
	if (cluster.unfinished != NULL)
		(void) nftw(cluster.unfinished, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
}

static int
remove_entry(const char *path, const struct stat *st, int kind, struct FTW *ftw)
{
	return remove(path);
}

/* The member's own settings, which ctl_memberpolicy.c does not copy. */
static void
put_own_settings(const CtlMember *member, Buf *out)
{
	static const char *const files[][2] = {
		{"cert_file", "server.crt"},
		{"key_file", "server.key"},
		{"peer_cert_file", "peer.crt"},
		{"peer_key_file", "peer.key"},
	};
	const char *host = member->url_host;
	const char *listen = listen_host(member);

	buf_printf(out, "\n/* added by clav_ctl init */\nname = \"%s\";\n",
			   member->name);
	buf_printf(out, "listen_client_urls = \"https://%s:%d\";\n", listen,
			   member->client_port);
	buf_printf(out, "advertise_client_urls = \"https://%s:%d\";\n", host,
			   member->client_port);
	buf_printf(out, "listen_peer_urls = \"https://%s:%d\";\n", listen,
			   member->peer_port);
	buf_printf(out, "initial_advertise_peer_urls = \"https://%s:%d\";\n", host,
			   member->peer_port);
	buf_printf(out, "initial_cluster = \"");
	for (int i = 0; i < cluster.members.n; i++)
	{
		const CtlMember *m = &cluster.members.all[i];

		buf_printf(out, "%s%s=https://%s:%d", i > 0 ? "," : "", m->name,
				   m->url_host, m->peer_port);
	}
	buf_printf(out, "\";\ninitial_cluster_state = \"auto\";\n");
	for (size_t i = 0; i < lengthof(files); i++)
		buf_printf(out, "%s = \"%s/tls/%s\";\n", files[i][0],
				   target_dir(member), files[i][1]);
}

/* Record the members, and how they run, for later commands. */
static void
write_members(void)
{
	Buf text = {.mcx = cluster.mcx};

	if (cluster.is_for_systemd && !datadir_has(cluster.admin, "systemd"))
		ctl_create_file(path_of(cluster.admin, "systemd"), BYTES_LITERAL(""));
	ctl_members_format(&cluster.members, &text);
	ctl_replace_file(cluster.admin, "members", buf_bytes(&text));
}

/* ---- commands, to be copied from the terminal ---- */

/* Explain how to start and to use a new cluster. */
static void
print_next_steps(const CtlOptions *options)
{
	printf(
		"start the members; they will accept clients once all of them have started:\n");
	for (int i = 0; i < cluster.members.n; i++)
		print_start(&cluster.members.all[i]);
	printf("connect as the user root:\n");
	print_etcdctl(cluster.members.n);
	printf(" endpoint health\n");
	if (options->with_auth)
	{
		printf(
			"open the console on a member's host, as this user or as the system's root:\n"
			"  clavsql -D %s -U root -c 'SELECT name, is_leader FROM members'\n",
			options->has_config_dir ? cluster.data_dirs[0] :
									  target_dir(&cluster.members.all[0]));
		ctl_memberpolicy_print_logins(options);
	}
	else
		printf(
			"authentication is off: any certificate issued by the CA has full access (see --auth)\n");
	if (options->with_web)
		print_web_steps();
	printf(
		"keep %s secret: its keys can issue certificates for every user and member\n"
		"the certificates are valid for %d days; \"clav_ctl renew -%c %s\" issues new ones\n",
		cluster.admin, CTL_LEAF_DAYS, options->has_config_dir ? 'C' : 'D',
		cluster.dir);
}

/* Explain what a browser needs before it can open the web console. */
static void
print_web_steps(void)
{
	printf("to open the web console, a browser must trust %s/ca.crt%s;\n"
		   "  see \"Certificates for the browser\" in access/web.md\n",
		   cluster.admin,
		   cluster.web_needs_certificate ?
			   ", and must also present a client certificate" :
			   "");
}

/* A removed member's client certificate outlives its membership. */
static void
print_revocation(const char *name)
{
	const char *path =
		ctl_text("%s/%s/tls/" CTL_BACKUP_USER ".crt", cluster.dir, name);

	if (ctl_exists(path))
		printf(
			"the host of %s can download snapshots until you revoke %s (access/credentials.md)\n",
			name, path);
}

/* With the endpoints of the first members; the caller ends the line. */
static void
print_etcdctl(int nmembers)
{
	printf("  etcdctl --endpoints=");
	for (int i = 0; i < nmembers; i++)
		printf("%shttps://%s:%d", i > 0 ? "," : "",
			   cluster.members.all[i].url_host,
			   cluster.members.all[i].client_port);
	printf(" --cacert=%s/ca.crt --cert=%s/root.crt --key=%s/root.key",
		   cluster.admin, cluster.admin, cluster.admin);
}

static void
print_start(const CtlMember *member)
{
	const char *dir = path_of(cluster.dir, member->name);

	if (cluster.is_for_systemd)
		printf("  on %s: see \"3. Start the members\" in production.md\n",
			   member->host);
	else
		printf("  clav_ctl start -%c %s -l %s.log\n",
			   has_config_dir(member) ? 'C' : 'D', dir, dir);
}

/* ---- certificates ---- */

static void
certify_root(void)
{
	CertRequest request = root_request;

	request.alternative_names = ctl_client_names(cluster.admin);
	certify(path_of(cluster.admin, "root"), &request, &cluster.ca);
}

/*
 * Issue the member's certificates.  The additional names are shared by all
 * members, so the peer certificate does not get them.
 */
static void
certify_member(const CtlMember *member)
{
	const char *dir = path_of(path_of(cluster.dir, member->name), "tls");
	const CertRequest server = server_request(member);
	const char *names = names_of(member, "");

	ctl_make_dir(dir);
	certify(path_of(dir, "server"), &server, &cluster.ca);
	if (cluster.is_for_systemd)
		certify(path_of(dir, CTL_BACKUP_USER),
				&(CertRequest) {CTL_BACKUP_USER,
								ctl_client_names(cluster.admin), "clientAuth",
								CTL_LEAF_DAYS},
				&cluster.ca);
	if (!is_certified(member))
		record_peer_uri(member);
	certify(path_of(dir, "peer"),
			&(CertRequest) {
				member->name,
				mcx_printf(cluster.mcx, "%s,URI:%s", names, peer_uri(member)),
				"serverAuth,clientAuth", CTL_LEAF_DAYS},
			&cluster.peer_ca);
}

/* Issue a certificate, or tell the operator to obtain it. */
static void
certify(const char *stem, const CertRequest *request, const Pair *ca)
{
	if (ca->key != NULL)
		pem_issue(stem, request, ca);
	else
		printf("not issued: %s.crt; " PEM_EXTERNAL_HINT "\n", stem);
}

/* The certificate of the member's client port. */
static CertRequest
server_request(const CtlMember *member)
{
	return (CertRequest) {member->name, names_of(member, cluster.hosts),
						  "serverAuth", CTL_LEAF_DAYS};
}

/*
 * The alternative names of the member, and those in `more`.  A connection
 * within one host may come from 127.0.0.1, whatever it has dialled.
 */
static const char *
names_of(const CtlMember *member, const char *more)
{
	char names[4096];

	if (!certmake_alternative_names(
			ctl_text("%s,localhost,127.0.0.1%s", member->host, more), names,
			sizeof(names)))
		ctl_fail("the list of hosts is too long");
	return ctl_text("%s", names);
}

/* The alternative name that binds a peer certificate to this member. */
static const char *
peer_uri(const CtlMember *member)
{
	return mcx_printf(cluster.mcx, PEER_URI_SCHEME "://%s:%d", member->url_host,
					  member->peer_port);
}

/* The record must be durable before the certificate exists. */
static void
record_peer_uri(const CtlMember *member)
{
	const char *path = path_of(cluster.admin, "peer-uris");
	Buf text = {.mcx = cluster.mcx};

	errno = file_read(path, FILE_NO_LIMIT, &text);
	must(errno == 0 || errno == ENOENT, "read", path);
	buf_printf(&text, "%s\n", peer_uri(member));
	ctl_replace_file(cluster.admin, "peer-uris", buf_bytes(&text));
}

/* Has a certificate been made for this member's peer URL? */
static bool
is_certified(const CtlMember *member)
{
	const char *path = path_of(cluster.admin, "peer-uris");
	FILE *file = fopen(path, "re");
	char uri[512];
	bool is_found = false;

	must(file != NULL || errno == ENOENT, "read", path);
	if (file == NULL)
		return false;
	while (!is_found && fscanf(file, "%511s", uri) == 1)
		is_found = strcasecmp(uri, peer_uri(member)) == 0;
	fclose(file);
	return is_found;
}

static const char *
path_of(const char *dir, const char *name)
{
	return mcx_printf(cluster.mcx, "%s/%s", dir, name);
}
