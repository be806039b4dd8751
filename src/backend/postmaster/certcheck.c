/*
 * certcheck.c
 *    claviger --check: would the other side accept this server's certificates?
 *
 * Settings with which the server works must pass.  So a finding is an error
 * only if this member needs other members, and none of them can accept the
 * certificate, whatever its settings are.  The rest are warnings: the other
 * side may have other CAs, revocation lists and allowed names than this server,
 * and a client may not verify at all.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "certcheck.h"
#include "net/listen.h"
#include "raftworker/transport/peer.h"
#include "state/membership/urls.h"

typedef struct OwnCertificate
{
	const TlsContext *tls;
	const char *setting;
	const char *path;
	const char *other_side;
} OwnCertificate;

static bool check_alone(const OwnCertificate *own, bool is_needed);
static void check_trust(const OwnCertificate *own, const TlsContext *verifier,
						const char *ca_setting);
static bool check_urls(const OwnCertificate *own, const char *urls,
					   bool is_needed);
static bool verifies_host(Bytes text, ListenUrl *url);
static void report(const OwnCertificate *own, LogLevel level, const char *cause,
				   const char *detail);

/*
 * Warn if clients would probably reject the certificate in tls, the context of
 * the client port.
 */
void
certcheck_client_port(const TlsContext *tls)
{
	OwnCertificate own = {tls, "cert_file", guc_cert_file, "clients"};
	TlsOptions of_client = {
		.role = TLS_DIALS_PEERS,
		.trusted_ca_file = guc_trusted_ca_file,
		.crl_file = guc_client_crl_file,
	};
	char error[1024];
	TlsContext *client = tls_context_create(&of_client, error, sizeof(error));

	if (check_alone(&own, false) && client != NULL &&
		guc_trusted_ca_file[0] != '\0')
		check_trust(&own, client, "trusted_ca_file");
	(void) check_urls(&own, guc_advertise_client_urls, false);
	tls_context_destroy(client);
}

/*
 * Check this member's peer certificates in both directions.  Call this after a
 * successful peer_check().  listed_urls: this member's URLs in the list of a
 * new cluster, or NULL if the data directory has them.  False if an error was
 * logged.
 */
bool
certcheck_peers(bool has_peers, const char *listed_urls)
{
	const char *urls =
		listed_urls != NULL ? listed_urls : guc_initial_advertise_peer_urls;
	OwnCertificate accepting = {peer_verifying_context(TLS_ACCEPTS_PEERS),
								"peer_cert_file", guc_peer_cert_file,
								"members that connect to this one"};
	OwnCertificate dialling = {peer_verifying_context(TLS_DIALS_PEERS),
							   "peer_cert_file", guc_peer_cert_file,
							   "members that this one connects to"};
	bool is_needed = has_peers && strstr(urls, "http://") == NULL &&
					 strstr(urls, "unix://") == NULL;
	bool is_good = true;

	if (accepting.tls == NULL)
		return true;
	if (guc_peer_client_cert_file[0] != '\0')
	{
		dialling.setting = "peer_client_cert_file";
		dialling.path = guc_peer_client_cert_file;
	}
	for (int i = 0; i < 2; i++)
	{
		const OwnCertificate *own = i == 0 ? &accepting : &dialling;

		if (check_alone(own, is_needed))
			check_trust(own, i == 0 ? dialling.tls : accepting.tls,
						"peer_trusted_ca_file");
		else
			is_good &= !is_needed;
	}
	/* MemberUpdate may have replaced the URLs that the settings have */
	return check_urls(&accepting, urls, is_needed && listed_urls != NULL) &&
		   is_good;
}

/*
 * Check for defects that make every verifier reject the certificate.  Returns
 * false if there is one, which is logged as an error if is_needed, and
 * otherwise as a warning.
 */
static bool
check_alone(const OwnCertificate *own, bool is_needed)
{
	const char *cause = tls_own_fault(own->tls);

	if (cause != NULL)
		report(own, is_needed ? LOG_LEVEL_ERROR : LOG_LEVEL_WARNING, cause,
			   NULL);
	return cause == NULL;
}

/*
 * Warn if a verifier with this server's own settings would reject the
 * certificate.
 */
static void
check_trust(const OwnCertificate *own, const TlsContext *verifier,
			const char *ca_setting)
{
	const char *cause = tls_own_refusal(own->tls, verifier);
	char detail[256];

	snprintf(
		detail, sizeof(detail),
		"This assumes that they verify certificates with this server's %s and related settings.",
		ca_setting);
	if (cause != NULL)
		report(own, LOG_LEVEL_WARNING, cause, detail);
}

/*
 * Log each URL whose host the certificate does not name.  That is an error only
 * if is_needed and no URL is usable.  Returns false if an error was logged.
 */
static bool
check_urls(const OwnCertificate *own, const char *urls, bool is_needed)
{
	Bytes item;
	ListenUrl url;

	for (Bytes list = bytes_from_cstr(urls); urls_next(&list, &item);)
	{
		if (!verifies_host(item, &url) || tls_own_has_host(own->tls, url.host))
			is_needed = false;
	}
	for (Bytes list = bytes_from_cstr(urls); urls_next(&list, &item);)
	{
		char cause[512];

		if (!verifies_host(item, &url) || tls_own_has_host(own->tls, url.host))
			continue;
		snprintf(cause, sizeof(cause),
				 "no subject alternative name for the advertised URL %s",
				 url.text);
		report(own, is_needed ? LOG_LEVEL_ERROR : LOG_LEVEL_WARNING, cause,
			   NULL);
	}
	return !is_needed;
}

/*
 * Parse a URL, and return true if its clients verify the host name, as with
 * https.
 */
static bool
verifies_host(Bytes text, ListenUrl *url)
{
	return listen_parse_url((const char *) text.data, text.len,
							LISTENER_FOR_ALL, url) &&
		   url->is_tls && !url->is_unix;
}

static void
report(const OwnCertificate *own, LogLevel level, const char *cause,
	   const char *detail)
{
	elog_write(level, detail, NULL, "%s \"%s\" would be refused by %s: %s",
			   own->setting, own->path, own->other_side, cause);
}
