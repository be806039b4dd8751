/*
 * hba.c
 *    HBA rules: reads claviger_hba.conf, and finds the rule for a connection
 *    and user.
 *
 *  # TYPE     USER          ADDRESS        METHOD     OPTIONS
 *  local      root                         peer
 *  console    all           all            reject
 *  hostssl    alice,+staff  10.0.0.0/8     password
 *  host       /^ci-         all            reject
 *  hostssl    all           all            auth_ldap  uri=ldaps://ldap.example.org
 *
 * The rules are an array that is searched from its start, because there are few
 * and their order matters.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <endian.h>

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "lib/regexp.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authn/hba/hba.h"
#include "authn/hba/hba_owner.h"
#include "authstore/authstore.h"
#include "common/identity.h"
#include "common/modulewire.h"
#include "rule.h"
#include "tokenize.h"

static const char *const type_names[] = {
	[TYPE_LOCAL] = "local",		[TYPE_HOST] = "host",
	[TYPE_HOSTSSL] = "hostssl", [TYPE_HOSTNOSSL] = "hostnossl",
	[TYPE_CONSOLE] = "console",
};

static const char *const method_names[] = {
	[HBA_TRUST] = "trust", [HBA_CERT] = "cert", [HBA_PASSWORD] = "password",
	[HBA_TOKEN] = "token", [HBA_PEER] = "peer", [HBA_REJECT] = "reject",
};

static bool read_rule(HbaReader *reader, const HbaLine *line,
					  const IdentMap *maps, Rule *rule);
static bool read_type(HbaReader *reader, const HbaLine *line, Rule *rule);
static bool read_users(HbaReader *reader, const HbaLine *line, Rule *rule);
static bool read_address(HbaReader *reader, const HbaLine *line, uint32_t *at,
						 Rule *rule);
static bool read_prefix(const char *text, bool is_ipv4, unsigned *bits);
static bool read_mask(const HbaWord *word, bool is_ipv4, unsigned *bits);
static bool read_method(HbaReader *reader, const HbaLine *line,
						const HbaWord *word, Rule *rule);
static bool read_options(HbaReader *reader, const HbaLine *line, uint32_t at,
						 const IdentMap *maps, Rule *rule);
static bool read_option(HbaReader *reader, const HbaLine *line,
						const HbaWord *word, const IdentMap *maps, Rule *rule,
						Buf *settings);
static bool read_clientcert(HbaReader *reader, const HbaLine *line,
							const HbaWord *word, Bytes value, HbaRule *rule);
static bool read_issuer(HbaReader *reader, const HbaLine *line,
						const HbaWord *word, Bytes value, HbaRule *rule);
static bool check_rule(HbaReader *reader, const HbaLine *line,
					   const Rule *rule);
static uint32_t module_id_of(const Hba *hba, uint32_t position);
static uint32_t digest_columns(const Rule *rule);
static bool concerns(const Hba *hba, const HbaRule *rule, const HbaUser *user);
static bool fits_address(const Rule *rule, const uint8_t address[16]);
static RegexpResult fits_user(const Rule *rule, const HbaUser *user);
static bool fits_issuer(const HbaRule *rule, const HbaUser *user);
static bool reserves(const HbaRule *rule, const HbaUser *user);
static Hba rules_of(const Hba *hba, const HbaUser *user);
static void network_edge(const Rule *rule, bool is_end, uint8_t address[16]);
static bool admits(const HbaRule *rule);
static bool admit_alike(const HbaRule *a, const HbaRule *b);

/*
 * Parse both files, stopping at the first error.  The maps are parsed first,
 * because rules refer to them.
 */
Hba *
hba_parse(Bytes rules, Bytes maps, MemContext *mcx, char *error,
		  size_t error_size)
{
	Hba *hba = mcx_alloc0(mcx, sizeof(*hba));
	HbaReader reader = {.name = HBA_FILE,
						.rest = rules,
						.number = 1,
						.mcx = mcx,
						.error = error,
						.error_size = error_size};
	HbaLine line;
	uint32_t cap = 0;

	Assert(error_size > 0);
	error[0] = '\0';
	/* the searches need an array even if there are no rules */
	array_reserve(mcx, hba->rules, cap, 1);
	hba->maps = ident_parse(maps, mcx, error, error_size);
	while (error[0] == '\0' && tokenize_next_line(&reader, &line))
	{
		array_reserve(mcx, hba->rules, cap, hba->n + 1);
		if (read_rule(&reader, &line, hba->maps, &hba->rules[hba->n]))
			hba->n++;
	}
	for (uint32_t i = 0; i < hba->n; i++)
	{
		HbaRule *rule = &hba->rules[i].rule;

		rule->is_for_console = hba->rules[i].type == TYPE_CONSOLE;
		if (rule->method != HBA_MODULE)
			continue;
		rule->module_id = module_id_of(hba, i);
		rule->checks_passwords = rule->checks_tokens = true;
		rule->source = bytes_from_cstr(rule->module);
	}
	for (uint32_t i = hba->n; i > 0; i--)
	{
		if (hba->rules[i - 1].rule.clientcert != HBA_CLIENTCERT_OFF)
			hba->first_clientcert = &hba->rules[i - 1].rule;
	}
	return error[0] == '\0' ? hba : NULL;
}

/* The counterpart is hba_declare().  The arguments are those of a ModuleReport.
 */
