/*
 * tables_access.c
 *    The tables tokens and denials: current logins and refused requests.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "utils/clock.h"

/* this layer and below */
#include "authn/tokenlookup.h"
#include "authstore/simpletoken.h"
#include "authz/denials.h"
#include "request/request.h"
#include "rowaccess.h"
#include "tables.h"

/* ---- tokens ---- */

typedef struct TokensScan
{
	uint64_t last_index;
	char fingerprint[TOKEN_HASH_BYTES * 2 + 1];
} TokensScan;

#define TOKENS_COLUMNS(COLUMN) \
	COLUMN(fingerprint, PG_TEXT, NOT_NULL, \
		   "SHA-256 of the token's random part; accepted by REVOKE TOKEN.") \
	COLUMN(username, PG_TEXT, NOT_NULL, "The user that the token belongs to.") \
	COLUMN(source, PG_TEXT, NOT_NULL, \
		   "password: a login; module: a module has authenticated the user.") \
	COLUMN(login_index, PG_INT8, NOT_NULL, "Log index of the login.") \
	COLUMN( \
		expires, PG_TIMESTAMPTZ, NOT_NULL, \
		"When the token expires if it is not used again; a recent use may not be reflected yet.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(TokensRow, tokens_columns, TOKENS_COLUMNS);

/*
 * The next token, for administrators and auditors.  The store learns of a use
 * within a quarter of the TTL (authenticator/token_ttl.c), so the expiry may be
 * that much too early, but a token in use does not drop out of the table.
 */
static RowStep
tokens_next(RowScan *scan, void *out)
{
	TokensRow *row = out;
	const StoreVersion *v = scan->view->version;
	TokensScan *s = scan->state;
	const SimpleToken *token;
	int64_t left_ms;

	if (!row_access_auditor(scan->view) ||
		(token = simpletoken_after(v, s->last_index)) == NULL)
		return ROW_END;
	Assert(token->index > s->last_index);
	s->last_index = token->index;
	if ((left_ms = tokenlookup_left_ms(v, token, 0)) <= 0)
		return ROW_HIDDEN;
	for (size_t i = 0; i < TOKEN_HASH_BYTES; i++)
		snprintf(s->fingerprint + 2 * i, 3, "%02x", token->hash[i]);
	row->fingerprint = row_text(bytes_from_cstr(s->fingerprint));
	row->username = row_stored(token->owner.user);
	row->source = row_literal(
		token->owner.kind == IDENTITY_MODULE ? "module" : "password");
	row->login_index = row_number((int64_t) token->index);
	row->expires = row_time(clock_realtime_ms() + left_ms);
	return ROW_FOUND;
}

const RowSource table_tokens = {
	.schema = "public",
	.name = "tokens",
	.oid = 20021,
	.comment = "Simple tokens that are currently valid.",
	ROW_COLUMNS(tokens_columns),
	.labels = {ROW_LABEL(TokensRow, label, username)},
	.usual_rows = 100,
	.state_bytes = sizeof(TokensScan),
	.next = tokens_next,
};

/* ---- denials ---- */

typedef struct DenialsScan
{
	uint32_t position;
	Denial denial;
} DenialsScan;

/* The word that the table denials shows for a missing right. */
static const char *
wanted(uint32_t need)
{
	switch (need)
	{
		case NEED_READ:
		case NEED_LEASE_READ:
		case NEED_EVERY_LEASE_READ:
			return "READ";
		case NEED_WRITE:
		case NEED_LEASE_WRITE:
			return "WRITE";
		case NEED_NOBODY:
		case NEED_ANY_NAME:
		case NEED_IDENTITY:
			return "LOGIN";
		default:
			return "ADMINISTER";
	}
}

/* The refused range as text, or NULL if the denial was not about keys. */
static RowValue
keys_of(RowScan *scan, const Denial *denial)
{
	const KeyRange range = {
		.kind = (KeyRangeKind) denial->range_kind,
		.begin = bytes_make(denial->begin, denial->begin_len),
		.end = bytes_make(denial->end, denial->end_len),
	};

	if (denial->need != NEED_READ && denial->need != NEED_WRITE)
		return row_literal(NULL);
	return rowsource_keys(scan, &range);
}

#define DENIALS_COLUMNS(COLUMN) \
	MEMBER_COLUMN(COLUMN) \
	COLUMN(at, PG_TIMESTAMPTZ, NOT_NULL, "When the request was denied.") \
	COLUMN( \
		username, PG_TEXT, NOT_NULL, \
		"The user who was denied; empty: no user was logged in; <unknown>: a login with an unknown name.") \
	COLUMN(address, PG_TEXT, NOT_NULL, "Where the request came from.") \
	COLUMN(rpc, PG_TEXT, NOT_NULL, "The call that was made.") \
	COLUMN(wanted, PG_TEXT, NOT_NULL, "READ, WRITE, ADMINISTER, or LOGIN.") \
	COLUMN( \
		keys, PG_TEXT, NULLABLE, \
		"The keys involved, in GRANT syntax; long keys are truncated.  Only administrators and auditors see the keys of other users.") \
	COLUMN(reason, PG_TEXT, NOT_NULL, \
		   "The error that the client received, or would have received.") \
	COLUMN( \
		module, PG_TEXT, NULLABLE, \
		"The module whose policy denied the request, that locked the client out, or that checked the credential.") \
	COLUMN( \
		rule, PG_TEXT, NULLABLE, \
		"The rule of that policy, the kind of lockout, or why the credential was rejected.  Visible to administrators and auditors.") \
	COLUMN(enforced, PG_BOOL, NOT_NULL, \
		   "False if permissive mode allowed the request to proceed.") \
	COLUMN(missing_role, PG_TEXT, NULLABLE, \
		   "The predefined role that the call requires.") \
	COLUMN( \
		token, PG_TEXT, NULLABLE, \
		"Fingerprint of the request's token, unless the text may be a password.  Visible to its user, administrators and auditors.") \
	COLUMN(password_state, PG_TEXT, NULLABLE, \
		   "Which password the token depended on: current, old or withdrawn.") \
	COLUMN(certificate_serial, PG_TEXT, NULLABLE, \
		   "The serial number of the client's certificate.") \
	COLUMN(certificate_issuer, PG_TEXT, NULLABLE, \
		   "The issuer of that certificate.") \
	COLUMN( \
		unproved, PG_TEXT, NULLABLE, \
		"If the certificate itself was rejected, its subject.  Anyone can present a certificate with this subject.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(DenialsRow, denials_columns, DENIALS_COLUMNS);

/* Add the client's certificate to a row of denials. */
static void
put_certificate(const RefusedCertificate *certificate, DenialsRow *row)
{
	if (certificate->summary.serial[0] == '\0')
		return;
	row->certificate_serial =
		row_text(bytes_from_cstr(certificate->summary.serial));
	row->certificate_issuer =
		row_text(bytes_from_cstr(certificate->summary.issuer));
	if (certificate->reason == CERT_ACCEPTED)
		return;
	row->rpc = row_literal("TLS/Handshake");
	row->reason = row_literal(certid_refusal_text(certificate->reason));
	row->unproved = row_text(bytes_from_cstr(certificate->summary.subject));
}

/*
 * The next row of denials.  Only a reader who may see the user sees the keys.
 */
static RowStep
denied_next(RowScan *scan, void *out)
{
	DenialsRow *row = out;
	DenialsScan *s = scan->state;
	const Denial *denial = &s->denial;
	bool is_own;

	if (!denials_next(&s->position, &s->denial))
		return ROW_END;
	is_own = row_access_slot_user(scan->view, denial->user);
	if (!is_own && !row_access_server(scan->view))
		return ROW_HIDDEN;
	scan->rowid = s->position;
	row->at = row_time(denial->at_ms);
	row->username = row_bytes(bytes_from_cstr(denial->user));
	row->address = row_text(bytes_from_cstr(denial->peer));
	row->rpc =
		row_literal(denial->rpc == RPC_NONE ? "claviger.Console" :
											  tables_rpc_name(denial->rpc));
	row->wanted = row_literal(wanted(denial->need));
	if (is_own)
		row->keys = keys_of(scan, denial);
	row->reason = row_literal(denial->error < ERR_COUNT ?
								  err_info((ErrCode) denial->error)->text :
								  NULL);
	if (denial->module[0] != '\0')
		row->module = row_text(bytes_from_cstr(denial->module));
	/* a rule may name other users, and networks */
	if (denial->rule[0] != '\0' && scan->view->observer.sees_all)
		row->rule = row_text(bytes_from_cstr(denial->rule));
	row->enforced = row_number(denial->is_enforced != 0);
	if (denial->role[0] != '\0')
		row->missing_role = row_text(bytes_from_cstr(denial->role));
	if (is_own && denial->has_token != 0)
		row->token = tables_fingerprint(scan, denial->token);
	row->password_state = row_literal(token_password_name(denial->password));
	put_certificate(&denial->certificate, row);
	return ROW_FOUND;
}

const RowSource table_denials = {
	.schema = "public",
	.name = "denials",
	.oid = 20022,
	.comment =
		"The last ten denied requests and logins of each connection, on all members.",
	ROW_COLUMNS(denials_columns),
	.labels = {ROW_LABEL(DenialsRow, label, username)},
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(DenialsScan),
	.next = denied_next,
};
