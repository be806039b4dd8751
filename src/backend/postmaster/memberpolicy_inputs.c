/*
 * memberpolicy_inputs.c
 *    Tells the raft worker which access policy is in force at this member.
 *
 *  PUBLISHED_MEMBER_POLICY := the parts of local_policy u32, inputs
 * (memberpolicy.h)
 *
 * The inputs come from what has been loaded, and not from the files.  So a
 * member whose files were edited, but whose reload was forgotten or has failed,
 * reports the rules that it actually enforces.  The files of modules are the
 * exception, because modules read them again without a reload.
 */
#include "server.h"

/* lib and utils */
#include "lib/errtext.h"
#include "utils/guc.h"

/* this layer and below */
#include "common/memberpolicy.h"
#include "hbareload.h"
#include "memberpolicy_inputs.h"
#include "postmaster/tlsreload.h"
#include "storage/ipc/published.h"
#include "tokencheck.h"

static bool serves_hosts_without_tls(const Listener *listeners, int n);
static void add_number(Buf *inputs, MemberPolicyPart part, int64_t number);

bool
memberpolicy_inputs_check_setting(char *error, size_t error_size)
{
	MemberPolicyParts parts;
	Buf names = {0};

	if (memberpolicy_parse_parts(guc_local_policy, &parts))
		return true;
	memberpolicy_put_part_names(UINT32_MAX, &names);
	(void) errtext_fail(error, error_size,
						"local_policy \"%s\": the parts are %.*s, and all",
						guc_local_policy, (int) names.len, names.data);
	buf_free(&names);
	return false;
}

/*
 * Publish the inputs in the format shown above.  local_policy must have passed
 * memberpolicy_inputs_check_setting().
 */
void
memberpolicy_inputs_publish(const Listener *listeners, int nlisteners)
{
	MemberPolicyParts local;
	Buf text = {0};

	(void) memberpolicy_parse_parts(guc_local_policy, &local);
	buf_put_u32(&text, local);
	hbareload_describe(&text);
	tokencheck_describe(&text);
	add_number(&text, MEMBER_POLICY_RBAC, guc_rbac);
	add_number(&text, MEMBER_POLICY_AUDIT_REQUIRED, guc_audit_required);
	add_number(&text, MEMBER_POLICY_PASSWORD_GRACE, guc_password_grace);
	add_number(&text, MEMBER_POLICY_CERT_AUTH, guc_client_cert_auth);
	add_number(&text, MEMBER_POLICY_LISTENERS,
			   serves_hosts_without_tls(listeners, nlisteners));
	add_number(&text, MEMBER_POLICY_CERT_OPTIONAL, guc_client_cert_optional);
	if (tlsreload_context() != NULL)
		tls_context_describe(tlsreload_context(), &text);
	(void) published_set(PUBLISHED_MEMBER_POLICY, buf_bytes(&text));
	buf_free(&text);
}

/*
 * Can another host connect without TLS?  Such a listener bypasses the client
 * CAs.
 */
static bool
serves_hosts_without_tls(const Listener *listeners, int n)
{
	for (const Listener *l = listeners; l < listeners + n; l++)
	{
		if ((!l->is_tls || l->is_plain_too) && l->unix_path[0] == '\0' &&
			!listen_is_loopback(l))
			return true;
	}
	return false;
}

static void
add_number(Buf *inputs, MemberPolicyPart part, int64_t number)
{
	char text[32];

	snprintf(text, sizeof(text), "%" PRId64, number);
	memberpolicy_add_text(inputs, part, bytes_from_cstr(text));
}