void
hba_add_declaration(Buf *list, ClavCredentials credentials, Bytes source,
					Bytes claims, Bytes conditions)
{
	Cursor cur = cursor_make(claims);
	Buf keys = {0};
	Bytes name;
	Bytes value;

	while (module_setting_next(&cur, &name, &value))
	{
		if (name.len == 0)
			buf_put_bytes(&keys, value);
	}
	buf_put_u8(list, (uint8_t) credentials);
	buf_put_bytes(list, source);
	buf_put_u64(list, bytes_hash(buf_bytes(&keys)));
	buf_put_bytes(list, conditions);
	buf_free(&keys);
}

/* Rules beyond the end of the list keep the defaults of hba_parse(). */
void
hba_declare(Hba *hba, Bytes list)
{
	Cursor cur = cursor_make(list);

	for (uint32_t i = 0; i < hba->n; i++)
	{
		HbaRule *rule = &hba->rules[i].rule;
		uint8_t credentials;

		if (rule->method != HBA_MODULE || !cursor_get_u8(&cur, &credentials) ||
			!cursor_get_bytes(&cur, &rule->source) ||
			!cursor_get_u64(&cur, &rule->keys_digest) ||
			!cursor_get_bytes(&cur, &rule->conditions))
			continue;
		rule->checks_passwords = (credentials & CLAV_PASSWORDS) != 0;
		rule->verifies_jwts = credentials == CLAV_JWTS;
		rule->checks_tokens = credentials != CLAV_PASSWORDS;
	}
}

/* Each module is read like the method and options of an HBA rule. */
bool
hba_parse_modules(const char *text, MemContext *mcx, HbaModule **list,
				  uint32_t *n, char *error, size_t error_size)
{
	char *lines = mcx_strdup(mcx, text);
	HbaReader reader = {.name = "setting \"modules\"",
						.rest = bytes_from_cstr(lines),
						.number = 1,
						.mcx = mcx,
						.error = error,
						.error_size = error_size};
	HbaLine line;
	uint32_t cap = 0;
	bool in_quotes = false;

	error[0] = '\0';
	*list = NULL;
	*n = 0;
	for (char *c = lines; *c != '\0'; c++)
	{
		in_quotes ^= *c == '"';
		if (*c == ';' && !in_quotes)
			*c = '\n';
	}
	while (tokenize_next_line(&reader, &line))
	{
		Rule rule = {.rule.line = line.number};

		array_reserve(mcx, *list, cap, *n + 1);
		if (line.fields[0].n > 1)
			return tokenize_complain(
				&reader, &line, line.fields[0].words[1].column,
				"separate modules with semicolons, not commas");
		if (!read_method(&reader, &line, &line.fields[0].words[0], &rule))
			return false;
		if (rule.rule.method != HBA_MODULE)
			return tokenize_complain(&reader, &line, 1,
									 "\"%s\" is not a module",
									 hba_method_name(&rule.rule));
		if (!read_options(&reader, &line, 1, NULL, &rule))
			return false;
		if (rule.rule.clientcert != HBA_CLIENTCERT_OFF)
			return tokenize_complain(&reader, &line, 1,
									 "clientcert is allowed only in HBA rules");
		(*list)[(*n)++] = (HbaModule) {rule.rule.module, rule.rule.settings};
	}
	return error[0] == '\0';
}

const HbaRule *
hba_next(const Hba *hba, const HbaOrigin *origin, const HbaRule *after)
{
	const Rule *rule = after == NULL ? hba->rules : (const Rule *) after + 1;

	while (rule < hba->rules + hba->n && !rule_fits_origin(rule, origin))
		rule++;
	return rule < hba->rules + hba->n ? &rule->rule : NULL;
}

const HbaRule *
hba_find(const Hba *hba, const HbaOrigin *origin, const HbaUser *user,
		 const HbaRule *after)
{
	const HbaRule *rule = after;

	return hba_search(hba, origin, user, &rule) ? rule : NULL;
}

/*
 * Advance *rule to the next rule that matches both origin and user, or to NULL.
 * After false the caller must reject the user, and must not use *rule.
 *
 * A rule with an issuer is skipped for the certificates of other CAs.  But
 * it reserves the users that it matches other than by "all": they are rejected
 * unless the rule that is found reserves them too.
 */
bool
hba_search(const Hba *hba, const HbaOrigin *origin, const HbaUser *user,
		   const HbaRule **rule)
{
	bool is_reserved = false;

	while ((*rule = hba_next(hba, origin, *rule)) != NULL)
	{
		RegexpResult result = concerns(hba, *rule, user) ?
								  fits_user((const Rule *) *rule, user) :
								  REGEXP_NO_MATCH;

		if (result == REGEXP_MATCH && fits_issuer(*rule, user))
			break;
		is_reserved |= result == REGEXP_MATCH && reserves(*rule, user);
		/* The rule may be meant for this user, so no later rule may decide. */
		if (result == REGEXP_FAILED)
		{
			limitlog_write(NULL, "regular expression", LOG_LEVEL_WARNING, NULL,
						   NULL,
						   HBA_FILE " line %d: the regular expression reached "
									"a limit, so the user is refused",
						   (*rule)->line);
			return false;
		}
	}
	if (is_reserved && *rule != NULL && !reserves(*rule, user))
		*rule = NULL;
	return true;
}

/* Only the rules that match the user are searched, and only their networks. */
HbaChange
rule_compare(const Hba *hba, const HbaUser *before, const HbaUser *after)
{
	const Hba own[] = {rules_of(hba, before), rules_of(hba, after)};
	HbaChange change = {.loses = false};
	HbaOrigin origin;

	for (size_t side = 0; side < lengthof(own); side++)
	{
		for (size_t i = 0; hba_sample_origin(&own[side], i, &origin); i++)
		{
			const HbaRule *old = hba_next(&own[0], &origin, NULL);
			const HbaRule *new = hba_next(&own[1], &origin, NULL);

			change.is_admitted |= admits(new);
			/* a module may pass the client on to the next rule */
			while (admit_alike(old, new) && old->method == HBA_MODULE)
			{
				old = hba_next(&own[0], &origin, old);
				new = hba_next(&own[1], &origin, new);
			}
			change.loses |= admits(old) && !admit_alike(old, new);
			change.gains |= admits(new) && !admit_alike(old, new);
		}
	}
	free(own[0].rules);
	free(own[1].rules);
	return change;
}

