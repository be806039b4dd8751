/*
 * ctl_cluster.c
 *    Prepares the data directories of a cluster, and renews their certificates.
 *
 *  DIR/admin/members           the members, one on each line
 *  DIR/admin/peer-uris         the peer URIs of all certificates so far
 *  DIR/admin/ca.*              the CA of clients and client ports
 *  DIR/admin/peer-ca.*         the CA of members
 *  DIR/admin/root.*            client certificate with CN=root
 *  DIR/NAME/claviger.conf      a member's settings
 *  DIR/NAME/claviger_*.conf    its HBA rules and maps (ctl_policy.c)
 *  DIR/NAME/tls/               its certificates and keys; no key of a CA
 *
 * There are two CAs, so that no client's certificate is good for a member.  The
 * server creates tables and log at its first start, on its own host.
 *
 * While a CA is being changed, its .crt file has two certificates, and its .key
 * file decides which of them signs.  A member's files of trusted CAs are
 * written once, with its directory.  After that, change-ca or the operator
 * changes them.
 */
#include "server.h"

/* system */
#include <ftw.h>
#include <strings.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/guc.h"
#include "utils/mmgr.h"

/* server's */
#include "net/tls/certmake.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/transport/peer.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

/* lives until the program ends */
static struct
{
	MemContext *mcx;
	char dir[PATH_MAX]; /* absolute, for the settings */
	const char *admin;
	CtlMembers members;
	Pair ca;
	Pair peer_ca;
	const char *unfinished; /* a member's directory, removed after an error */
} cluster;

static void find_directory(const CtlOptions *options);
static void open_cluster(const CtlOptions *options);
static void check_trust(const CtlMember *member, const char *name,
						const Pair *ca);
static const char *find_source(int nmembers);
static const char *begin_member(const CtlMember *member);
static void create_policy(const char *dir, uint64_t token, Buf *settings);
static void end_member(const CtlMember *member, const Buf *shared);
static void remove_unfinished(void);
static int remove_entry(const char *path, const struct stat *st, int kind,
						struct FTW *ftw);
static void print_settings(FILE *out, const CtlMember *member);
static void write_members(void);
static void print_etcdctl(int nmembers);
static void print_start(const CtlMember *member);
static void certify_root(void);
static void certify_member(const CtlMember *member);
static const char *peer_uri(const CtlMember *member);
static bool is_certified(const CtlMember *member);
static const char *path_of(const char *dir, const char *name);

