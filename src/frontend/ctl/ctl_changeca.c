/*
 * ctl_changeca.c
 *    clav_ctl change-ca: replaces the CA of clients or of members in three steps.
 *
 * The files in the directory of the CA are the whole state; those for the
 * members' CA begin with "peer-".
 *
 *  after     ca.crt      ca.key   also there
 *  trust     old, new    old      ca-old.crt, ca-new.crt, ca-new.key
 *  reissue   old, new    new      ca-old.crt, ca-new.crt, ca-old.key
 *  drop      new         new
 *
 * A change is under way while ca-new.crt exists.  Each step can be repeated.
 *
 * The operator copies files to the hosts, and may forget one.  So reissue and
 * drop first ask each member.  A TLS handshake needs no credentials for that:
 * the member presents its certificate, and names the CAs that it trusts.
 */
#include "server.h"

/* system */
#include <netdb.h>
#include <signal.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

/* libraries */
#include <openssl/err.h>
#include <openssl/ssl.h>

/* this layer and below */
#include "net/tls/certinfo.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

#define CONNECT_TIMEOUT_S 5
/* a member reads changed files for its peer port within a second */
#define PEER_TRIES 3

/* what a step needs of each member */
typedef enum Need
{
	NEEDS_TRUST,	  /* it trusts the new CA */
	NEEDS_CERTIFICATE /* it has a certificate of the new CA */
} Need;

/* lives until the program ends */
static struct
{
	const CtlOptions *options;
	const char *dir;  /* of the CA */
	const char *name; /* "ca" or "peer-ca" */
	const char *stem; /* dir/name */
	/* a single server is one member without a name and an address */
	CtlMembers members;
	X509 *old;
	X509 *new; /* NULL: no change is under way */
} change;

static void trust(void);
static void reissue(void);
static void drop(void);
static void make_new_ca(void);
static bool read_change(void);
static void update_members(X509 *unwanted);
static void update_trust(const char *path, X509 *unwanted);
static bool signs_with_new(void);
static bool trusts_new(const char *path);
static bool has_new_issuer(const char *path);
static int count_unready_members(Need need);
static const char *ask_member(const CtlMember *member, Need need);
static int connect_to(const CtlMember *member);
static int count_old_clients(void);
static void refuse_if_any(int nproblems);
static const char *command(const char *step);
static const char *file(const char *suffix);
static const char *member_file(const CtlMember *member, const char *name);

/*
 * clav_ctl change-ca: run one step with the CA's directory locked.  Returns the
 * exit status, or exits if the step fails.
 */
int
ctl_change_ca(const CtlOptions *options)
{
	const char *name = options->operands[0];
	void (*step)(void) = strcmp(name, "trust") == 0	  ? trust :
						 strcmp(name, "reissue") == 0 ? reissue :
						 strcmp(name, "drop") == 0	  ? drop :
														NULL;

	if (step == NULL)
	{
		fprintf(
			stderr,
			"clav_ctl: the steps are trust, reissue and drop, in this order\n");
		return CTL_USAGE;
	}
	signal(SIGPIPE, SIG_IGN);
	change.options = options;
	change.dir = ctl_lock_ca_dir(options);
	change.name = options->is_for_peers ? "peer-ca" : "ca";
	change.stem = ctl_text("%s/%s", change.dir, change.name);
	pem_refuse_external(change.stem);
	if (!ctl_is_cluster(options))
		change.members.n = 1;
	else if (!ctl_members_read(&change.members,
							   ctl_text("%s/members", change.dir)))
		return CTL_FAILED;
	step();
	return CTL_OK;
}

/* ---- the steps ---- */

/*
 * Step 1: create the new CA, and add it to all files of trusted CAs.  The CA's
 * own file comes last, because renew refuses to run while a member lacks one of
 * the CAs in it.
 */
static void
trust(void)
{
	if (!read_change())
		make_new_ca();
	update_members(NULL);
	update_trust(file(".crt"), NULL);
	printf("both CAs are in %s\n", file(".crt"));
	if (!change.options->is_for_peers)
	{
		CertSummary summary;

		certinfo_summarize(change.new, &summary);
		printf(
			"if an HBA rule names the old CA, add a copy below it with issuer=\"%s\" and reload\n",
			summary.subject);
		printf(
			"distribute that file to every client and restart the clients, because most read their CAs only once\n"
			"a client without the new CA will be unable to connect after the next step\n");
	}
	printf("next: %s\n", command("reissue"));
}

