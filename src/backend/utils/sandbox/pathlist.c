/*
 * pathlist.c
 *    Lists of paths, and the system's files that libraries read.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/confine.h"
#include "utils/elog.h"

/* Libraries, locales and time zones. */
const char *const pathlist_system[] = {
	"/dev/urandom",
	"/etc/crypto-policies",
	"/etc/gnutls/config",
	"/etc/ld.so.cache",
	"/etc/localtime",
	"/etc/pki/tls/openssl.cnf",
	"/etc/ssl/openssl.cnf",
	"/lib",
	"/lib64",
	"/proc/sys/crypto/fips_enabled",
	"/usr/lib",
	"/usr/lib/ssl/openssl.cnf",
	"/usr/lib64",
	"/usr/local/lib",
	"/usr/share/crypto-policies",
	"/usr/share/zoneinfo",
	NULL,
};

/* For a process with a network: name resolution, and the trusted CAs of
 * claviger/systemca.h with the directories into which their links point. */
const char *const pathlist_network[] = {
	"/etc/ca-certificates",
	"/etc/gai.conf",
	"/etc/host.conf",
	"/etc/hosts",
	"/etc/nsswitch.conf",
	"/etc/pki/ca-trust",
	"/etc/pki/tls/certs",
	"/etc/resolv.conf",
	"/etc/services",
	"/etc/ssl/ca-bundle.pem",
	"/etc/ssl/certs",
	"/etc/ssl/certs/ca-certificates.crt",
	"/proc/sys/net/core/somaxconn",
	"/usr/local/share/ca-certificates",
	"/usr/share/ca-certificates",
	"/var/lib/ca-certificates",
	NULL,
};

/* Lists are never freed: a process builds them once. */
void
pathlist_add(PathList *list, const char *fmt, ...)
{
	va_list args;
	char *path;

	va_start(args, fmt);
	if (vasprintf(&path, fmt, args) < 0)
		elog_fatal_errno(ENOMEM, "out of memory");
	va_end(args);
	array_reserve(NULL, list->paths, list->cap, list->n + 2);
	list->paths[list->n++] = path;
	list->paths[list->n] = NULL;
}

/* Compares the strings, not the files. */
bool
pathlist_contains(const char *const *paths, const char *path)
{
	for (; paths != NULL && *paths != NULL; paths++)
	{
		if (strcmp(*paths, path) == 0)
			return true;
	}
	return false;
}