int
ctl_cluster_init(const CtlOptions *options)
{
	Buf encryption;
	uint64_t token;

	if (!ctl_members_add(&cluster.members, options->cluster))
		return CTL_USAGE;
	must(mkdir(options->data_dir, 0700) == 0 || errno == EEXIST, "create",
		 options->data_dir);
	find_directory(options);
	buf_init(&encryption, cluster.mcx);
	ctl_encrypt_init(options, &encryption);
	must(mkdir(cluster.admin, 0700) == 0, "create", cluster.admin);
	must(getrandom(&token, sizeof(token), 0) == (ssize_t) sizeof(token), "make",
		 "a token");
	pem_issue(path_of(cluster.admin, "ca"),
			  &(CertRequest) {"Claviger CA", NULL, NULL, CTL_CA_DAYS},
			  &(Pair) {0});
	pem_issue(path_of(cluster.admin, "peer-ca"),
			  &(CertRequest) {"Claviger peer CA", NULL, NULL, CTL_CA_DAYS},
			  &(Pair) {0});
	cluster.ca = pem_read_pair(path_of(cluster.admin, "ca"));
	cluster.peer_ca = pem_read_pair(path_of(cluster.admin, "peer-ca"));
	certify_root();
	for (int i = 0; i < cluster.members.n; i++)
	{
		const char *dir = begin_member(&cluster.members.all[i]);
		Buf shared = {.mcx = cluster.mcx};

		create_policy(dir, token, &shared);
		if (options->with_auth)
			ctl_policy_create(dir, &shared);
		buf_append(&shared, encryption.data, encryption.len);
		end_member(&cluster.members.all[i], &shared);
	}
	write_members();

	printf("start the members; they serve as soon as most of them run:\n");
	for (int i = 0; i < cluster.members.n; i++)
		print_start(&cluster.members.all[i]);
	printf(
		"when they run, set initial_cluster_state = \"existing\" in each " SETTINGS_FILE
		"\n");
	printf("connect as the user root:\n");
	print_etcdctl(cluster.members.n);
	printf(" endpoint health\n");
	if (options->with_auth)
		printf(
			"open the console on a member's host, as this user or as the system's root:\n"
			"  clavsql -D %s/%s -U root -c 'SELECT name, is_leader FROM members'\n"
			"authentication is on; root has no password, and other users need a certificate (claviger_hba.conf)\n",
			cluster.dir, cluster.members.all[0].name);
	else
		printf(
			"authentication is off: each certificate of the CA may do everything (see --auth)\n");
	printf(
		"keep %s secret: its keys can make certificates for every user and member\n"
		"the certificates last %d days; \"clav_ctl renew -D %s\" makes new ones\n",
		cluster.admin, CTL_LEAF_DAYS, cluster.dir);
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
	buf_printf(&shared, "initial_cluster_state = \"existing\";\n");
	ctl_policy_copy(source_dir, begin_member(member), &cluster.members,
					&shared);
	check_trust(member, "ca.crt", &cluster.ca);
	check_trust(member, "peer-ca.crt", &cluster.peer_ca);
	end_member(member, &shared);
	write_members();

	printf("announce the member, then start it:\n");
	print_etcdctl(nold);
	printf(" member add %s --peer-urls=https://%s:%d\n", member->name,
		   member->url_host, member->peer_port);
	print_start(member);
	printf("when you remove a member, delete its line from %s/members\n",
		   cluster.admin);
	return CTL_OK;
}

int
ctl_cluster_renew(const CtlOptions *options)
{
	open_cluster(options);
	certify_root();
	for (int i = 0; i < cluster.members.n; i++)
	{
		const CtlMember *member = &cluster.members.all[i];
		const char *dir = path_of(cluster.dir, member->name);

		must(mkdir(dir, 0700) == 0 || errno == EEXIST, "create", dir);
		certify_member(member);
		if (!member->is_loopback)
			printf("copy server.* and peer.* from %s/tls to %s\n", dir,
				   member->host);
	}
	printf(
		"the new certificates last %d days; running members take them by themselves\n",
		CTL_LEAF_DAYS);
	return CTL_OK;
}

static void
find_directory(const CtlOptions *options)
{
	struct stat st;

	umask(077);
	must(realpath(options->data_dir, cluster.dir) != NULL &&
			 stat(cluster.dir, &st) == 0,
		 "find", options->data_dir);
	/* a member could not read keys that another user has written */
	if (st.st_uid != geteuid() || strpbrk(cluster.dir, "\"\\") != NULL)
	{
		fprintf(stderr, "clav_ctl: %s %s\n", cluster.dir,
				st.st_uid != geteuid() ?
					"belongs to another user" :
					"has a quote or a backslash in its name");
		exit(CTL_FAILED);
	}
	cluster.mcx = mcx_create(NULL, "cluster");
	cluster.admin = path_of(cluster.dir, CTL_ADMIN_DIR);
	atexit(remove_unfinished);
}

static void
open_cluster(const CtlOptions *options)
{
	find_directory(options);
	if (!ctl_members_read(&cluster.members, path_of(cluster.admin, "members")))
		exit(CTL_FAILED);
	cluster.ca = pem_read_pair(path_of(cluster.admin, "ca"));
	cluster.peer_ca = pem_read_pair(path_of(cluster.admin, "peer-ca"));
	for (int i = 0; i < cluster.members.n; i++)
	{
		check_trust(&cluster.members.all[i], "ca.crt", &cluster.ca);
		check_trust(&cluster.members.all[i], "peer-ca.crt", &cluster.peer_ca);
	}
}