/*
 * Step 2: once all members trust the new CA, sign with its key and renew their
 * certificates.
 */
static void
reissue(void)
{
	int nunready;

	if (!read_change() || !trusts_new(file(".crt")))
		ctl_fail("first run: %s", command("trust"));
	/* --force overrides both checks, so run both before advising it */
	nunready = count_unready_members(NEEDS_TRUST);
	if (ctl_is_cluster(change.options))
		ctl_cluster_check_renewal(change.options);
	refuse_if_any(nunready);
	if (ctl_exists(file("-new.key")))
	{
		/* the old key can still sign a revocation list */
		(void) unlink(file("-old.key"));
		must(link(file(".key"), file("-old.key")) == 0, "write",
			 file("-old.key"));
		pem_rename(file("-new.key"), file(".key"));
	}
	if (ctl_renew_locked(change.options, change.dir) != CTL_OK)
		exit(CTL_FAILED);
	if (!change.options->is_for_peers)
		printf(
			"issue a new certificate to every client (\"clav_ctl issue --force\") and have it reconnect;\n"
			"the next step closes connections that use old certificates; to list them in the console:\n"
			"  SELECT certificate_issuer, username, count(*) FROM sessions GROUP BY 1, 2\n");
	printf("next: %s\n", command("drop"));
}

/* Step 3: once no member or known client depends on the old CA, remove it. */
static void
drop(void)
{
	if (!read_change())
	{
		printf("no change of this CA is in progress\n");
		return;
	}
	if (!signs_with_new())
		ctl_fail("first run: %s", command("reissue"));
	refuse_if_any(count_unready_members(NEEDS_CERTIFICATE) +
				  count_old_clients());
	update_trust(file(".crt"), change.old);
	update_members(change.old);
	must(unlink(file("-old.key")) == 0 || errno == ENOENT, "remove",
		 file("-old.key"));
	(void) unlink(file(PEM_CHAIN_SUFFIX));
	must(unlink(file("-new.crt")) == 0, "remove", file("-new.crt"));
	(void) unlink(file("-old.crt"));
	printf("only the new CA is in %s\n", file(".crt"));
	if (!change.options->is_for_peers)
		printf("distribute that file to every client\n");
	printf("this was the last step\n");
}

/* ---- files ---- */

/*
 * Save the current CA's certificate and create a new CA.  Its name is unique,
 * because a handshake reveals only the names of the CAs that a member trusts.
 */
static void
make_new_ca(void)
{
	Pair current = pem_read_pair(change.stem);
	STACK_OF(X509) *old = sk_X509_new_null();
	uint32_t number;

	must(getrandom(&number, sizeof(number), 0) == (ssize_t) sizeof(number) &&
			 sk_X509_push(old, current.cert) > 0,
		 "make", "a CA");
	pem_write_certificates(file("-old.crt"), old);
	pem_issue(file("-new"),
			  &(CertRequest) {
				  ctl_text("Claviger %sCA %08" PRIx32,
						   change.options->is_for_peers ? "peer " : "", number),
				  NULL, NULL, CTL_CA_DAYS},
			  &(Pair) {0});
	sk_X509_free(old);
	pem_free_pair(&current);
	(void) read_change();
}

/* Read the old and the new CA.  False if no change is under way. */
static bool
read_change(void)
{
	if (!ctl_exists(file("-new.crt")))
		return false;
	change.old = pem_read_certificate(file("-old.crt"));
	change.new = pem_read_certificate(file("-new.crt"));
	return true;
}

/*
 * Run update_trust() for each member.  A member's directory is created again if
 * it has been moved to its host.
 */
