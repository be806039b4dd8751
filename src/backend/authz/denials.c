/*
 * denials.c
 *    The last refusals of each connection, with their reasons: for the console.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authz/denials.h"
#include "storage/ipc/procstat.h"

/* of this backend's client; NULL: none */
static const CertSummary *own_certificate;

static Bytes missing_role(const AccessOp *failed);
static uint8_t copy_key(uint8_t *to, Bytes key);
static void copy_text(char *to, size_t size, Bytes text);

/*
 * Record a refusal in the statistics of this process, replacing the oldest one.
 */
void
denials_note(const DenialCause *cause)
{
	static uint32_t position;
	const AccessOp *failed = cause->failed;
	Denial denial = {
		.at_ms = clock_realtime_ms(),
		.rpc = cause->rpc,
		.error = (uint16_t) cause->error,
		.is_enforced = cause->is_enforced,
		.password = (uint8_t) cause->password,
		.has_token = cause->token.is_known,
		.need = failed == NULL ? NEED_NOBODY : (uint8_t) failed->need,
	};

	if (control_self() == NULL)
		return;
	if (failed != NULL &&
		(failed->need == NEED_READ || failed->need == NEED_WRITE))
	{
		denial.range_kind = (uint8_t) failed->range.kind;
		denial.begin_len = copy_key(denial.begin, failed->range.begin);
		denial.end_len = copy_key(denial.end, failed->range.end);
	}
	if (failed != NULL && cause->error == ERR_PERMISSION_DENIED)
		copy_text(denial.role, sizeof(denial.role), missing_role(failed));
	memcpy(denial.token, cause->token.fingerprint, sizeof(denial.token));
	if (own_certificate != NULL)
		denial.certificate.summary = *own_certificate;
	copy_text(denial.module, sizeof(denial.module), cause->source.module);
	copy_text(denial.rule, sizeof(denial.rule), cause->source.rule);
	control_copy_user(denial.user, cause->user);
	copy_text(denial.peer, SLOT_PEER_BYTES,
			  bytes_from_cstr(control_self()->peer));
	procstat_put(PROCSTAT_DENIALS, position++, &denial, sizeof(denial));
}

/* Remember the certificate of this process's connection. */
void
denials_set_certificate(const CertSummary *summary)
{
	own_certificate = summary;
}

/* Record a refused certificate.  It has no user, because nothing is proved. */
void
denials_note_certificate(uint32_t index, Bytes address,
						 const RefusedCertificate *refused)
{
	Denial denial = {
		.at_ms = clock_realtime_ms(),
		.need = NEED_NOBODY,
		.is_enforced = true,
		.certificate = *refused,
	};

	Assert(refused->reason != CERT_ACCEPTED);
	copy_text(denial.peer, sizeof(denial.peer), address);
	procstat_put(PROCSTAT_DENIALS, index, &denial, sizeof(denial));
}

bool
denials_next(uint32_t *position, Denial *denial)
{
	int slot;
	bool is_current;

	if (!procstat_next(PROCSTAT_DENIALS, position, denial, sizeof(*denial),
					   &slot, &is_current))
		return false;
	denial->begin_len = (uint8_t) size_min(denial->begin_len, DENIAL_KEY_BYTES);
	denial->end_len = (uint8_t) size_min(denial->end_len, DENIAL_KEY_BYTES);
	certid_terminate(&denial->certificate.summary);
	denial->user[SLOT_USER_BYTES - 1] = '\0';
	denial->peer[SLOT_PEER_BYTES - 1] = '\0';
	denial->role[sizeof(denial->role) - 1] = '\0';
	denial->module[sizeof(denial->module) - 1] = '\0';
	denial->rule[sizeof(denial->rule) - 1] = '\0';
	return true;
}

/* Other names are left out, because a client chooses them with RoleGet. */
static Bytes
missing_role(const AccessOp *failed)
{
	if (failed->need == NEED_ADMIN)
		return BYTES_LITERAL(AUTH_ROOT_ROLE);
	if (failed->need == NEED_AUDITOR)
		return BYTES_LITERAL(AUTH_ROLE_AUDITOR);
	return (failed->need == NEED_ROLE_OR_ADMIN ||
			failed->need == NEED_ROLE_OR_AUDITOR) &&
				   auth_role_is_predefined(failed->name) ?
			   failed->name :
			   BYTES_EMPTY;
}

static uint8_t
copy_key(uint8_t *to, Bytes key)
{
	size_t len = size_min(key.len, DENIAL_KEY_BYTES);

	if (len > 0)
		memcpy(to, key.data, len);
	return (uint8_t) len;
}

static void
copy_text(char *to, size_t size, Bytes text)
{
	size_t len = size_min(text.len, size - 1);

	if (len > 0)
		memcpy(to, text.data, len);
	to[len] = '\0';
}
