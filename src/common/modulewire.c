/*
 * modulewire.c
 *    The messages between the server and the processes of its modules, as
 *    bytes.
 *
 *  request   call u8, result u8, user, password, token, address, settings,
 *            roles, event, canonical_user, loggable_user, is_address_shared u8,
 *            cred_rev u64, digest u64, clock_origin_ms u64
 *  report    kind u8, result u8, is_stored u8, user, roles, policy,
 *            expires_s u64, recheck_s u64, text, n u64, total_bytes u64,
 *            max_processes u32, options, kept, claims, conditions,
 *            credentials u8, issuer, label, read_prefixes
 *
 * Texts have their length before them.  Both programs are of one release, so
 * the format has no version.
 */
#include "server.h"

/* this layer and below */
#include "common/logop.h"
#include "common/modulewire.h"
#include "common/policy.h"

/* The most frequent classes come first. */
uint32_t
module_audit_class_bit(const char *class)
{
	static const char *const classes[MODULE_AUDIT_CLASSES] = {
		"reads", "writes", "auth", "denied", "logins"};

	for (uint32_t i = 0; i < lengthof(classes); i++)
	{
		if (strcmp(class, classes[i]) == 0)
			return MODULE_CALLS + i;
	}
	return 0;
}

void
module_request_encode(const ModuleRequest *request, Buf *out)
{
	Assert(request->call >= MODULE_START && request->call < MODULE_CALLS);
	buf_put_u8(out, (uint8_t) request->call);
	buf_put_u8(out, request->result);
	buf_put_bytes(out, request->user);
	buf_put_bytes(out, request->password);
	buf_put_bytes(out, request->token);
	buf_put_bytes(out, request->address);
	buf_put_bytes(out, request->settings);
	buf_put_bytes(out, request->roles);
	buf_put_bytes(out, request->event);
	buf_put_bytes(out, request->canonical_user);
	buf_put_bytes(out, request->loggable_user);
	buf_put_u8(out, request->is_address_shared);
	buf_put_u64(out, request->cred_rev);
	buf_put_u64(out, request->digest);
	buf_put_u64(out, request->clock_origin_ms);
}

bool
module_request_decode(Bytes text, ModuleRequest *request)
{
	Cursor cur = cursor_make(text);
	uint8_t call;

	if (!cursor_get_u8(&cur, &call) || call < MODULE_START ||
		call >= MODULE_CALLS || !cursor_get_u8(&cur, &request->result) ||
		!cursor_get_bytes(&cur, &request->user) ||
		!cursor_get_bytes(&cur, &request->password) ||
		!cursor_get_bytes(&cur, &request->token) ||
		!cursor_get_bytes(&cur, &request->address) ||
		!cursor_get_bytes(&cur, &request->settings) ||
		!cursor_get_bytes(&cur, &request->roles) ||
		!cursor_get_bytes(&cur, &request->event) ||
		!cursor_get_bytes(&cur, &request->canonical_user) ||
		!cursor_get_bytes(&cur, &request->loggable_user) ||
		!cursor_get_u8(&cur, &request->is_address_shared) ||
		!cursor_get_u64(&cur, &request->cred_rev) ||
		!cursor_get_u64(&cur, &request->digest) ||
		!cursor_get_u64(&cur, &request->clock_origin_ms) ||
		cursor_left(&cur) != 0)
		return false;
	request->call = (ModuleCall) call;
	return true;
}

void
module_report_encode(const ModuleReport *report, Buf *out)
{
	Assert(report->kind >= MODULE_RESPONSE && report->kind < MODULE_REPORTS);
	buf_put_u8(out, (uint8_t) report->kind);
	buf_put_u8(out, report->result);
	buf_put_u8(out, report->is_stored);
	buf_put_bytes(out, report->user);
	buf_put_bytes(out, report->roles);
	buf_put_bytes(out, report->policy);
	buf_put_u64(out, (uint64_t) report->expires_s);
	buf_put_u64(out, (uint64_t) report->recheck_s);
	buf_put_bytes(out, report->text);
	buf_put_u64(out, report->n);
	buf_put_u64(out, report->total_bytes);
	buf_put_u32(out, report->max_processes);
	buf_put_bytes(out, report->options);
	buf_put_bytes(out, report->kept);
	buf_put_bytes(out, report->claims);
	buf_put_bytes(out, report->conditions);
	buf_put_u8(out, report->credentials);
	buf_put_bytes(out, report->issuer);
	buf_put_bytes(out, report->label);
	buf_put_bytes(out, report->read_prefixes);
}

bool
module_report_decode(Bytes text, ModuleReport *report)
{
	Cursor cur = cursor_make(text);
	uint8_t kind;
	uint8_t is_stored;
	uint64_t expires_s;
	uint64_t recheck_s;

	if (!cursor_get_u8(&cur, &kind) || kind < MODULE_RESPONSE ||
		kind >= MODULE_REPORTS || !cursor_get_u8(&cur, &report->result) ||
		!cursor_get_u8(&cur, &is_stored) ||
		!cursor_get_bytes(&cur, &report->user) ||
		!cursor_get_bytes(&cur, &report->roles) ||
		!role_names_are_valid(report->roles) ||
		!cursor_get_bytes(&cur, &report->policy) ||
		!policy_is_valid(report->policy) || !cursor_get_u64(&cur, &expires_s) ||
		!cursor_get_u64(&cur, &recheck_s) || recheck_s > INT32_MAX ||
		!cursor_get_bytes(&cur, &report->text) ||
		!cursor_get_u64(&cur, &report->n) ||
		!cursor_get_u64(&cur, &report->total_bytes) ||
		!cursor_get_u32(&cur, &report->max_processes) ||
		!cursor_get_bytes(&cur, &report->options) ||
		!cursor_get_bytes(&cur, &report->kept) ||
		!cursor_get_bytes(&cur, &report->claims) ||
		!cursor_get_bytes(&cur, &report->conditions) ||
		!cursor_get_u8(&cur, &report->credentials) ||
		!cursor_get_bytes(&cur, &report->issuer) ||
		!cursor_get_bytes(&cur, &report->label) ||
		!cursor_get_bytes(&cur, &report->read_prefixes) ||
		cursor_left(&cur) != 0)
		return false;
	report->kind = (ModuleReportKind) kind;
	report->is_stored = is_stored != 0;
	report->expires_s = (int64_t) expires_s;
	report->recheck_s = (int64_t) recheck_s;
	return true;
}

void
module_setting_add(Buf *settings, Bytes name, Bytes value)
{
	buf_put_bytes(settings, name);
	buf_put_bytes(settings, value);
}

bool
module_setting_next(Cursor *settings, Bytes *name, Bytes *value)
{
	return cursor_get_bytes(settings, name) &&
		   cursor_get_bytes(settings, value);
}

void
module_info_add(Buf *list, const ModuleInfo *info)
{
	buf_put_bytes(list, info->name);
	buf_put_bytes(list, info->settings);
	buf_put_u32(list, info->line);
	buf_put_bytes(list, info->sandbox);
}

bool
module_info_next(Cursor *list, ModuleInfo *info)
{
	return cursor_get_bytes(list, &info->name) &&
		   cursor_get_bytes(list, &info->settings) &&
		   cursor_get_u32(list, &info->line) &&
		   cursor_get_bytes(list, &info->sandbox);
}
