/*
 * guc_yaml.c
 *    Reads settings from etcd's own settings file, which is YAML or JSON.
 *
 *  name: m1
 *  listen-client-urls: https://10.0.0.1:2379
 *  client-transport-security:
 *    cert-file: /etc/etcd/server.crt
 *
 * Keys are the names of flags; those for TLS are in blocks.  A key without a
 * value keeps the default.  As in etcd, the case of a key does not matter, and
 * of a repeated key the last value counts.
 *
 * etcd ignores unknown keys.  Here, an unknown key is an error if it is similar
 * to a setting or turns something on in a block, because otherwise a misspelt
 * restriction would not be in force.  Other unknown keys give a warning.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* libraries */
#include <yaml.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"

/* this layer and below */
#include "guc_internal.h"

/* an alias can make a mapping a part of itself */
#define MAX_MERGES 100
/* of the former names of settings */
#define OLD_PREFIX "experimental-"

/* keys in blocks of the file, and the setting that each means */
static const struct
{
	const char *block;
	const char *key;
	const char *name;
} block_keys[] = {
	{"client-transport-security", "cert-file", "cert_file"},
	{"client-transport-security", "key-file", "key_file"},
	{"client-transport-security", "client-cert-file", "client_cert_file"},
	{"client-transport-security", "client-key-file", "client_key_file"},
	{"client-transport-security", "client-cert-auth", "client_cert_auth"},
	{"client-transport-security", "trusted-ca-file", "trusted_ca_file"},
	{"client-transport-security", "auto-tls", "auto_tls"},
	{"client-transport-security", "allowed-hostname",
	 "client_cert_allowed_hostname"},
	{"peer-transport-security", "cert-file", "peer_cert_file"},
	{"peer-transport-security", "key-file", "peer_key_file"},
	{"peer-transport-security", "client-cert-file", "peer_client_cert_file"},
	{"peer-transport-security", "client-key-file", "peer_client_key_file"},
	{"peer-transport-security", "client-cert-auth", "peer_client_cert_auth"},
	{"peer-transport-security", "trusted-ca-file", "peer_trusted_ca_file"},
	{"peer-transport-security", "auto-tls", "peer_auto_tls"},
	{"peer-transport-security", "allowed-cn", "peer_cert_allowed_cn"},
	{"peer-transport-security", "allowed-hostname",
	 "peer_cert_allowed_hostname"},
	{"peer-transport-security", "skip-client-san-verification",
	 "peer_skip_client_san_verification"},
	{"socket-options", "reuse-port", "socket_reuse_port"},
	{"socket-options", "reuse-address", "socket_reuse_address"},
	{"discovery-config", "token", "discovery_token"},
	{"discovery-config", "client", "discovery_endpoints"},
};

/*
 * Settings that are Go durations in etcd.  A plain number in a file means
 * nanoseconds.
 */
static const char *const durations[] = {
	"corrupt_check_time",
	"grpc_keepalive_interval",
	"grpc_keepalive_min_time",
	"grpc_keepalive_timeout",
	"warning_apply_duration",
	"warning_unary_request_duration",
	"watch_progress_notify_interval",
};

/* the file that is being read */
typedef struct YamlFile
{
	GucDraft *draft;
	const char *path;
	yaml_document_t document;
	int nmerges;
} YamlFile;

typedef struct Pair
{
	const yaml_node_t *key; /* a scalar */
	const yaml_node_t *value;
} Pair;

typedef struct PairList
{
	Pair *pairs;
	uint32_t n;
	uint32_t capacity;
} PairList;

static bool take_document(YamlFile *file);
static bool take_pairs(YamlFile *file, const yaml_node_t *mapping,
					   const char *block);
static bool list_pairs(YamlFile *file, const yaml_node_t *mapping,
					   PairList *list);
static bool list_merged(YamlFile *file, const yaml_node_t *value,
						PairList *list);
static bool has_key(const Pair *pairs, uint32_t n, const char *key);
static bool take_pair(YamlFile *file, const char *block, const char *key,
					  const yaml_node_t *value, const char *where);