static void
update_members(X509 *unwanted)
{
	for (int i = 0; i < change.members.n; i++)
	{
		const CtlMember *member = &change.members.all[i];
		const char *path = member_file(member, change.name);

		ctl_make_dir(
			ctl_text("%s/%s", change.options->config_dir, member->name));
		ctl_make_dir(
			ctl_text("%s/%s/tls", change.options->config_dir, member->name));
		update_trust(path, unwanted);
		if (member->host[0] != '\0' && !member->is_loopback)
			printf("copy %s to %s\n", path, member->host);
	}
}

/*
 * Add the new CA to a file of trusted CAs, and remove `unwanted` unless it is
 * NULL.  Other CAs are kept.  A missing file starts as a copy of the CA's own
 * file.
 */
static void
update_trust(const char *path, X509 *unwanted)
{
	STACK_OF(X509) *certs =
		pem_read_certificates(ctl_exists(path) ? path : file(".crt"));
	int at;

	Assert(change.new != NULL);
	if (pem_find(certs, change.new) < 0)
		must(X509_add_cert(certs, change.new, X509_ADD_FLAG_UP_REF) == 1,
			 "write", path);
	while (unwanted != NULL && (at = pem_find(certs, unwanted)) >= 0)
		X509_free(sk_X509_delete(certs, at));
	pem_write_certificates(path, certs);
	sk_X509_pop_free(certs, X509_free);
}

/* Has the new CA's key become the signing key? */
static bool
signs_with_new(void)
{
	Pair current = pem_read_pair(change.stem);
	bool is_new = X509_cmp(current.cert, change.new) == 0;

	pem_free_pair(&current);
	return is_new;
}

static bool
trusts_new(const char *path)
{
	STACK_OF(X509) *certs = pem_read_certificates(path);
	bool is_there = pem_find(certs, change.new) >= 0;

	sk_X509_pop_free(certs, X509_free);
	return is_there;
}

static bool
has_new_issuer(const char *path)
{
	X509 *cert = pem_read_certificate(path);
	bool is_new = pem_is_issuer(change.new, cert);

	X509_free(cert);
	return is_new;
}

/* ---- checks; each prints the problems that it counts ---- */

/*
 * Check each member's local files, and then the running member.  A single
 * server is not contacted, because it reads its files before each connection.
 */
static int
count_unready_members(Need need)
{
	const char *own = change.options->is_for_peers ? "peer" : "server";
	int n = 0;

	for (int i = 0; i < change.members.n; i++)
	{
		const CtlMember *member = &change.members.all[i];
		const char *path =
			member_file(member, need == NEEDS_TRUST ? change.name : own);
		const char *problem = NULL;

		if (ctl_exists(path) &&
			!(need == NEEDS_TRUST ? trusts_new(path) : has_new_issuer(path)))
			problem = ctl_text(
				"%s is still based on the old CA; repeat the previous step",
				path);
		else if (member->host[0] != '\0')
		{
			int tries = change.options->is_for_peers ? PEER_TRIES : 1;

			while ((problem = ask_member(member, need)) != NULL && --tries > 0)
				sleep(1);
		}
		if (problem != NULL)
		{
			fprintf(stderr, "clav_ctl: %s\n", problem);
			n++;
		}
	}
	return n;
}

/*
 * Probe a member with a TLS handshake.  Returns NULL if it is ready for the
 * step, and otherwise the problem.
 */
static const char *
ask_member(const CtlMember *member, Need need)
{
	int fd = connect_to(member);
	SSL_CTX *ctx;
	SSL *ssl;
	const STACK_OF(X509_NAME) *names;
	X509 *cert;
	bool is_trusted = false;
	const char *problem = NULL;

	/* a stopped member of this machine will start with the files here */
	if (fd < 0 && errno == ECONNREFUSED && member->is_loopback)
		return NULL;
	if (fd < 0)
		return ctl_text("could not contact member %s at %s: %s", member->name,
						member->host, strerror(errno));
	ctx = SSL_CTX_new(TLS_client_method());
	ssl = ctx == NULL ? NULL : SSL_new(ctx);
	must(ssl != NULL && SSL_set_fd(ssl, fd) == 1, "connect to", member->host);
	/* the member may end the handshake, but has answered before that */
	(void) SSL_connect(ssl);
	cert = SSL_get0_peer_certificate(ssl);
	names = SSL_get0_peer_CA_list(ssl);
	for (int i = 0; i < sk_X509_NAME_num(names); i++)
		is_trusted |= X509_NAME_cmp(sk_X509_NAME_value(names, i),
									X509_get_subject_name(change.new)) == 0;
	if (cert == NULL)
		problem = "does not respond with TLS";
	/* a member that names no CA checks no certificates */
	else if (!is_trusted && sk_X509_NAME_num(names) > 0)
		problem = "does not trust the new CA yet; copy the files to its host";
	else if (need == NEEDS_CERTIFICATE && !pem_is_issuer(change.new, cert))
		problem =
			"does not have a certificate from the new CA yet; copy the files to its host";
	SSL_free(ssl);
	SSL_CTX_free(ctx);
	close(fd);
	ERR_clear_error();
	return problem == NULL ? NULL :
							 ctl_text("member %s %s", member->name, problem);
}