/*
 * The matching rules change only where a network or an address family begins or
 * ends, so the list has each kind of connection from there.
 */
bool
hba_sample_origin(const Hba *hba, size_t i, HbaOrigin *origin)
{
	static const HbaOrigin kinds[] = {
		{.is_local = true}, {.is_local = true, .is_console = true},
		{.is_tls = true},	{.is_tls = true, .is_console = true},
		{.is_plain = true}, {.is_plain = true, .is_console = true},
	};
	static const Rule families[] = {
		{.prefix_bits = 0},
		{.address = {[10] = 0xff, 0xff}, .prefix_bits = 96},
		{.address = {[10] = 0xff, 0xff, 127}, .prefix_bits = 104},
		{.address = {[15] = 1}, .prefix_bits = 128},
	};
	const size_t edge = i / lengthof(kinds);
	const size_t network = edge / 2;
	const size_t nrules = hba != NULL ? hba->n : 0;

	if (network >= nrules + lengthof(families))
		return false;
	*origin = kinds[i % lengthof(kinds)];
	network_edge(network < nrules ? &hba->rules[network] :
									&families[network - nrules],
				 edge % 2 == 1, origin->address);
	return true;
}

const HbaRule *
hba_next_rule(const Hba *hba, const HbaRule *after)
{
	const Rule *rule = after == NULL ? hba->rules : (const Rule *) after + 1;

	return rule < hba->rules + hba->n ? &rule->rule : NULL;
}

const HbaRule *
hba_next_module(const Hba *hba, const HbaRule *after)
{
	const Rule *rule = after == NULL ? hba->rules : (const Rule *) after + 1;

	while (rule < hba->rules + hba->n && rule->rule.method != HBA_MODULE)
		rule++;
	return rule < hba->rules + hba->n ? &rule->rule : NULL;
}

bool
hba_has_method(const Hba *hba, HbaMethod method)
{
	for (uint32_t i = 0; i < hba->n; i++)
	{
		if (hba->rules[i].rule.method == method)
			return true;
	}
	return false;
}

const HbaRule *
hba_first_clientcert(const Hba *hba)
{
	return hba->first_clientcert;
}

/*
 * Apply the option clientcert: verify-ca requires any verified certificate, and
 * verify-full also requires its CN to equal the user's name.
 */
bool
hba_rule_accepts_certificate(const HbaRule *rule, const HbaOrigin *origin,
							 Bytes user)
{
	const HbaCertificate *certificate = &origin->certificate;

	if (rule->clientcert == HBA_CLIENTCERT_OFF)
		return true;
	return certificate->is_verified &&
		   (rule->clientcert == HBA_CLIENTCERT_CA ||
			(user.len > 0 && bytes_equal_cstr(user, certificate->common_name)));
}

/* No other method must let a user avoid the second factor. */
bool
hba_accepts_certificate(const Hba *hba, const HbaOrigin *origin,
						const HbaUser *user, bool is_stored)
{
	HbaUser anyhow = *user;
	const HbaRule *rule = NULL;

	if (hba->first_clientcert == NULL)
		return true;
	anyhow.credential = HBA_BY_ANYTHING;
	do
	{
		if (!hba_search(hba, origin, &anyhow, &rule))
			return false;
		if (rule == NULL || (!is_stored && (rule->method == HBA_PASSWORD ||
											rule->method == HBA_TRUST)))
			return true;
		if ((rule->method != HBA_MODULE ||
			 rule_can_map_to(hba, rule, user->name)) &&
			!hba_rule_accepts_certificate(rule, origin, user->name))
			return false;
	} while (rule->method == HBA_MODULE);
	return true;
}

/* A CRC is enough, because only the administrator chooses the input. */
uint32_t
rule_extend_digest(uint32_t digest, const void *data, size_t len)
{
	return crc32_iscsi((uint8_t *) (uintptr_t) data, (int) len, ~digest) |
		   LOGIN_BY_MODULE;
}

/* Add a module to the digest of those that have declined a login. */
uint32_t
hba_add_declined(uint32_t declined_by, const HbaRule *rule)
{
	const uint32_t id = htobe32(rule->module_id);

	Assert(rule->method == HBA_MODULE);
	return rule_extend_digest(declined_by, &id, sizeof(id));
}

/*
 * The rule of a module treats administrators specially, and FINALIZE UPGRADE
 * puts the claims of the maps into effect.
 */
bool
hba_names_roles(const Hba *hba)
{
	for (uint32_t i = 0; i < hba->n; i++)
	{
		for (uint32_t j = 0; j < hba->rules[i].nusers; j++)
		{
			if (hba->rules[i].users[j].kind == USER_ROLE)
				return true;
		}
	}
	for (const IdentLine *line = NULL;
		 (line = ident_next(hba->maps, NULL, line)) != NULL;)
	{
		if (line->qualifies)
			return true;
	}
	return hba_has_method(hba, HBA_MODULE);
}

bool
hba_names_role(const Hba *hba, Bytes role)
{
	for (uint32_t i = 0; i < hba->n; i++)
	{
		if (rule_has_item(&hba->rules[i].rule, USER_ROLE, role))
			return true;
	}
	return false;
}