static bool take_block(YamlFile *file, const char *block,
					   const yaml_node_t *value, const char *where);
static const GucEntry *find_entry(const char *block, const char *key);
static bool etcd_reads_at_top(const char *key, const GucEntry *entry);
static bool is_block(const char *key);
static bool is_null(const yaml_node_t *node);
static const char *value_text(YamlFile *file, const GucEntry *entry,
							  const yaml_node_t *node);
static const char *scalar_text(YamlFile *file, const GucEntry *entry,
							   const yaml_node_t *node);
static const char *location(const YamlFile *file, const yaml_node_t *node);

bool
guc_is_yaml(const char *text)
{
	/*
	 * skip what both languages may begin with: a byte order mark, blanks,
	 * comments
	 */
	if (strncmp(text, "\xef\xbb\xbf", 3) == 0)
		text += 3;
	for (text += strspn(text, " \t\r\n"); *text == '#';
		 text += strspn(text, " \t\r\n"))
		text += strcspn(text, "\n");
	if (strncmp(text, "---", 3) == 0 || strchr("{%<\"'", *text) != NULL)
		return *text != '\0';
	/* libconfig's comments begin with a slash */
	if (*text == '/')
		return false;
	while (isalnum((unsigned char) *text) ||
		   (*text != '\0' && strchr("-_./", *text) != NULL))
		text++;
	text += strspn(text, " \t");
	return *text == ':';
}

bool
guc_read_yaml(GucDraft *draft, const char *path, const Buf *text)
{
	YamlFile file = {.draft = draft, .path = path};
	yaml_parser_t parser;
	bool ok;

	Assert(text->len > 0);
	draft->is_yaml = true;
	if (!yaml_parser_initialize(&parser))
		return guc_draft_fail(draft, "%s: libyaml could not be set up", path);
	/* without the zero byte at the end */
	yaml_parser_set_input_string(&parser, text->data, text->len - 1);
	if (!yaml_parser_load(&parser, &file.document))
		ok = guc_draft_fail(
			draft, "%s:%zu: %s", path, parser.problem_mark.line + 1,
			parser.problem != NULL ? parser.problem : "invalid YAML");
	else
	{
		ok = take_document(&file);
		yaml_document_delete(&file.document);
	}
	yaml_parser_delete(&parser);
	return ok;
}

static bool
take_document(YamlFile *file)
{
	const yaml_node_t *root = yaml_document_get_root_node(&file->document);

	if (root == NULL || is_null(root))
		return true;
	if (root->type != YAML_MAPPING_NODE)
		return guc_draft_fail(file->draft,
							  "%s: the file does not consist of "
							  "settings (name: value)",
							  location(file, root));
	return take_pairs(file, root, NULL);
}

/*
 * Read the settings of a mapping.  block is NULL outside of a block.  As in
 * etcd, a key replaces the whole value of an equal key before it, also with
 * null, and a merge counts at its place.  A setting under two different keys is
 * an error, because etcd may take either, unless one is its former name.
 */
static bool
take_pairs(YamlFile *file, const yaml_node_t *mapping, const char *block)
{
	PairList list = {0};

	if (!list_pairs(file, mapping, &list))
		return false;
	for (uint32_t i = 0; i < list.n; i++)
	{
		const Pair *pair = &list.pairs[i];
		const char *where = location(file, pair->key);
		const char *key = (const char *) pair->key->data.scalar.value;

		if (has_key(pair + 1, list.n - i - 1, key) ||
			(strncmp(key, OLD_PREFIX, strlen(OLD_PREFIX)) == 0 &&
			 has_key(list.pairs, list.n, key + strlen(OLD_PREFIX))))
		{
			if (!file->draft->is_reload)
				elog_warning("%s: \"%s\" is overridden by another key", where,
							 key);
		}
		else if (!take_pair(file, block, guc_lower(file->draft->mcx, key),
							pair->value, where))
			return false;
	}
	return true;
}

