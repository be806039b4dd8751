/*
 * peertls.h
 *    The peer settings and their files, as TLS contexts for all threads.
 */
#ifndef RAFTWORKER_TRANSPORT_PEERTLS_H
#define RAFTWORKER_TRANSPORT_PEERTLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "net/tls/tls.h"

/* what follows from the settings and files in force */
typedef struct PeerRules
{
	bool has_tls;		 /* this member has a certificate */
	bool has_ca;		 /* certificates are checked */
	bool admits_clients; /* the clients' CA is trusted, with any name */
	bool trusts_system;	 /* its CAs, because of discovery_srv */
	bool checks_address; /* of a member that dials */
	bool allows_unauthenticated;
	int64_t valid_until_s; /* of all loaded certificates; 0: none */
} PeerRules;

/* Copy the settings for the next load.  Only this function reads them. */
extern void peertls_take_settings(void);
/* Load the files.  False with a line in error; the old contexts then stay. */
extern bool peertls_load(char *error, size_t error_size);
/* Take the settings and load the files, as far as that was never done. */
extern bool peertls_ensure(char *error, size_t error_size);
/* Load again if settings or files have changed; logs the result. */
extern void peertls_refresh(void);
/* Log what is risky about the credentials in force, now and after each load. */
extern void peertls_warn(void);
/* Destroy the contexts. */
extern void peertls_forget(void);

/* May a reload change the rules so?  False with a line in error. */
extern bool peertls_may_follow(PeerRules old, PeerRules new, char *error,
							   size_t error_size);

extern PeerRules peertls_rules(void);
/* Grows with each successful load. */
extern uint64_t peertls_generation(void);
/* A TLS connection that takes over fd; NULL if there is no certificate. */
extern Conn *peertls_connect(int fd, TlsRole role);
/* Would the contexts in force accept the other side's certificate? */
extern bool peertls_accept(const Conn *conn, TlsRole role);

#endif /* RAFTWORKER_TRANSPORT_PEERTLS_H */