/* Does the rule apply to this type of connection and this address? */
bool
rule_fits_origin(const Rule *rule, const HbaOrigin *origin)
{
	/* for the console, the address "all" includes its Unix sockets */
	if (rule->type == TYPE_CONSOLE &&
		(!origin->is_console || rule->is_any_address))
		return origin->is_console;
	if (rule->is_local != origin->is_local)
		return false;
	if ((rule->type == TYPE_HOSTSSL && !origin->is_tls) ||
		(rule->type == TYPE_HOSTNOSSL && !origin->is_plain))
		return false;
	return origin->is_local || rule->is_any_address ||
		   (hba_address_is_ipv4(rule->address) ==
				hba_address_is_ipv4(origin->address) &&
			fits_address(rule, origin->address));
}

/* A pattern that reaches a limit does not match. */
bool
hba_rule_fits_user(const HbaRule *rule, const HbaUser *user)
{
	return fits_user((const Rule *) rule, user) == REGEXP_MATCH;
}

/* Compare literally; a pattern that matches the name is not enough. */
bool
rule_has_item(const HbaRule *rule, UserItemKind kind, Bytes name)
{
	const Rule *whole = (const Rule *) rule;

	for (uint32_t i = 0; i < whole->nusers; i++)
	{
		if (whole->users[i].kind == kind &&
			(kind == USER_ALL || bytes_equal(whole->users[i].name, name)))
			return true;
	}
	return false;
}

/* The user root counts even before it has its role. */
bool
hba_is_unnamed_administrator(const HbaRule *rule, const HbaUser *user)
{
	const Bytes root = BYTES_LITERAL(AUTH_ROOT_ROLE);
	const Bytes snapshot = BYTES_LITERAL(AUTH_ROLE_SNAPSHOT);

	if (rule_has_item(rule, USER_NAME, user->name))
		return false;
	if (bytes_equal_cstr(user->name, AUTH_ROOT_USER) ||
		user->has_role(user, root))
		return !rule_has_item(rule, USER_ROLE, root);
	return user->has_role(user, snapshot) &&
		   !rule_has_item(rule, USER_ROLE, snapshot);
}

/* This test knows no credential, so a literal line of the map is enough. */
bool
hba_module_can_yield(const Hba *hba, const HbaRule *rule, const HbaUser *user)
{
	const HbaNameOwner owner = hba_name_owner(hba, rule, user);

	Assert(rule->method == HBA_MODULE);
	if (owner != NAME_UNQUALIFIED)
		return owner == NAME_OF_RULE;
	if (!hba_is_unnamed_administrator(rule, user))
		return rule_can_map_to(hba, rule, user->name);
	return rule->map != NULL &&
		   ident_spells_out(hba->maps, rule->map, false, user->name);
}

/* Without a map, every name can be its own. */
bool
rule_can_map_to(const Hba *hba, const HbaRule *rule, Bytes user)
{
	return rule->map == NULL ||
		   ident_can_yield(hba->maps, rule->map, false, user);
}

bool
hba_has_same_module(const HbaRule *a, const HbaRule *b)
{
	return a->method == HBA_MODULE && b->method == HBA_MODULE &&
		   strcmp(a->module, b->module) == 0 &&
		   bytes_equal(bytes_from_cstr(a->map), bytes_from_cstr(b->map)) &&
		   bytes_equal(a->settings, b->settings);
}

/* The method cert, or password with clientcert=sufficient. */
bool
hba_is_certificate_rule(const HbaRule *rule)
{
	return rule->method == HBA_CERT || rule->is_cert_sufficient;
}

Bytes
hba_only_user(const HbaRule *rule)
{
	const Rule *whole = (const Rule *) rule;

	return whole->nusers == 1 && whole->users[0].kind == USER_NAME ?
			   whole->users[0].name :
			   BYTES_EMPTY;
}

bool
hba_map(const Hba *hba, const HbaRule *rule, Bytes system, Buf *users)
{
	return ident_apply(hba->maps, rule->map, system, users);
}

const char *
hba_method_name(const HbaRule *rule)
{
	return rule->method == HBA_MODULE ? rule->module :
										method_names[rule->method];
}

bool
hba_parse_address(const char *text, uint8_t address[16])
{
	static const uint8_t ipv4_prefix[12] = {[10] = 0xff, [11] = 0xff};

	if (inet_pton(AF_INET6, text, address) == 1)
		return true;
	memcpy(address, ipv4_prefix, sizeof(ipv4_prefix));
	return inet_pton(AF_INET, text, address + 12) == 1;
}

bool
hba_address_is_ipv4(const uint8_t address[16])
{
	struct in6_addr ipv6;

	memcpy(&ipv6, address, sizeof(ipv6));
	return IN6_IS_ADDR_V4MAPPED(&ipv6);
}

/* Is it ::1, or in 127.0.0.0/8? */
bool
hba_address_is_loopback(const uint8_t address[16])
{
	return hba_address_is_ipv4(address) ?
			   address[12] == 127 :
			   memcmp(address, &in6addr_loopback, 16) == 0;
}

Bytes
hba_address_text(const HbaOrigin *origin, char text[ADDRESS_TEXT_BYTES])
{
	bool is_ipv4 = hba_address_is_ipv4(origin->address);

	if (origin->is_local || inet_ntop(is_ipv4 ? AF_INET : AF_INET6,
									  origin->address + (is_ipv4 ? 12 : 0),
									  text, ADDRESS_TEXT_BYTES) == NULL)
		strcpy(text, "local");
	return bytes_from_cstr(text);
}

