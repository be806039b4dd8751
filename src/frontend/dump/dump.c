/*
 * dump.c
 *    clav_dump: prints a snapshot file as JSON, one object on each line.
 *
 * The first line describes the snapshot.  Each further line is a record, in the
 * order of the file.  Keys and values that are not UTF-8 are printed in base64,
 * under a name that ends in _base64.  Hashes of passwords are printed only with
 * --show-password-hashes.
 *
 * With --format etcd, frontend/common/etcdfile/export.c writes a snapshot for
 * etcd instead.
 */
#include "server.h"

/* system */
#include <err.h>
#include <getopt.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/utf8.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/mvcc/kvrecord.h"
#include "storage/cow/store.h"

/* this program */
#include "../common/etcdfile/export.h"
#include "../common/etcdfile/import.h"
#include "../common/snapinput.h"

#define EXIT_USAGE 2

typedef struct Options
{
	const char *file; /* or endpoint, for messages */
	RemoteOptions fetch;
	bool shows_hashes;
	bool skip_hash_check;
	bool is_summary;
	bool is_for_etcd;
	ExportOptions export;
} Options;

static void read_options(int argc, char **argv, Options *options);
static void take_format(Options *options, const char *format);
static void dump_for_etcd(const Options *options, Bytes file,
						  const SnapMeta *meta);
static void dump_meta(const SnapMeta *meta, const uint64_t counts[8]);
static void dump_records(const Options *options, Bytes file);
static void dump_auth(const SnapRecord *record);
static void dump_role(const SnapRecord *record);
static void dump_limits(const CowTree *limits);
static void dump_user(const SnapRecord *record, bool shows_hash);
static void dump_lease(const SnapRecord *record);
static void dump_key(const SnapRecord *record);
static void put_text(const char *name, Bytes text);
static void put_string(Bytes text);
static void put_base64(Bytes bytes);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	Options options = {0};
	uint64_t counts[8] = {0};
	SnapMeta meta;
	Bytes file;

	elog_set_process_name("clav_dump");
	elog_set_format(LOG_FORMAT_CONSOLE);
	read_options(argc, argv, &options);
	snapinput_open_store();
	if (options.fetch.endpoint != NULL)
		file = snapinput_map_fd(fileno(snapinput_fetch(&options.fetch)),
								options.file);
	else
		file = import_map(options.file, options.skip_hash_check);
	secret_free(options.fetch.user);
	snapinput_check(options.file, file, &meta, counts);
	if (!options.skip_hash_check)
		snapinput_check_hash(options.file, file);
	if (options.is_for_etcd)
		dump_for_etcd(&options, file, &meta);
	else
		dump_meta(&meta, counts);
	if (!options.is_for_etcd && !options.is_summary)
		dump_records(&options, file);
	if (fflush(stdout) != 0 || ferror(stdout))
		elog_fatal("could not write: %s", strerror(errno));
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
		{"cert", required_argument, NULL, 'C'},
		{"key", required_argument, NULL, 'K'},
		{"show-password-hashes", no_argument, NULL, 'P'},
		{"skip-hash-check", no_argument, NULL, 'S'},
		{"summary", no_argument, NULL, 's'},
		{"format", required_argument, NULL, 'F'},
		{"output", required_argument, NULL, 'o'},
		{"root-password-file", required_argument, NULL, 'R'},
		{"drop-limits", no_argument, NULL, 'L'},
		{"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0}};
	const char *format = "json";
	int c;

	while ((c = getopt_long(argc, argv, "e:u:o:shV", long_options, NULL)) != -1)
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
			case 'C':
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
			case 'F':
				format = optarg;
				break;
			case 'o':
				options->export.output = optarg;
				break;
			case 'R':
				options->export.root_password_file = optarg;
				break;
			case 'L':
				options->export.drops_limits = true;
				break;
			case 'h':
				print_help(stdout);
				exit(EXIT_SUCCESS);
			case 'V':
				printf("clav_dump %s\n", CLAVIGER_VERSION);
				exit(EXIT_SUCCESS);
			default:
				exit(EXIT_USAGE);
		}
	}
	if (optind != argc - (options->fetch.endpoint == NULL) ||
		(options->fetch.cert_file == NULL) != (options->fetch.key_file == NULL))
	{
		print_help(stderr);
		exit(EXIT_USAGE);
	}
	options->file = options->fetch.endpoint != NULL ? options->fetch.endpoint :
													  argv[optind];
	take_format(options, format);
}