/* Append the pairs of a mapping, and those that it merges with "<<". */
static bool
list_pairs(YamlFile *file, const yaml_node_t *mapping, PairList *list)
{
	for (const yaml_node_pair_t *ids = mapping->data.mapping.pairs.start;
		 ids < mapping->data.mapping.pairs.top; ids++)
	{
		Pair pair = {yaml_document_get_node(&file->document, ids->key),
					 yaml_document_get_node(&file->document, ids->value)};

		if (pair.key->type != YAML_SCALAR_NODE ||
			memchr(pair.key->data.scalar.value, 0,
				   pair.key->data.scalar.length) != NULL)
			return guc_draft_fail(file->draft,
								  "%s: the name of a setting must be a string",
								  location(file, pair.key));
		if (!has_key(&pair, 1, "<<") ||
			pair.key->data.scalar.style != YAML_PLAIN_SCALAR_STYLE)
		{
			array_reserve(file->draft->mcx, list->pairs, list->capacity,
						  list->n + 1);
			list->pairs[list->n++] = pair;
		}
		else if (!list_merged(file, pair.value, list))
			return false;
	}
	return true;
}

/* "<<: *mapping", or a sequence of mappings of which the first is strongest */
static bool
list_merged(YamlFile *file, const yaml_node_t *value, PairList *list)
{
	if (value->type == YAML_SCALAR_NODE || ++file->nmerges > MAX_MERGES)
		return guc_draft_fail(file->draft,
							  "%s: \"<<\" takes mappings, at most %d in a file",
							  location(file, value), MAX_MERGES);
	if (value->type == YAML_MAPPING_NODE)
		return list_pairs(file, value, list);
	for (const yaml_node_item_t *item = value->data.sequence.items.top;
		 item > value->data.sequence.items.start; item--)
	{
		if (!list_merged(
				file, yaml_document_get_node(&file->document, item[-1]), list))
			return false;
	}
	return true;
}

static bool
has_key(const Pair *pairs, uint32_t n, const char *key)
{
	for (uint32_t i = 0; i < n; i++)
	{
		if (strcmp((const char *) pairs[i].key->data.scalar.value, key) == 0)
			return true;
	}
	return false;
}

/*
 * Take one "key: value"; block is NULL at the top level.  There, an unknown key
 * is only a warning unless it looks like a misspelt setting.
 */
static bool
take_pair(YamlFile *file, const char *block, const char *key,
		  const yaml_node_t *value, const char *where)
{
	const GucEntry *entry = find_entry(block, key);

	if (file->draft->is_for_etcd && block == NULL && entry != NULL &&
		!etcd_reads_at_top(key, entry))
		return guc_draft_fail(
			file->draft, "%s: etcd ignores the key \"%s\" here", where, key);
	if (entry != NULL && entry->variable != &guc_config_file)
		return is_null(value) ||
			   guc_take_from_file(file->draft, entry,
								  value_text(file, entry, value), where);
	if (block == NULL && is_block(key))
		return take_block(file, key, value, where);
	if (file->draft->is_for_etcd && value->type == YAML_MAPPING_NODE)
		return guc_draft_fail(
			file->draft,
			"%s: \"%s\" is not a section of etcd's own configuration file",
			where, key);
	if (block != NULL && !is_null(value) &&
		!guc_is_unset_value(value_text(file, NULL, value)))
		return guc_draft_fail(file->draft,
							  "%s: unknown setting \"%s\" in "
							  "\"%s\"",
							  where, key, block);
	if (block == NULL && entry == NULL &&
		guc_closest_name(bytes_from_cstr(key), file->draft->mcx) != NULL)
		return guc_fail_unknown(file->draft, key, where);
	if (!file->draft->is_reload)
		elog_warning("%s: \"%s\" is not a setting", where, key);
	return true;
}

/* Read the settings of a block. */
static bool
take_block(YamlFile *file, const char *block, const yaml_node_t *value,
		   const char *where)
{
	if (is_null(value))
		return true;
	if (value->type != YAML_MAPPING_NODE)
		return guc_draft_fail(
			file->draft,
			"%s: \"%s\" must contain nested settings (name: value)", where,
			block);
	return take_pairs(file, value, block);
}