/* The form is that of conn_peer_name(). */
const char *
hba_peer_text(const HbaOrigin *origin, char text[PEER_TEXT_BYTES])
{
	char address[ADDRESS_TEXT_BYTES];

	if (origin->is_local)
		return strcpy(text, "unix");
	(void) hba_address_text(origin, address);
	snprintf(text, PEER_TEXT_BYTES,
			 hba_address_is_ipv4(origin->address) ? "%s:%u" : "[%s]:%u",
			 address, origin->port);
	return text;
}

/* ---- reading: these return false with the error set ---- */

/*
 * Read one line: TYPE USERS [ADDRESS] METHOD [OPTION ...].  Returns false with
 * the reader's error set.
 */
static bool
read_rule(HbaReader *reader, const HbaLine *line, const IdentMap *maps,
		  Rule *rule)
{
	uint32_t at = 2;

	Assert(line->n > 0);
	*rule = (Rule) {.rule.line = line->number, .rule.text = line->text};
	if (!read_type(reader, line, rule))
		return false;
	if (line->n < 2)
		return tokenize_complain(
			reader, line, (int) line->text.len + 1,
			"the user is missing: expected a name, +role, /pattern or all");
	if (!read_users(reader, line, rule) ||
		(rule->type != TYPE_LOCAL && !read_address(reader, line, &at, rule)))
		return false;
	if (at >= line->n)
		return tokenize_complain(
			reader, line, (int) line->text.len + 1,
			"the method is missing: expected trust, cert, password, token, peer, reject or a module");
	if (line->fields[at].n > 1)
		return tokenize_complain(reader, line, line->fields[at].words[1].column,
								 "a rule can have only one method");
	if (!read_method(reader, line, &line->fields[at].words[0], rule) ||
		!read_options(reader, line, at + 1, maps, rule))
		return false;
	rule->columns_digest = digest_columns(rule);
	return check_rule(reader, line, rule);
}

/* Read the first field of a rule, the type of connection. */
static bool
read_type(HbaReader *reader, const HbaLine *line, Rule *rule)
{
	const HbaWord *word = &line->fields[0].words[0];

	for (size_t i = 0; i < lengthof(type_names) && line->fields[0].n == 1; i++)
	{
		if (tokenize_word_is(word, type_names[i]))
		{
			rule->type = (ConnectionType) i;
			rule->is_local = rule->type == TYPE_LOCAL;
			return true;
		}
	}
	return tokenize_complain(
		reader, line, word->column,
		"\"%.*s\" is not a connection type: expected local, host, hostssl, hostnossl or console",
		(int) word->text.len, word->text.data);
}

/* Read the second field of a rule: names, +roles, /patterns or "all". */
static bool
read_users(HbaReader *reader, const HbaLine *line, Rule *rule)
{
	const HbaField *field = &line->fields[1];

	Assert(line->n >= 2);
	rule->users = mcx_alloc0(reader->mcx, field->n * sizeof(*rule->users));
	for (rule->nusers = 0; rule->nusers < field->n; rule->nusers++)
	{
		const HbaWord *word = &field->words[rule->nusers];
		UserItem *item = &rule->users[rule->nusers];
		uint8_t sign = word->text.len == 0 ? '\0' : word->text.data[0];

		/*
		 * as in PostgreSQL, quotes make +role a name, but /pattern stays a
		 * pattern
		 */
		if (sign == '+' && word->is_quoted)
			sign = '\0';
		item->name = word->text;
		item->kind = tokenize_word_is(word, "all") ? USER_ALL :
					 sign == '+'				   ? USER_ROLE :
					 sign == '/'				   ? USER_PATTERN :
													 USER_NAME;
		if (sign == '+' || sign == '/')
			item->name = bytes_make(word->text.data + 1, word->text.len - 1);
		if (item->name.len == 0)
			return tokenize_complain(reader, line, word->column,
									 "a name is empty");
		if (item->kind == USER_PATTERN &&
			(item->pattern = ident_read_pattern(reader, line, word->column,
												item->name)) == NULL)
			return false;
	}
	return true;
}

/*
 * Read the address field, and a separate mask if one follows.  Advances *at
 * past them.
 */
static bool
read_address(HbaReader *reader, const HbaLine *line, uint32_t *at, Rule *rule)
{
	const HbaWord *word;
	char text[INET6_ADDRSTRLEN + 5];
	char *slash;
	bool is_ipv4;
	unsigned bits;

	if (*at >= line->n)
		return tokenize_complain(
			reader, line, (int) line->text.len + 1,
			"the address is missing: expected a network such as 10.0.0.0/8, or all");
	word = &line->fields[*at].words[0];
	if (line->fields[*at].n > 1)
		return tokenize_complain(reader, line,
								 line->fields[*at].words[1].column,
								 "a rule can have only one address");
	(*at)++;
	rule->is_any_address = tokenize_word_is(word, "all");
	rule->is_local =
		rule->type == TYPE_CONSOLE && tokenize_word_is(word, "local");
	if (rule->is_any_address || rule->is_local)
		return true;
	snprintf(text, sizeof(text), "%.*s", (int) word->text.len, word->text.data);
	slash = strchr(text, '/');
	if (slash != NULL)
		*slash = '\0';
	if (word->text.len >= sizeof(text) ||
		!hba_parse_address(text, rule->address))
		return tokenize_complain(reader, line, word->column,
								 "\"%.*s\" is not an IP address",
								 (int) word->text.len, word->text.data);
	is_ipv4 = hba_address_is_ipv4(rule->address);
	bits = is_ipv4 ? 32 : 128;
	if (slash != NULL && !read_prefix(slash + 1, is_ipv4, &bits))
		return tokenize_complain(
			reader, line, word->column + (int) (slash - text) + 1,
			"the network prefix length must be between 0 and %d",
			is_ipv4 ? 32 : 128);
	/* as in PostgreSQL, a mask may follow instead */
	if (slash == NULL && *at < line->n &&
		read_mask(&line->fields[*at].words[0], is_ipv4, &bits))
		(*at)++;
	rule->prefix_bits = bits + (is_ipv4 ? 96 : 0);
	for (unsigned bit = rule->prefix_bits; bit < 128; bit++)
	{
		if ((rule->address[bit / 8] & (0x80 >> bit % 8)) != 0)
			return tokenize_complain(
				reader, line, word->column,
				"\"%.*s\" has bits set beyond the network prefix length",
				(int) word->text.len, word->text.data);
	}
	return true;
}

