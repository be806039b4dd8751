/*
 * servicelist.h
 *    One entry for each service that a backend can request of another process.
 *
 *  SERVICE(symbol, channel, arguments, permission)
 *
 * channel     the mailbox channel, which determines the serving process
 * arguments   the member of ServiceRequest that holds them (authn/service.h)
 * permission  who may request the service (authn/serviceaccess.c)
 *
 * service_accept() enforces all three columns, so a handler never sees a
 * request that is malformed, meant for another process, or not permitted.
 * regress/t/authz/hostile_services.t fails until it has expectations for a new
 * entry.  Requests never leave the server, so entries may be reordered.
 *
 * No include guard: expanded where needed.
 */

/* ---- served by the authenticator ---- */

/* Check a password, and issue a token. */
SERVICE(SERVICE_LOGIN, MAILBOX_PASSWORDS, password, FOR_ANYONE)
/* Hash a new password.  Storing the hash is a separate log operation. */
SERVICE(SERVICE_HASH, MAILBOX_PASSWORDS, password, FOR_ANYONE)

/*
 * Validate a token, and issue a session authorization for its user.  Fails with
 * ERR_ISSUER_NEEDED if only SERVICE_ISSUER_TOKEN can decide.  From that service,
 * the same error means that the request must be repeated after a pause.
 */
SERVICE(SERVICE_TOKEN, MAILBOX_TOKENS, check, FOR_ANYONE)
/* The same, but ERR_NOT_CHECKED unless it is a valid token of the server. */
SERVICE(SERVICE_TOKEN_IF_KNOWN, MAILBOX_TOKENS, check, FOR_ANYONE)
/* The same for a client without a token, such as one with a certificate. */
SERVICE(SERVICE_CONNECTION_USER, MAILBOX_TOKENS, check, FOR_ANYONE)
/* Is this token recent enough for its user to change the password? */
SERVICE(SERVICE_RECENT_LOGIN, MAILBOX_AUTHENTICATOR, token, FOR_ANYONE)

/* Decrypt the password hashes of users, for a snapshot. */
SERVICE(SERVICE_STORED_HASHES, MAILBOX_AUTHENTICATOR, hashes, FOR_SNAPSHOT)
/* Generate the key of one snapshot file, with keywrap_make_file_key(). */
SERVICE(SERVICE_FILE_KEY, MAILBOX_AUTHENTICATOR, none, FOR_SNAPSHOT)

/* EXPLAIN ACCESS.  The text of the reply is an ExplainReply. */
SERVICE(SERVICE_EXPLAIN, MAILBOX_AUTHENTICATOR, explain, FOR_EXPLAIN)

/* Add to a user's record of use (authstore/usage.h). */
SERVICE(SERVICE_USAGE, MAILBOX_AUTHENTICATOR, usage, FOR_PAST_USER)
/* Queue audit events.  A user whom the client has not proved is marked so. */
SERVICE(SERVICE_AUDIT, MAILBOX_AUDIT, events, FOR_ANYONE)
/* The same, but the reply waits until the modules have recorded them. */
SERVICE(SERVICE_AUDIT_REQUIRED, MAILBOX_AUDIT, events, FOR_ANYONE)
/* Record that the handshake has refused a certificate, which is unproved. */
SERVICE(SERVICE_REFUSED_CERTIFICATE, MAILBOX_AUDIT, refused, FOR_ANYONE)

/* As SERVICE_TOKEN, but ask the modules of the HBA rules if necessary. */
SERVICE(SERVICE_ISSUER_TOKEN, MAILBOX_ISSUER_TOKENS, check, FOR_ANYONE)

/* ---- served by the admin worker ---- */

/* Cancel the statement of a console session, if the secret key matches. */
SERVICE(SERVICE_CANCEL, MAILBOX_ADMIN, cancel, FOR_ANYONE)
/* KILL SESSION at this member. */
SERVICE(SERVICE_KILL, MAILBOX_ADMIN, session, FOR_ADMIN)
/* ALTER SYSTEM SET and RESET. */
SERVICE(SERVICE_SET, MAILBOX_ADMIN, setting, FOR_ADMIN)
SERVICE(SERVICE_RESET, MAILBOX_ADMIN, setting, FOR_ADMIN)
/* Reload settings, HBA rules and certificates. */
SERVICE(SERVICE_RELOAD, MAILBOX_ADMIN, none, FOR_ADMIN)
/* Serve the console of another member, which has checked the permissions. */
SERVICE(SERVICE_FROM_MEMBER, MAILBOX_ADMIN, frame, FOR_SERVER)

/* ---- served by the raft worker, which calls another member ---- */

/* Fetch a page of the rows that the user may see in a table. */
SERVICE(SERVICE_MEMBER_ROWS, MAILBOX_MEMBERS, rows, FOR_CONSOLE_USER)
/* KILL SESSION at that member. */
SERVICE(SERVICE_MEMBER_KILL, MAILBOX_MEMBERS, session, FOR_ADMIN)