/*
 * End the program if the admin directory has a CA that this member does not
 * trust.  The member's directory may have been moved to its host.
 */
static void
check_trust(const CtlMember *member, const char *name, const Pair *ca)
{
	const char *path = mcx_printf(cluster.mcx, "%s/%s/tls/%s", cluster.dir,
								  member->name, name);
	STACK_OF(X509) *trusted;
	int nfound = 0;

	if (access(path, F_OK) != 0 && errno == ENOENT)
		return;
	trusted = pem_read_certificates(path);
	for (int i = 0; i < sk_X509_num(ca->trusted); i++)
		nfound += pem_find(trusted, sk_X509_value(ca->trusted, i)) >= 0;
	sk_X509_pop_free(trusted, X509_free);
	if (nfound == sk_X509_num(ca->trusted))
		return;
	fprintf(
		stderr,
		"clav_ctl: %s/%s has a CA that %s lacks; if that CA is the new one, copy "
		"the file to each member; if it is retired, put the new certificate and its key into %s\n",
		cluster.admin, name, path, cluster.admin);
	exit(CTL_FAILED);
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
		if (access(path_of(dir, MARKER_FILE), F_OK) != 0)
			printf(
				"%s has not run here: if its settings or rules were changed on %s, "
				"fetch its directory, and name that with --from\n",
				member->name, member->host);
		return dir;
	}
	fprintf(
		stderr,
		"clav_ctl: %s has no directory of a member, whose settings and rules the new one "
		"needs; fetch one, and name it with --from\n",
		cluster.dir);
	exit(CTL_FAILED);
}

/* Create a member's directory, which must be new, and return its path. */
static const char *
begin_member(const CtlMember *member)
{
	const char *dir = path_of(cluster.dir, member->name);

	must(mkdir(dir, 0700) == 0, "create", dir);
	cluster.unfinished = dir;
	must(mkdir(path_of(dir, "tls"), 0700) == 0, "fill", dir);
	return dir;
}

/* The files and settings that the members of a new cluster have in common. */
static void
create_policy(const char *dir, uint64_t token, Buf *settings)
{
	pem_write_certificates(path_of(dir, "tls/ca.crt"), cluster.ca.trusted);
	pem_write_certificates(path_of(dir, "tls/peer-ca.crt"),
						   cluster.peer_ca.trusted);
	buf_printf(settings, "initial_cluster_token = \"%016" PRIx64 "\";\n",
			   token);
	buf_printf(settings, "trusted_ca_file = \"%s/tls/ca.crt\";\n", dir);
	buf_printf(settings, "peer_trusted_ca_file = \"%s/tls/peer-ca.crt\";\n",
			   dir);
	buf_printf(settings,
			   "client_cert_auth = true;\npeer_client_cert_auth = true;\n");
}

/*
 * Write the member's certificates and settings.  The settings come last and at
 * once, so that a member never has its address without its rules.
 */
