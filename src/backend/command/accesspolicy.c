/*
 * accesspolicy.c
 *    Collects and encodes the description of whom a member serves.
 *
 * The encoding is not stable, because only the clav_follow of the same release
 * reads it.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/guc.h"

/* this layer and below */
#include "authstore/authimport.h"
#include "authstore/revokedcert.h"
#include "command/accesspolicy.h"

#define COPY_STRING(value) mcx_strdup(mcx, value)
#define COPY_INT(value) (value)
#define COPY_BOOL(value) (value)

#define CODE_STRING code_string
#define CODE_INT codec_int
#define CODE_BOOL codec_flags

static PolicyUser describe_user(const UserEntry *user, MemContext *mcx);
static bool code_settings(Codec *c, AccessPolicy *policy);
static bool code_users(Codec *c, AccessPolicy *policy);
static bool code_revoked(Codec *c, AccessPolicy *policy);
static bool code_names(Codec *c, NameList *list);
static bool code_string(Codec *c, const char **text);

void
accesspolicy_take_settings(AccessPolicy *policy, MemContext *mcx)
{
#define ACCESS_SETTING(kind, name) policy->name = COPY_##kind(guc_##name);
#include "command/accesssettinglist.h"
#undef ACCESS_SETTING
}

void
accesspolicy_take_state(AccessPolicy *policy, const StoreVersion *v,
						MemContext *mcx)
{
	policy->auth_enabled = v->auth_enabled;
	policy->users = mcx_alloc(mcx, v->users.nitems * sizeof(PolicyUser));
	policy->nusers = 0;
	COWTREE_FOREACH (item, &v->users)
		policy->users[policy->nusers++] =
			describe_user(container_of(item, UserEntry, item), mcx);

	policy->limited_prefixes = (NameList) {0};
	COWTREE_FOREACH (item, &v->prefix_limits)
		namelist_add(&policy->limited_prefixes, cowitem_key(item), mcx);

	policy->revoked =
		mcx_alloc(mcx, v->revoked_certificates.nitems * sizeof(CertificateOp));
	policy->nrevoked = 0;
	COWTREE_FOREACH (item, &v->revoked_certificates)
		policy->revoked[policy->nrevoked++] =
			container_of(item, RevokedCert, item)->certificate;
}

/* Each scheme with TLS ends in "s", and no other one does. */
bool
accesspolicy_has_tls(const AccessPolicy *policy)
{
	const char *const lists[] = {policy->listen_client_urls,
								 policy->listen_client_http_urls,
								 policy->listen_metrics_urls,
								 policy->listen_console, policy->listen_web};

	for (size_t i = 0; i < lengthof(lists); i++)
	{
		if (strstr(lists[i], "s://") != NULL)
			return true;
	}
	return false;
}

bool
accesspolicy_code(Codec *c, AccessPolicy *policy)
{
	return code_settings(c, policy) &&
		   codec_flags(c, &policy->auth_enabled, &policy->has_hba) &&
		   code_users(c, policy) && code_names(c, &policy->limited_prefixes) &&
		   code_revoked(c, policy) && codec_bytes(c, &policy->trusted_cas) &&
		   codec_bytes(c, &policy->revocation_lists) &&
		   codec_bytes(c, &policy->hba_rules) &&
		   codec_bytes(c, &policy->hba_maps) &&
		   code_names(c, &policy->modules) &&
		   codec_int(c, &policy->capacity_bytes) &&
		   codec_int(c, &policy->max_connections) &&
		   codec_int(c, &policy->max_user_leases);
}

void
namelist_add(NameList *list, Bytes name, MemContext *mcx)
{
	array_reserve(mcx, list->names, list->capacity, list->n + 1);
	list->names[list->n++] = name;
}

/* A linear search. */
bool
namelist_contains(const NameList *list, Bytes name)
{
	for (uint32_t i = 0; i < list->n; i++)
	{
		if (bytes_equal(list->names[i], name))
			return true;
	}
	return false;
}

/* A temporary role counts until it has been removed. */
static PolicyUser
describe_user(const UserEntry *user, MemContext *mcx)
{
	PolicyUser described = {
		.name = cowitem_key(&user->item),
		.can_login = !user->attrs.no_login,
		.has_password = user->phc_len > 0 && !user->attrs.no_password,
		.survives_import = auth_import_keeps(user),
	};
	RoleNameCursor roles = user_roles(user);
	Bytes role;

	while (role_names_next(&roles, &role))
		namelist_add(&described.roles, role, mcx);
	return described;
}

static bool
code_settings(Codec *c, AccessPolicy *policy)
{
	bool ok = true;

#define ACCESS_SETTING(kind, name) ok = ok && CODE_##kind(c, &policy->name);
#include "command/accesssettinglist.h"
#undef ACCESS_SETTING
	return ok;
}

static bool
code_users(Codec *c, AccessPolicy *policy)
{
	if (!codec_count(c, 3, &policy->nusers))
		return false;
	codec_alloc_array(c, policy->users, policy->nusers);
	for (uint32_t i = 0; i < policy->nusers; i++)
	{
		PolicyUser *user = &policy->users[i];

		if (!codec_bytes(c, &user->name) || !code_names(c, &user->roles) ||
			!codec_flags(c, &user->can_login, &user->has_password,
						 &user->survives_import))
			return false;
	}
	return true;
}

static bool
code_revoked(Codec *c, AccessPolicy *policy)
{
	if (!codec_count(c, CREDENTIAL_FINGERPRINT_BYTES, &policy->nrevoked))
		return false;
	codec_alloc_array(c, policy->revoked, policy->nrevoked);
	for (uint32_t i = 0; i < policy->nrevoked; i++)
	{
		CertificateOp *cert = &policy->revoked[i];

		if (!codec_raw(c, cert->fingerprint, sizeof(cert->fingerprint)) ||
			!codec_bytes(c, &cert->serial) || !codec_bytes(c, &cert->issuer))
			return false;
	}
	return true;
}

static bool
code_names(Codec *c, NameList *list)
{
	if (!codec_count(c, 1, &list->n))
		return false;
	codec_alloc_array(c, list->names, list->n);
	if (codec_is_decoder(c))
		list->capacity = list->n;
	for (uint32_t i = 0; i < list->n; i++)
	{
		if (!codec_bytes(c, &list->names[i]))
			return false;
	}
	return true;
}

/* A decoder copies the text, to give it a zero byte. */
static bool
code_string(Codec *c, const char **text)
{
	Bytes bytes = codec_is_decoder(c) ? BYTES_EMPTY : bytes_from_cstr(*text);

	if (!codec_bytes(c, &bytes))
		return false;
	if (codec_is_decoder(c))
		*text = mcx_strndup(c->mcx, bytes.data, bytes.len);
	return true;
}