/* Read the number behind the slash of an address. */
static bool
read_prefix(const char *text, bool is_ipv4, unsigned *bits)
{
	char *end;
	unsigned long n;

	if (text[0] < '0' || text[0] > '9')
		return false;
	n = strtoul(text, &end, 10);
	*bits = (unsigned) n;
	return *end == '\0' && n <= (is_ipv4 ? 32 : 128);
}

/*
 * Convert a mask such as 255.255.0.0 to a prefix length.  Returns false,
 * without setting an error, unless the word is a mask with contiguous ones.
 */
static bool
read_mask(const HbaWord *word, bool is_ipv4, unsigned *bits)
{
	char text[INET6_ADDRSTRLEN];
	uint8_t mask[16];
	unsigned first = is_ipv4 ? 96 : 0;
	unsigned n = first;

	if (word->text.len >= sizeof(text))
		return false;
	snprintf(text, sizeof(text), "%.*s", (int) word->text.len, word->text.data);
	if (!hba_parse_address(text, mask) || hba_address_is_ipv4(mask) != is_ipv4)
		return false;
	while (n < 128 && (mask[n / 8] & (0x80 >> n % 8)) != 0)
		n++;
	*bits = n - first;
	for (; n < 128; n++)
	{
		if ((mask[n / 8] & (0x80 >> n % 8)) != 0)
			return false;
	}
	return true;
}

/*
 * Read the method.  A word that is not a built-in method is taken as a module's
 * name.
 */
static bool
read_method(HbaReader *reader, const HbaLine *line, const HbaWord *word,
			Rule *rule)
{
	rule->rule.method_column = word->column;
	for (size_t i = 0; i < lengthof(method_names); i++)
	{
		if (tokenize_word_is(word, method_names[i]))
		{
			rule->rule.method = (HbaMethod) i;
			return true;
		}
	}
	for (size_t i = 0; i < word->text.len; i++)
	{
		uint8_t c = word->text.data[i];

		if (!(c >= 'a' && c <= 'z') && !(c >= '0' && c <= '9') && c != '_')
			return tokenize_complain(
				reader, line, word->column,
				"\"%.*s\" is neither a method nor a module name",
				(int) word->text.len, word->text.data);
	}
	rule->rule.method = HBA_MODULE;
	rule->rule.module =
		mcx_strndup(reader->mcx, word->text.data, word->text.len);
	return true;
}

/* Read the options, from field `at` to the end of the line. */
static bool
read_options(HbaReader *reader, const HbaLine *line, uint32_t at,
			 const IdentMap *maps, Rule *rule)
{
	Buf settings;

	buf_init(&settings, reader->mcx);
	for (; at < line->n; at++)
	{
		const HbaField *field = &line->fields[at];
		HbaWord whole = field->words[0];
		Buf text;

		/* here, commas belong to the value */
		buf_init(&text, reader->mcx);
		buf_append(&text, whole.text.data, whole.text.len);
		for (uint32_t i = 1; i < field->n; i++)
			buf_printf(&text, ",%.*s", (int) field->words[i].text.len,
					   field->words[i].text.data);
		whole.text = buf_bytes(&text);
		if (!read_option(reader, line, &whole, maps, rule, &settings))
			return false;
	}
	rule->rule.settings = buf_bytes(&settings);
	return true;
}

/*
 * Read one name=value.  The server's options are clientcert and map, and
 * issuer for its own methods.  Those of a module are appended to *settings
 * unchecked.  maps is NULL for the setting `modules`.
 */
static bool
read_option(HbaReader *reader, const HbaLine *line, const HbaWord *word,
			const IdentMap *maps, Rule *rule, Buf *settings)
{
	const uint8_t *equals = bytes_find(word->text, '=');
	Bytes name;
	Bytes value;

	if (equals == NULL || equals == word->text.data)
		return tokenize_complain(reader, line, word->column,
								 "an option must have the form name=value");
	name = bytes_make(word->text.data, (size_t) (equals - word->text.data));
	value = bytes_make(equals + 1, word->text.len - name.len - 1);
	if (bytes_equal_cstr(name, "clientcert") && rule->rule.method != HBA_REJECT)
		return read_clientcert(reader, line, word, value, &rule->rule);
	if (rule->rule.method == HBA_MODULE &&
		(maps == NULL || !bytes_equal_cstr(name, "map")))
	{
		module_setting_add(settings, name, value);
		return true;
	}
	if (bytes_equal_cstr(name, "issuer"))
		return read_issuer(reader, line, word, value, &rule->rule);
	if ((rule->rule.method != HBA_CERT && rule->rule.method != HBA_PEER &&
		 rule->rule.method != HBA_MODULE) ||
		!bytes_equal_cstr(name, "map"))
		return tokenize_complain(
			reader, line, word->column, "the method %s has no option \"%.*s\"",
			hba_method_name(&rule->rule), (int) name.len, name.data);
	rule->rule.map = mcx_strndup(reader->mcx, value.data, value.len);
	if (ident_next(maps, rule->rule.map, NULL) == NULL)
		return tokenize_complain(reader, line, word->column,
								 "there is no map \"%s\" in " IDENT_FILE,
								 rule->rule.map);
	for (const IdentLine *each = NULL;
		 (each = ident_next(maps, rule->rule.map, each)) != NULL;)
	{
		if (each->is_role && rule->rule.method != HBA_MODULE)
			return tokenize_complain(
				reader, line, word->column,
				"the map \"%s\" gives roles, so only a module can use it",
				rule->rule.map);
	}
	return true;
}

