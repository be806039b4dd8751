/*
 * dump.c
 *    clav_dump: prints a snapshot file as JSON, one object on each line.
 *
 * The first line describes the snapshot.  Each further line is a record, in the
 * order of snapfile_scan().  Keys and values that are not UTF-8 are printed in
 * base64, under a name that ends in _base64.  Hashes of passwords are printed
 * only with
 * --show-password-hashes.
 */
#include "server.h"

/* system */
#include <err.h>
#include <getopt.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/jsontext.h"
#include "lib/utf8.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "authstore/revokedcert.h"
#include "backup/etcdloss.h"
#include "backup/snapcipher.h"
#include "state/lease/lease.h"
#include "state/mvcc/kvrecord.h"
#include "state/mvcc/prefixlimit.h"
#include "storage/cow/store.h"

/* this program */
#include "../common/keyoptions.h"
#include "../common/snapinput.h"

#define EXIT_USAGE 2

/* the server's own bookkeeping, which is not printed */
#define HIDDEN_KINDS \
	(STATE_BIT(STATE_FORMAT) | STATE_BIT(STATE_USAGE_START) | \
	 STATE_BIT(STATE_USAGE) | STATE_BIT(STATE_REVOKED_TOKENS) | \
	 STATE_BIT(STATE_PERM_HISTORY) | STATE_BIT(STATE_FOLLOW))

typedef struct Options
{
	const char *file; /* NULL: fetch it */
	RemoteOptions fetch;
	const char *export_path;
	bool shows_hashes;
	bool skip_hash_check;
	bool is_summary;
	bool warns_of_etcd;
} Options;

typedef struct Dump
{
	const SnapFile *file;
	bool shows_hashes;
} Dump;

static void read_options(int argc, char **argv, Options *options);
static void dump_summary(const SnapSummary *summary);
static void warn_of_etcd(const SnapFile *file);
static void warn_of_loss(void *arg, EtcdLoss loss, const char *text);
static void dump_meta(const SnapFile *file);
static int dump_record(void *arg, const SnapRecord *record);
static void dump_other(const StoreVersion *state, const SnapRecord *record);
static void dump_role(const RoleEntry *role);
static void dump_user(const UserEntry *user, bool shows_hash);
static void dump_attributes(const AuthAttrs *attrs);
static void dump_lease(const SnapRecord *record);
static void dump_key(const SnapFile *file, const SnapRecord *record);
static void put_text(const char *name, Bytes text);
static void put_string(Bytes text);
static void put_base64(Bytes bytes);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	Options options = {0};
	SnapSummary summary;
	SnapFile *file;

	elog_set_process_name("clav_dump");
	elog_set_format(LOG_FORMAT_CONSOLE);
	read_options(argc, argv, &options);
	(void) keyoptions_read_config(NULL, EXIT_FAILURE);
	keyoptions_load();
	if (options.file != NULL)
	{
		static PathList inputs;

		snapinput_list_paths(options.file, &inputs);
		snapinput_confine(&inputs, options.export_path);
	}
	if (options.is_summary && !options.warns_of_etcd && !keywrap_has_keys() &&
		options.export_path == NULL && options.file != NULL &&
		snapfile_read_summary(options.file, &summary))
	{
		dump_summary(&summary);
		return fflush(stdout) == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
	}
	store_create_private();
	file = options.file != NULL ?
			   snapinput_open(options.file, options.skip_hash_check) :
			   snapinput_fetch(&options.fetch);
	secret_free(options.fetch.user);
	if (options.warns_of_etcd)
		warn_of_etcd(file);
	if (options.warns_of_etcd && file->key != NULL &&
		options.export_path == NULL)
		elog_warning("etcd cannot read an encrypted file; use --decrypt-to");
	if (options.export_path != NULL && file->key == NULL)
		elog_fatal("the snapshot is not encrypted");
	if (options.export_path != NULL)
		snapinput_export(file, options.export_path);
	dump_meta(file);
	if (!options.is_summary)
		(void) snapfile_scan(file, dump_record,
							 &(Dump) {file, options.shows_hashes});
	snapfile_close(file);
	if (fflush(stdout) != 0 || ferror(stdout))
		elog_fatal("could not write: %m");
	return EXIT_SUCCESS;
}