/* The setting of a key, or NULL if it is unknown. */
static const GucEntry *
find_entry(const char *block, const char *key)
{
	if (block == NULL)
		return guc_lookup(bytes_from_cstr(key));
	for (size_t i = 0; i < lengthof(block_keys); i++)
	{
		if (strcmp(block_keys[i].block, block) == 0 &&
			strcmp(block_keys[i].key, key) == 0)
			return guc_lookup(bytes_from_cstr(block_keys[i].name));
	}
	return NULL;
}

/*
 * Does etcd take this key outside a block?  It takes TLS settings only in their
 * blocks, and revocation lists not at all.
 */
static bool
etcd_reads_at_top(const char *key, const GucEntry *entry)
{
	for (size_t i = 0; i < lengthof(block_keys); i++)
	{
		if (strcmp(block_keys[i].name, entry->name) == 0 &&
			strstr(block_keys[i].block, "security") != NULL)
			return false;
	}
	return strchr(key, '_') == NULL && strstr(key, "crl-file") == NULL;
}

/* Does this key of etcd's file introduce nested settings? */
static bool
is_block(const char *key)
{
	for (size_t i = 0; i < lengthof(block_keys); i++)
	{
		if (strcmp(block_keys[i].block, key) == 0)
			return true;
	}
	return false;
}

static bool
is_null(const yaml_node_t *node)
{
	static const char *const nulls[] = {"", "~", "null", "Null", "NULL"};

	if (node->type != YAML_SCALAR_NODE ||
		node->data.scalar.style != YAML_PLAIN_SCALAR_STYLE)
		return false;
	for (size_t i = 0; i < lengthof(nulls); i++)
	{
		if (strcmp((const char *) node->data.scalar.value, nulls[i]) == 0)
			return true;
	}
	return false;
}

/*
 * The value as on the command line, with lists joined by commas.  NULL if it
 * cannot be written there.  entry is NULL for an unknown key.
 */
static const char *
value_text(YamlFile *file, const GucEntry *entry, const yaml_node_t *node)
{
	Buf text;

	if (node->type == YAML_SCALAR_NODE)
		return scalar_text(file, entry, node);
	if (node->type != YAML_SEQUENCE_NODE)
		return NULL;
	buf_init(&text, file->draft->mcx);
	for (const yaml_node_item_t *item = node->data.sequence.items.start;
		 item < node->data.sequence.items.top; item++)
	{
		const yaml_node_t *part =
			yaml_document_get_node(&file->document, *item);

		if (part->type != YAML_SCALAR_NODE)
			return NULL;
		buf_printf(&text, "%s%s", text.len == 0 ? "" : ",",
				   (const char *) part->data.scalar.value);
	}
	buf_put_u8(&text, '\0');
	return (const char *) text.data;
}

/*
 * YAML 1.1 has more words for booleans and more forms of numbers than Go, and
 * etcd's library accepts them.  Helm writes large numbers as 2e+09.
 */
static const char *
scalar_text(YamlFile *file, const GucEntry *entry, const yaml_node_t *node)
{
	static const char *const words[] = {"no", "yes", "n", "y", "off", "on"};
	const char *text = (const char *) node->data.scalar.value;
	const char *number = guc_etcd_number(file->draft->mcx, text, true);

	if (entry == NULL)
		return text;
	for (size_t i = 0; i < lengthof(words) && entry->kind == GUC_KIND_BOOL; i++)
	{
		if (strcasecmp(text, words[i]) == 0)
			return i % 2 == 1 ? "true" : "false";
	}
	if (entry->kind != GUC_KIND_INT || number == NULL)
		return text;
	for (size_t i = 0; i < lengthof(durations); i++)
	{
		if (strcmp(entry->name, durations[i]) == 0)
			return mcx_printf(file->draft->mcx, "%sns", number);
	}
	return number;
}

/* The position for a message: "FILE:LINE". */
static const char *
location(const YamlFile *file, const yaml_node_t *node)
{
	return mcx_printf(file->draft->mcx, "%s:%zu", file->path,
					  node->start_mark.line + 1);
}