/*
 * Read the value of clientcert.  As in PostgreSQL, the method cert implies
 * verify-full, and may repeat it.
 */
static bool
read_clientcert(HbaReader *reader, const HbaLine *line, const HbaWord *word,
				Bytes value, HbaRule *rule)
{
	bool is_full = bytes_equal_cstr(value, "verify-full");

	if (rule->method == HBA_CERT)
		return is_full ||
			   tokenize_complain(
				   reader, line, word->column,
				   "with the method cert, clientcert can only be verify-full");
	if (rule->clientcert != HBA_CLIENTCERT_OFF || rule->is_cert_sufficient)
		return tokenize_complain(reader, line, word->column,
								 "clientcert is specified more than once");
	if (rule->method == HBA_PASSWORD && bytes_equal_cstr(value, "sufficient"))
	{
		rule->is_cert_sufficient = true;
		return true;
	}
	if (!is_full && !bytes_equal_cstr(value, "verify-ca"))
		return tokenize_complain(
			reader, line, word->column,
			"clientcert must be verify-ca, verify-full or, with the method password, sufficient");
	rule->clientcert = is_full ? HBA_CLIENTCERT_FULL : HBA_CLIENTCERT_CA;
	return true;
}

/* Read the option issuer of a built-in method. */
static bool
read_issuer(HbaReader *reader, const HbaLine *line, const HbaWord *word,
			Bytes value, HbaRule *rule)
{
	if (rule->issuer != NULL)
		return tokenize_complain(reader, line, word->column,
								 "issuer is specified more than once");
	rule->issuer = mcx_strndup(reader->mcx, value.data, value.len);
	return strchr(rule->issuer, '=') != NULL ||
		   tokenize_complain(
			   reader, line, word->column,
			   "issuer must be the subject of a CA, such as \"CN=Our CA,O=Example\"");
}

/* Do the rule's method and options fit its type of connection? */
static bool
check_rule(HbaReader *reader, const HbaLine *line, const Rule *rule)
{
	if (rule->rule.method == HBA_PEER && !rule->is_local)
		return tokenize_complain(
			reader, line, 1,
			"the method peer requires the connection type local");
	if (rule->rule.issuer != NULL && !hba_is_certificate_rule(&rule->rule))
		return tokenize_complain(
			reader, line, 1,
			"issuer requires the method cert, or clientcert=sufficient");
	if ((hba_is_certificate_rule(&rule->rule) ||
		 rule->rule.clientcert != HBA_CLIENTCERT_OFF) &&
		(rule->type == TYPE_HOST || rule->type == TYPE_HOSTNOSSL))
		return tokenize_complain(
			reader, line, 1,
			"%s requires the connection type hostssl, local or console",
			rule->rule.method == HBA_CERT ? "the method cert" : "clientcert");
	return true;
}

/*
 * Identify the check that a rule with a module performs; earlier rules must
 * have their ids.  Rules share the id of the first of them if they have the
 * same module and options, and all or none are for the console.
 *
 * The id follows from the columns, not from the options, which contain secrets
 * and paths that differ between members.  Rules with equal columns are
 * numbered.  Their count enters too, so that none inherits a deleted rule's id.
 */
static uint32_t
module_id_of(const Hba *hba, uint32_t position)
{
	const Rule *own = &hba->rules[position];
	uint32_t id = own->columns_digest;

	for (const Rule *other = hba->rules; other < hba->rules + hba->n; other++)
	{
		if (other < own && hba_has_same_module(&other->rule, &own->rule) &&
			other->rule.is_for_console == own->rule.is_for_console)
			return other->rule.module_id;
		if (other->columns_digest == own->columns_digest)
			id = rule_extend_digest(id, &(uint8_t) {other == own}, 1);
	}
	return id;
}

/* A digest of the columns and the name of the map, whatever their spelling. */
static uint32_t
digest_columns(const Rule *rule)
{
	Buf text = {0};
	uint32_t digest;

	buf_put_bytes(&text, bytes_from_cstr(type_names[rule->type]));
	buf_put_bytes(&text, bytes_from_cstr(hba_method_name(&rule->rule)));
	buf_put_u8(&text, rule->is_local);
	buf_put_u8(&text, rule->is_any_address);
	buf_put_varint(&text, rule->prefix_bits);
	buf_append(&text, rule->address, sizeof(rule->address));
	for (uint32_t i = 0; i < rule->nusers; i++)
	{
		buf_put_varint(&text, rule->users[i].kind);
		buf_put_bytes(&text, rule->users[i].name);
	}
	if (rule->rule.map != NULL)
		buf_put_bytes(&text, bytes_from_cstr(rule->rule.map));
	digest = rule_extend_digest(0, text.data, text.len);
	buf_free(&text);
	return digest;
}

/* ---- finding ---- */

/*
 * Does the rule exist for the user's credential?  The rule of a module concerns
 * only what the module can check, so that other clients do not depend on it.
 * But some rules also state a demand, which a later rule must not waive: the
 * certificate is only a second factor, or certain users or the console need the
 * module's password.  See doc/internals/design/identities.md, "Sources are
 * independent".
 */