/* Exits after --help, --version and a mistake. */
static void
read_options(int argc, char **argv, Options *options)
{
	static const struct option long_options[] = {
		{"endpoint", required_argument, NULL, 'e'},
		{"user", required_argument, NULL, 'u'},
		{"cacert", required_argument, NULL, 'A'},
		{"cert", required_argument, NULL, 'c'},
		{"key", required_argument, NULL, 'K'},
		{"show-password-hashes", no_argument, NULL, 'P'},
		{"skip-hash-check", no_argument, NULL, 'S'},
		{"summary", no_argument, NULL, 's'},
		{"for-etcd", no_argument, NULL, 'E'},
		{"decrypt-to", required_argument, NULL, 'O'},
		KEYOPTIONS_LONG,
		{"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0}};
	int c;

	while ((c = getopt_long(argc, argv, "C:e:u:shV", long_options, NULL)) != -1)
	{
		switch (c)
		{
			case 'e':
				options->fetch.endpoint = optarg;
				break;
			case 'u':
				options->fetch.user = secret_take_argument(optarg, ':');
				break;
			case 'A':
				options->fetch.ca_file = optarg;
				break;
			case 'c':
				options->fetch.cert_file = optarg;
				break;
			case 'K':
				options->fetch.key_file = optarg;
				break;
			case 'P':
				options->shows_hashes = true;
				break;
			case 'S':
				options->skip_hash_check = true;
				break;
			case 's':
				options->is_summary = true;
				break;
			case 'E':
				options->warns_of_etcd = options->is_summary = true;
				break;
			case 'O':
				options->export_path = optarg;
				options->is_summary = true;
				break;
			case 'h':
				print_help(stdout);
				exit(EXIT_SUCCESS);
			case 'V':
				printf("clav_dump %s\n", CLAVIGER_VERSION);
				exit(EXIT_SUCCESS);
			default:
				if (!keyoptions_take(c, optarg))
					exit(EXIT_USAGE);
		}
	}
	if (optind != argc - (options->fetch.endpoint == NULL) ||
		(options->fetch.cert_file == NULL) != (options->fetch.key_file == NULL))
	{
		print_help(stderr);
		exit(EXIT_USAGE);
	}
	options->file = argv[optind];
}

/* What an encrypted file tells without a key, with the names of dump_meta(). */
static void
dump_summary(const SnapSummary *summary)
{
	const SnapMeta *meta = &summary->meta;

	printf("{\"snapshot\":{\"encrypted\":true,\"cluster_id\":\"%" PRIx64
		   "\",\"member_id\":\"%" PRIx64 "\",\"created_ms\":%" PRId64
		   ",\"revision\":%" PRId64 ",\"applied_index\":%" PRIu64
		   ",\"applied_term\":%" PRIu64,
		   meta->cluster_id, meta->member_id, meta->created_ms,
		   summary->revision, meta->applied_index, meta->applied_term);
	if (meta->timeline != 0)
		printf(",\"timeline\":\"%016" PRIx64 "\"", meta->timeline);
	printf("}}\n");
}

/* The option --for-etcd. */
static void
warn_of_etcd(const SnapFile *file)
{
	etcdloss_list(file, warn_of_loss, NULL);
	elog_write(
		LOG_LEVEL_WARNING, NULL,
		"\"clav_follow switch-back --dry-run\" compares these too.",
		"a snapshot does not contain HBA rules, modules or settings, so etcd may admit clients that they refuse");
}

static void
warn_of_loss(void *arg, EtcdLoss loss, const char *text)
{
	elog_warning("%s", text);
}

static void
dump_meta(const SnapFile *file)
{
	const SnapMeta *meta = &file->meta;
	const StoreVersion *state = &file->state;

	printf("{\"snapshot\":{\"format\":%u,\"cluster_id\":\"%" PRIx64
		   "\",\"member_id\":\"%" PRIx64 "\",\"created_ms\":%" PRId64
		   ",\"revision\":%" PRId64 ",\"compacted_revision\":%" PRId64
		   ",\"applied_index\":%" PRIu64 ",\"applied_term\":%" PRIu64
		   ",\"versions\":%" PRIu64 ",\"leases\":%" PRIu64 ",\"users\":%" PRIu64
		   ",\"roles\":%" PRIu64,
		   file->state.format, meta->cluster_id, meta->member_id,
		   meta->created_ms, state->kv_revision, state->compacted_revision,
		   meta->applied_index, meta->applied_term, file->nversions,
		   state->leases.nitems, state->users.nitems, state->roles.nitems);
	if (meta->timeline != 0)
		printf(",\"timeline\":\"%016" PRIx64 "\"", meta->timeline);
	printf("}}\n");
}

/* Print a record as one line of JSON.  The first line has the data format. */
static int
dump_record(void *arg, const SnapRecord *record)
{
	const Dump *dump = arg;

	if (HIDDEN_KINDS & STATE_BIT(record->kind))
		return 0;
	printf("{\"table\":\"%s\"", state_kinds[record->kind].name);
	if (record->kind == STATE_KEYS)
		dump_key(dump->file, record);
	else if (record->kind == STATE_ROLES)
		dump_role(auth_role(&dump->file->state, record->key));
	else if (record->kind == STATE_USERS)
		dump_user(auth_user(&dump->file->state, record->key),
				  dump->shows_hashes);
	else if (record->kind == STATE_LEASES)
		dump_lease(record);
	else
		dump_other(&dump->file->state, record);
	printf("}\n");
	return 0;
}

/* Print a record of any other kind; by default, only its key. */
static void
dump_other(const StoreVersion *state, const SnapRecord *record)
{
	const CowItem *item =
		cowtree_get(&state->revoked_certificates, record->key);

	if (item != NULL)
	{
		const RevokedCert *revoked = container_of(item, RevokedCert, item);

		put_text("name", BYTES_LITERAL("revokedCertificate"));
		put_text("serial", revoked->certificate.serial);
		put_text("issuer", revoked->certificate.issuer);
		return;
	}
	if (record->kind == STATE_PREFIX_LIMITS)
	{
		const Bytes prefix = prefixlimit_row_prefix(record->key);

		put_text("name", BYTES_LITERAL("prefixLimit"));
		put_text("prefix", prefix);
		printf(",\"max_bytes\":%" PRId64,
			   prefixlimit_find(state, prefix)->max_bytes);
		return;
	}
	put_text("name", record->key);
	if (record->kind == STATE_AUTH_MODE)
		printf(",\"value\":%s%s", state->auth_enabled ? "true" : "false",
			   state->auth_permissive ? ",\"permissive\":true" : "");
	else if (record->kind == STATE_AUTH_REVISION)
		printf(",\"value\":%" PRIu64, state->auth_revision);
}

static void
dump_role(const RoleEntry *role)
{
	static const char *const types[] = {"read", "write", "readwrite"};
	RolePermCursor cursor;
	uint32_t type;
	KeyRange range;
	bool is_first = true;

	put_text("name", cowitem_key(&role->item));
	printf(",\"permissions\":[");
	role_perms_begin(role, &cursor);
	while (role_perms_next(&cursor, &type, &range))
	{
		printf("%s{\"type\":\"%s\"", is_first ? "" : ",",
			   type < lengthof(types) ? types[type] : "unknown");
		put_text("key", range.begin);
		if (range.kind == KEYRANGE_SPAN)
			put_text("range_end", range.end);
		printf(",\"covers\":\"%s\"}", range.kind == KEYRANGE_POINT ? "key" :
									  range.kind == KEYRANGE_FROM ? "from key" :
																	"range");
		is_first = false;
	}
	printf("]");
	dump_attributes(&role->attrs);
}

static void
dump_user(const UserEntry *user, bool shows_hash)
{
	RoleNameCursor cursor = user_roles(user);
	uint8_t text[AUTH_MAX_PHC_BYTES];
	Bytes phc = user_phc(user, text);
	AuthAttrs attrs = user->attrs;
	Bytes role;
	bool is_first = true;

	put_text("name", cowitem_key(&user->item));
	printf(",\"credential_revision\":%" PRIu64 ",\"no_password\":%s"
		   ",\"has_password\":%s,\"roles\":[",
		   user->cred_rev, user->attrs.no_password ? "true" : "false",
		   phc.len > 0 ? "true" : "false");
	while (role_names_next(&cursor, &role))
	{
		if (!is_first)
			printf(",");
		put_string(role);
		is_first = false;
	}
	printf("]");
	for (uint32_t i = 0; user->first_end_s != 0 && i < user->nroles; i++)
		printf("%s%" PRId64 "%s", i == 0 ? ",\"roles_until\":[" : ",",
			   user_role_until_s(user, i), i + 1 == user->nroles ? "]" : "");
	/* these have another form in a dump */
	attrs.no_password = attrs.is_external = attrs.old_cred_rev = 0;
	dump_attributes(&attrs);
	if (user->attrs.is_external)
		printf(",\"external\":true");
	if (user->attrs.old_cred_rev != 0)
		printf(",\"old_password_until\":%" PRId64, user->old_until_s);
	if (shows_hash && phc.len > 0)
		put_text("password_hash", passwordpair_split(phc).current);
}

/* Print a member for each attribute that is set. */
static void
dump_attributes(const AuthAttrs *attrs)
{
	AUTHATTR_FOREACH (attr)
	{
		const AuthAttrInfo *info = authattr_info(attr);

		if (attrs->values[attr] == 0)
			continue;
		if (info->max == 1)
			printf(",\"%s\":true", info->field);
		else
			printf(",\"%s\":%" PRIu64, info->field, attrs->values[attr]);
	}
}

static void
dump_lease(const SnapRecord *record)
{
	LeaseRecord lease;

	(void) lease_decode(record->key, record->value, &lease);
	printf(",\"id\":\"%" PRIx64 "\",\"granted_ttl\":%" PRId64
		   ",\"remaining_ttl\":%" PRId64,
		   (uint64_t) lease.id, lease.granted_sec,
		   lease.remaining_sec > 0 ? lease.remaining_sec : lease.granted_sec);
	printf(",\"since_revision\":%" PRId64, lease.since_revision);
	if (lease.owner.len > 0)
		put_text("owner", lease.owner);
}

/* Print the members of one version of a key. */
static void
dump_key(const SnapFile *file, const SnapRecord *record)
{
	Attribution attribution;
	KvRecord kv;
	int64_t mod;
	uint32_t sub;

	(void) kvrecord_key_decode(record->key, &mod, &sub);
	(void) kvrecord_decode(record->value, &kv);
	put_text("key", kv.key);
	printf(",\"mod_revision\":%" PRId64 ",\"sub_revision\":%" PRIu32, mod, sub);
	attribution = snapfile_attribution(file, mod);
	if (attribution.time_ms != 0)
		printf(",\"time_ms\":%" PRId64 ",\"author_kind\":\"%s\"",
			   attribution.time_ms, attribution_kind_name(attribution.kind));
	if (attribution.is_time_unconfirmed)
		printf(",\"time_unconfirmed\":true");
	if (attribution.user.len > 0)
		put_text("username", attribution.user);
	if (kv.version == 0)
	{
		printf(",\"deleted\":true");
		return;
	}
	printf(",\"create_revision\":%" PRId64 ",\"version\":%" PRId64,
		   kv.create_revision, kv.version);
	if (kv.lease != 0)
		printf(",\"lease\":\"%" PRIx64 "\"", (uint64_t) kv.lease);
	put_text("value", kv.value);
}

/* ---- JSON ---- */

/* Print a field as a string, or in base64 if it is not UTF-8. */
static void
put_text(const char *name, Bytes text)
{
	if (utf8_is_valid(text))
	{
		printf(",\"%s\":", name);
		put_string(text);
		return;
	}
	printf(",\"%s_base64\":\"", name);
	put_base64(text);
	printf("\"");
}

/* Print text as a JSON string. */
static void
put_string(Bytes text)
{
	Buf out = {0};

	jsontext_put_string_as(&out, text, JSON_ESCAPE_CONTROLS);
	buf_write(&out, stdout);
	buf_free(&out);
}

static void
put_base64(Bytes bytes)
{
	unsigned char out[68];

	for (size_t i = 0; i < bytes.len; i += 48)
	{
		size_t n = size_min(48, bytes.len - i);

		printf("%.*s", EVP_EncodeBlock(out, bytes.data + i, (int) n), out);
	}
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"clav_dump prints a snapshot in readable form, one JSON object per line.\n"
		"\n"
		"usage: clav_dump FILE [OPTION ...]\n"
		"       clav_dump --endpoint HOST:PORT [OPTION ...]\n"
		"\n"
		"  -e, --endpoint URL        take a snapshot of a running server\n"
		"  -u, --user NAME:PASSWORD  log in as this user (an administrator, if\n"
		"                            authentication is enabled)\n"
		"  --cacert FILE  --cert FILE  --key FILE\n"
		"  -s, --summary             print only a summary of the file and its contents\n"
		"  --show-password-hashes    include the users' password hashes\n"
		"  --skip-hash-check         read the file even if its SHA-256 does not match\n"
		"  --for-etcd                print the summary, and warn about anything that\n"
		"                            would be lost by restoring into etcd\n"
		"  --decrypt-to FILE         decrypt the snapshot into FILE, in etcd's format\n"
		"  -C, --config-dir DIR      configuration directory; supplies the master key\n" KEYOPTIONS_HELP
		"  -h, --help    -V, --version\n"
		"\n"
		"To create a snapshot file, run \"etcdctl snapshot save FILE\".\n"
		"FILE can also be an etcd snapshot or an etcd data directory.\n");
}