/* Exits unless the format is known and the other options fit it. */
static void
take_format(Options *options, const char *format)
{
	const ExportOptions *export = &options->export;
	const char *problem = NULL;

	options->is_for_etcd = strcmp(format, "etcd") == 0;
	if (options->is_for_etcd)
	{
		if (export->output == NULL)
			problem = "--format etcd needs --output FILE";
		else if (options->is_summary || options->shows_hashes)
			problem = "--summary and --show-password-hashes need --format json";
	}
	else if (strcmp(format, "json") != 0)
		problem = "--format is json or etcd";
	else if (export->output != NULL || export->root_password_file != NULL ||
			 export->drops_limits)
		problem = "--output, --root-password-file and --drop-limits need "
				  "--format etcd";
	if (problem != NULL)
		errx(EXIT_USAGE, "%s", problem);
}

static void
dump_for_etcd(const Options *options, Bytes file, const SnapMeta *meta)
{
	export_snapshot(file, &options->export);
	printf("wrote revision %" PRId64
		   " to %s, for \"etcdutl snapshot restore\"\n",
		   meta->revision, options->export.output);
}

static void
dump_meta(const SnapMeta *meta, const uint64_t counts[8])
{
	printf("{\"snapshot\":{\"format\":%u,\"cluster_id\":\"%" PRIx64
		   "\",\"member_id\":\"%" PRIx64 "\",\"created_ms\":%" PRId64
		   ",\"revision\":%" PRId64 ",\"compacted_revision\":%" PRId64
		   ",\"applied_index\":%" PRIu64 ",\"applied_term\":%" PRIu64
		   ",\"versions\":%" PRIu64 ",\"leases\":%" PRIu64 ",\"users\":%" PRIu64
		   ",\"roles\":%" PRIu64,
		   snapfile_format(meta), meta->cluster_id, meta->member_id,
		   meta->created_ms, meta->revision, meta->compacted_revision,
		   meta->applied_index, meta->applied_term, counts[SNAP_KEYS],
		   counts[SNAP_LEASES], counts[SNAP_USERS], counts[SNAP_ROLES]);
	if (meta->timeline != 0)
		printf(",\"timeline\":\"%016" PRIx64 "\"", meta->timeline);
	printf("}}\n");
}

/* Print each record as one line of JSON.  The file has been checked. */
static void
dump_records(const Options *options, Bytes file)
{
	SnapReader reader;
	SnapRecord record;

	(void) snapreader_open(&reader, file);
	while (snapreader_next(&reader, &record))
	{
		printf("{\"table\":\"%s\"", snaptable_name(record.table));
		switch (record.table)
		{
			case SNAP_AUTH:
				dump_auth(&record);
				break;
			case SNAP_ROLES:
				dump_role(&record);
				break;
			case SNAP_USERS:
				dump_user(&record, options->shows_hashes);
				break;
			case SNAP_LEASES:
				dump_lease(&record);
				break;
			case SNAP_KEYS:
				dump_key(&record);
				break;
			case SNAP_META:
				put_text("name", record.key);
				printf(",\"value\":%" PRIu64,
					   format_decode(record.key, record.value));
				break;
			case SNAP_MEMBERS:
			case SNAP_ALARMS:
				break;
		}
		printf("}\n");
	}
}

static void
dump_auth(const SnapRecord *record)
{
	Cursor cur = cursor_make(record->value);
	uint64_t revision = 0;

	put_text("name", record->key);
	if (record->value.len == 1)
		printf(",\"value\":%s", record->value.data[0] != 0 ? "true" : "false");
	else if (cursor_get_u64be(&cur, &revision))
		printf(",\"value\":%" PRIu64, revision);
}

/* snapinput_check() has loaded users, roles and leases into the store. */
static void
dump_role(const SnapRecord *record)
{
	static const char *const types[] = {"read", "write", "readwrite"};
	const RoleEntry *role = auth_role(store_draft(), record->key);
	RolePermCursor cursor;
	uint32_t type;
	KeyRange range;
	bool is_first = true;

	put_text("name", record->key);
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
	if (role->limits.nitems > 0)
		dump_limits(&role->limits);
}