static bool
concerns(const Hba *hba, const HbaRule *rule, const HbaUser *user)
{
	if (rule->method != HBA_MODULE || user->credential == HBA_BY_ANYTHING)
		return true;
	if (user->credential == HBA_BY_PASSWORD)
		return rule->checks_passwords;
	return (rule->clientcert != HBA_CLIENTCERT_OFF &&
			rule_can_map_to(hba, rule, user->name)) ||
		   (rule->checks_passwords &&
			(rule->is_for_console ||
			 !rule_has_item(rule, USER_ALL, BYTES_EMPTY)));
}

/*
 * Is the address in the rule's network?  The caller compares the address
 * families.
 */
static bool
fits_address(const Rule *rule, const uint8_t address[16])
{
	unsigned whole = rule->prefix_bits / 8;
	unsigned rest = rule->prefix_bits % 8;

	return memcmp(rule->address, address, whole) == 0 &&
		   (rest == 0 ||
			(rule->address[whole] ^ address[whole]) >> (8 - rest) == 0);
}

/*
 * Does any item of the rule's user list match?  REGEXP_FAILED means that a
 * pattern reached a limit before any item matched.
 */
static RegexpResult
fits_user(const Rule *rule, const HbaUser *user)
{
	for (uint32_t i = 0; i < rule->nusers; i++)
	{
		const UserItem *item = &rule->users[i];
		RegexpResult result =
			item->kind != USER_PATTERN ?
				REGEXP_NO_MATCH :
				regexp_search(item->pattern, user->name, NULL, NULL);

		if (result != REGEXP_NO_MATCH)
			return result;
		if (item->kind == USER_ALL ||
			(item->kind == USER_NAME && bytes_equal(item->name, user->name)) ||
			(item->kind == USER_ROLE && user->has_role(user, item->name)))
			return REGEXP_MATCH;
	}
	return REGEXP_NO_MATCH;
}

/*
 * Does the option issuer leave the rule in force for this credential?  It is
 * skipped for other CAs' certificates.  For anything else, only a cert rule
 * that matches through "all" is skipped.
 */
static bool
fits_issuer(const HbaRule *rule, const HbaUser *user)
{
	if (rule->issuer == NULL)
		return true;
	if (user->issuer.len > 0)
		return bytes_equal_cstr(user->issuer, rule->issuer);
	return rule->method != HBA_CERT || reserves(rule, user);
}

/*
 * Does the rule have an issuer, and match the user by name, role or pattern?  A
 * pattern that reaches a limit counts as a match.
 */
static bool
reserves(const HbaRule *rule, const HbaUser *user)
{
	const Rule *whole = (const Rule *) rule;

	for (uint32_t i = 0; i < whole->nusers && rule->issuer != NULL; i++)
	{
		const Rule part = {.users = &whole->users[i], .nusers = 1};

		if (part.users->kind != USER_ALL &&
			fits_user(&part, user) != REGEXP_NO_MATCH)
			return true;
	}
	return false;
}

/* ---- questions about all origins ---- */

/*
 * Copy the rules that match a user; the caller frees the array.  A regular
 * expression that reaches a limit rejects the user, as in hba_search().  A rule
 * that is only for one CA's certificates is left out, or rejects a user whom it
 * reserves.
 */
static Hba
rules_of(const Hba *hba, const HbaUser *user)
{
	Hba own = {.rules = xmalloc((hba->n + 1) * sizeof(Rule))};

	for (uint32_t i = 0; i < hba->n; i++)
	{
		const HbaRule *rule = &hba->rules[i].rule;
		const RegexpResult result = fits_user(&hba->rules[i], user);
		const bool is_for_ca = rule->method == HBA_CERT && rule->issuer != NULL;

		if (rule->method == HBA_MODULE &&
			!hba_module_can_yield(hba, rule, user))
			continue;
		if (!fits_issuer(rule, user))
			continue;
		own.rules[own.n] = hba->rules[i];
		if (result == REGEXP_FAILED || is_for_ca)
			own.rules[own.n].rule.method = HBA_REJECT;
		own.n += result != REGEXP_NO_MATCH;
	}
	return own;
}

/* The first address of the rule's network, or the first one after it. */
static void
network_edge(const Rule *rule, bool is_end, uint8_t address[16])
{
	Assert(rule->prefix_bits <= 128);
	memcpy(address, rule->address, 16);
	for (unsigned bit = rule->prefix_bits; bit < 128; bit++)
	{
		const uint8_t mask = (uint8_t) (0x80 >> bit % 8);

		address[bit / 8] = (address[bit / 8] & ~mask) | (is_end ? mask : 0);
	}
	for (int i = 15; is_end && i >= 0 && ++address[i] == 0; i--)
		continue;
}

/* Can this rule let a client in?  NULL stands for no matching rule. */
static bool
admits(const HbaRule *rule)
{
	return rule != NULL && rule->method != HBA_REJECT;
}

/*
 * Do both rules let clients in, and with the same credentials?  Issuers are
 * left to hba_compare().
 */
static bool
admit_alike(const HbaRule *a, const HbaRule *b)
{
	return admits(a) && admits(b) && a->method == b->method &&
		   a->clientcert == b->clientcert &&
		   a->is_cert_sufficient == b->is_cert_sufficient &&
		   bytes_equal(bytes_from_cstr(a->map), bytes_from_cstr(b->map)) &&
		   bytes_equal(bytes_from_cstr(a->module),
					   bytes_from_cstr(b->module)) &&
		   bytes_equal(a->settings, b->settings) &&
		   /* a rule with trust for one user needs no login at all */
		   (a->method != HBA_TRUST ||
			bytes_equal(hba_only_user(a), hba_only_user(b)));
}
