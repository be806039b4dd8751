/*
 * claviger/systemca.h
 *    Finds the certificate authorities that the system trusts.
 *
 * TLS libraries know only the location on the distribution that compiled them,
 * and the release tarball takes Debian's libraries to other distributions.
 */
#ifndef CLAVIGER_SYSTEMCA_H
#define CLAVIGER_SYSTEMCA_H

#include <stddef.h>
#include <unistd.h>

/*
 * Returns the path of the system's PEM file of CAs, as a constant string.  If
 * the system has none, the result is Debian's path, so that the caller's error
 * message names a file.  A module can read the file if it has declared a URL.
 */
static inline const char *
system_ca_file(void)
{
	static const char *const paths[] = {
		"/etc/ssl/certs/ca-certificates.crt", /* Debian, Ubuntu, Arch */
		"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* RHEL, Fedora */
		"/etc/pki/tls/certs/ca-bundle.crt", /* their older name */
		"/etc/ssl/ca-bundle.pem",			/* SUSE */
	};

	for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
	{
		if (access(paths[i], F_OK) == 0)
			return paths[i];
	}
	return paths[0];
}

#endif /* CLAVIGER_SYSTEMCA_H */