static void
end_member(const CtlMember *member, const Buf *shared)
{
	const char *dir = path_of(cluster.dir, member->name);
	const char *temporary = path_of(dir, SETTINGS_FILE ".new");
	FILE *file;

	certify_member(member);
	file = fopen(temporary, "wxe");
	must(file != NULL, "create", temporary);
	guc_init_defaults();
	guc_print_sample(file);
	print_settings(file, member);
	buf_write(shared, file);
	must(fflush(file) == 0 && !ferror(file) && fsync(fileno(file)) == 0 &&
			 fclose(file) == 0 &&
			 rename(temporary, path_of(dir, SETTINGS_FILE)) == 0,
		 "write", temporary);
	cluster.unfinished = NULL;
	if (member->is_loopback)
		printf("data directory %s is ready\n", dir);
	else
		printf("data directory %s is ready; copy it to the same path on %s\n",
			   dir, member->host);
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

/* The member's own settings.  ctl_policy.c does not copy these from another. */
static void
print_settings(FILE *out, const CtlMember *member)
{
	static const char *const files[][2] = {
		{"cert_file", "server.crt"},
		{"key_file", "server.key"},
		{"peer_cert_file", "peer.crt"},
		{"peer_key_file", "peer.key"},
	};
	const char *host = member->url_host;
	const char *listen = member->is_loopback ? host :
						 host[0] == '['		 ? "[::]" :
											   "0.0.0.0";

	fprintf(out, "\n/* added by clav_ctl init */\nname = \"%s\";\n",
			member->name);
	fprintf(out, "listen_client_urls = \"https://%s:%d\";\n", listen,
			member->client_port);
	fprintf(out, "advertise_client_urls = \"https://%s:%d\";\n", host,
			member->client_port);
	fprintf(out, "listen_peer_urls = \"https://%s:%d\";\n", listen,
			member->peer_port);
	fprintf(out, "initial_advertise_peer_urls = \"https://%s:%d\";\n", host,
			member->peer_port);
	fprintf(out, "initial_cluster = \"");
	for (int i = 0; i < cluster.members.n; i++)
	{
		const CtlMember *m = &cluster.members.all[i];

		fprintf(out, "%s%s=https://%s:%d", i > 0 ? "," : "", m->name,
				m->url_host, m->peer_port);
	}
	fprintf(out, "\";\n");
	for (size_t i = 0; i < lengthof(files); i++)
		fprintf(out, "%s = \"%s/%s/tls/%s\";\n", files[i][0], cluster.dir,
				member->name, files[i][1]);
}

static void
write_members(void)
{
	const char *path = path_of(cluster.admin, "members");
	const char *temporary = path_of(cluster.admin, "members.new");
	FILE *file = fopen(temporary, "we");

	must(file != NULL, "create", temporary);
	ctl_members_print(&cluster.members, file);
	must(fclose(file) == 0 && rename(temporary, path) == 0, "write", path);
}

/* ---- commands, to be copied from the terminal ---- */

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

	printf("  clav_ctl start -D %s -l %s.log\n", dir, dir);
}

/* ---- certificates ---- */

static void
certify_root(void)
{
	pem_issue(path_of(cluster.admin, "root"),
			  &(CertRequest) {"root", NULL, "clientAuth", CTL_LEAF_DAYS},
			  &cluster.ca);
}

/*
 * A connection within one host may come from 127.0.0.1, whatever it has
 * dialled.
 */
static void
certify_member(const CtlMember *member)
{
	const char *dir = path_of(path_of(cluster.dir, member->name), "tls");
	const char *hosts =
		mcx_printf(cluster.mcx, "%s,localhost,127.0.0.1", member->host);
	char names[512];

	must(certmake_alternative_names(hosts, names, sizeof(names)), "certify",
		 hosts);
	must(mkdir(dir, 0700) == 0 || errno == EEXIST, "create", dir);
	pem_issue(path_of(dir, "server"),
			  &(CertRequest) {member->name, names, "serverAuth", CTL_LEAF_DAYS},
			  &cluster.ca);
	if (!is_certified(member))
	{
		const char *path = path_of(cluster.admin, "peer-uris");
		FILE *file = fopen(path, "ae");

		must(file != NULL && fprintf(file, "%s\n", peer_uri(member)) > 0 &&
				 fclose(file) == 0,
			 "write", path);
	}
	pem_issue(path_of(dir, "peer"),
			  &(CertRequest) {
				  member->name,
				  mcx_printf(cluster.mcx, "%s,URI:%s", names, peer_uri(member)),
				  "serverAuth,clientAuth", CTL_LEAF_DAYS},
			  &cluster.peer_ca);
}

/* The alternative name that binds a peer certificate to this member. */
static const char *
peer_uri(const CtlMember *member)
{
	return mcx_printf(cluster.mcx, PEER_URI_SCHEME "://%s:%d", member->url_host,
					  member->peer_port);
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