static void
dump_limits(const CowTree *limits)
{
	CowCursor cursor;
	const char *comma = "";

	printf(",\"limits\":[");
	for (const CowItem *item = cowtree_seek(limits, &cursor, BYTES_EMPTY);
		 item != NULL; item = cowtree_next(&cursor))
	{
		printf("%s{\"max_bytes\":%" PRId64, comma,
			   container_of(item, ByteLimit, item)->max_bytes);
		put_text("prefix", cowitem_key(item));
		printf("}");
		comma = ",";
	}
	printf("]");
}

/*
 * Print the members of a user, whom the check of the file has loaded into the
 * draft.
 */
static void
dump_user(const SnapRecord *record, bool shows_hash)
{
	const UserEntry *user = auth_user(store_draft(), record->key);
	RoleNameCursor cursor = user_roles(user);
	uint8_t text[AUTH_MAX_PHC_BYTES];
	Bytes phc = user_phc(user, text);
	Bytes role;
	bool is_first = true;

	put_text("name", record->key);
	printf(",\"credential_revision\":%" PRIu64 ",\"no_password\":%s"
		   ",\"has_password\":%s,\"roles\":[",
		   user->cred_rev, user->no_password ? "true" : "false",
		   phc.len > 0 ? "true" : "false");
	while (role_names_next(&cursor, &role))
	{
		if (!is_first)
			printf(",");
		put_string(role);
		is_first = false;
	}
	printf("]");
	if (shows_hash && phc.len > 0)
		put_text("password_hash", passwordpair_split(phc).current);
}

static void
dump_lease(const SnapRecord *record)
{
	Cursor cur = cursor_make(record->key);
	uint64_t id = 0;
	const LeaseEntry *lease;

	(void) cursor_get_u64be(&cur, &id);
	lease = lease_find(store_draft(), (int64_t) id);
	printf(",\"id\":\"%" PRIx64 "\"", id);
	if (lease != NULL)
		printf(",\"granted_ttl\":%" PRId64 ",\"remaining_ttl\":%" PRId64,
			   lease->granted_sec,
			   lease->remaining_sec > 0 ? lease->remaining_sec :
										  lease->granted_sec);
	if (lease != NULL && lease->owner != NULL)
		put_text("owner", cowitem_key(&lease->owner->item));
}

/* Print the members of one version of a key. */
static void
dump_key(const SnapRecord *record)
{
	KvRecord kv;
	int64_t mod;
	uint32_t sub;

	(void) kvrecord_key_decode(record->key, &mod, &sub);
	(void) kvrecord_decode(record->value, &kv);
	put_text("key", kv.key);
	printf(",\"mod_revision\":%" PRId64 ",\"sub_revision\":%" PRIu32, mod, sub);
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
	putchar('"');
	for (size_t i = 0; i < text.len; i++)
	{
		uint8_t c = text.data[i];
		size_t n = utf8_sequence(text.data + i, text.len - i);
		uint32_t control = utf8_control(text.data + i, n);

		if (control != 0)
		{
			printf("\\u%04x", control);
			i += n - 1;
		}
		else if (c == '"' || c == '\\')
			printf("\\%c", c);
		else if (c < 0x20 || c == 0x7f)
			printf("\\u%04x", c);
		else
			putchar(c);
	}
	putchar('"');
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
		"clav_dump writes a snapshot in a readable form, one JSON object a "
		"line.\n"
		"\n"
		"usage: clav_dump FILE [OPTION ...]\n"
		"       clav_dump --endpoint HOST:PORT [OPTION ...]\n"
		"\n"
		"  -e, --endpoint URL        take a snapshot of a running server\n"
		"  -u, --user NAME:PASSWORD  log in as (an admin, if auth is on)\n"
		"  --cacert FILE  --cert FILE  --key FILE\n"
		"  -s, --summary             only what the file is and how much is "
		"in it\n"
		"  --show-password-hashes    users with the hashes of their "
		"passwords\n"
		"  --skip-hash-check         read a file whose SHA-256 does not "
		"match\n"
		"  --format json|etcd        json (default), or etcd: a snapshot "
		"for etcd\n"
		"  -o, --output FILE         the new file, with --format etcd\n"
		"  --root-password-file FILE\n"
		"                            root's password in etcd; - is standard "
		"input\n"
		"  --drop-limits             accept that roles have no limits in "
		"etcd\n"
		"  -h, --help    -V, --version\n"
		"\n"
		"A snapshot file is made by \"etcdctl snapshot save FILE\".\n"
		"FILE may also be a snapshot or a data directory of etcd.\n");
}