/*
 * Connect to the member's peer or client port, whichever this CA is for.
 * Returns the socket, or -1 with errno set.
 */
static int
connect_to(const CtlMember *member)
{
	const struct timeval timeout = {.tv_sec = CONNECT_TIMEOUT_S};
	int port =
		change.options->is_for_peers ? member->peer_port : member->client_port;
	struct addrinfo *all;
	int error = EHOSTUNREACH;
	int fd = -1;

	if (getaddrinfo(member->host, ctl_text("%d", port),
					&(struct addrinfo) {.ai_socktype = SOCK_STREAM}, &all) != 0)
		all = NULL;
	for (const struct addrinfo *a = all; a != NULL && fd < 0; a = a->ai_next)
	{
		fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
		if (fd < 0 || (setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout,
								  sizeof(timeout)) == 0 &&
					   setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout,
								  sizeof(timeout)) == 0 &&
					   connect(fd, a->ai_addr, a->ai_addrlen) == 0))
			continue;
		/* "localhost" may also be an address that this machine lacks */
		if (error != ECONNREFUSED)
			error = errno == EINPROGRESS ? ETIMEDOUT : errno;
		close(fd);
		fd = -1;
	}
	if (all != NULL)
		freeaddrinfo(all);
	errno = error;
	return fd;
}

/*
 * Count the unexpired certificates from "clav_ctl issue" that would stop
 * working.
 */
static int
count_old_clients(void)
{
	int n = 0;

	if (change.options->is_for_peers)
		return 0;
	for (const char *const *path =
			 ctl_glob(change.dir, CTL_CLIENTS_DIR "/*.crt");
		 *path != NULL; path++)
	{
		X509 *cert = pem_read_certificate(*path);

		if (pem_is_issuer(change.old, cert) &&
			ASN1_TIME_cmp_time_t(X509_get0_notAfter(cert), time(NULL)) > 0)
		{
			fprintf(
				stderr,
				"clav_ctl: %s was issued by the old CA; reissue it, or delete it if no client needs it\n",
				*path);
			n++;
		}
		X509_free(cert);
	}
	return n;
}

/* Exit if the checks have found problems, unless --force was given. */
static void
refuse_if_any(int nproblems)
{
	if (nproblems > 0 && !change.options->is_forced)
		ctl_fail(
			"nothing was changed, because this step could cut off members or clients; use --force to run it anyway");
}

/* ---- names ---- */

/* The command line of a step. */
static const char *
command(const char *step)
{
	const CtlOptions *options = change.options;

	return ctl_text("clav_ctl change-ca -%c %s%s%s%s %s",
					options->has_config_dir ? 'C' : 'D', options->config_dir,
					options->ca_dir != NULL ? " --ca-dir " : "",
					options->ca_dir != NULL ? options->ca_dir : "",
					options->is_for_peers ? " --peer" : "", step);
}

/* A file of this CA: file("-old.crt"). */
static const char *
file(const char *suffix)
{
	return ctl_text("%s%s", change.stem, suffix);
}

/* NAME.crt in the member's directory. */
static const char *
member_file(const CtlMember *member, const char *name)
{
	return ctl_text("%s/%s%stls/%s.crt", change.options->config_dir,
					member->name, member->name[0] != '\0' ? "/" : "", name);
}
