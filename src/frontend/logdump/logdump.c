/*
 * logdump.c
 *    clav_logdump: prints the raft log (doc/reference/inspecting.md).
 *
 * reader.c delivers the entries, filter.c chooses among them, and describe.c
 * makes a line of each.  This file has the options and the statistics.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <err.h>
#include <getopt.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "common/keytext.h"
#include "common/timetext.h"
#include "raft/segment.h"

/* this program */
#include "../common/keyoptions.h"
#include "filter.h"
#include "reader.h"

#define EXIT_DAMAGED 1
#define EXIT_USAGE 2
#define EXIT_INCOMPLETE 3

enum
{
	OPTION_VALUES = 256,
	OPTION_OFFSETS,
	OPTION_STATS,
	OPTION_ARCHIVE,
	OPTION_TIMELINE,
	OPTION_LIST_KINDS
};

typedef struct Count
{
	uint64_t entries;
	uint64_t replaced;
	uint64_t bytes;
	uint64_t first_index;
	uint64_t last_index;
} Count;

typedef struct Dump
{
	Reader reader;
	Filter filter;
	bool with_values;
	bool with_offsets;
	bool is_stats;
	bool is_archive;
	Line line;
	MemContext *entry_mcx;
	Count counts[KIND_COUNT];
	Count total;
} Dump;

static const struct option long_options[] = {
	{"data-dir", required_argument, NULL, 'D'},
	{"archive", required_argument, NULL, OPTION_ARCHIVE},
	{"timeline", required_argument, NULL, OPTION_TIMELINE},
	{"start", required_argument, NULL, 's'},
	{"end", required_argument, NULL, 'e'},
	{"user", required_argument, NULL, 'u'},
	{"prefix", required_argument, NULL, 'p'},
	{"kind", required_argument, NULL, 'k'},
	{"list-kinds", no_argument, NULL, OPTION_LIST_KINDS},
	{"json", no_argument, NULL, 'j'},
	{"values", no_argument, NULL, OPTION_VALUES},
	{"offsets", no_argument, NULL, OPTION_OFFSETS},
	{"stats", no_argument, NULL, OPTION_STATS},
	KEYOPTIONS_LONG,
	{"help", no_argument, NULL, 'h'},
	{"version", no_argument, NULL, 'V'},
	{NULL, 0, NULL, 0}};

static void read_options(int argc, char **argv, Dump *dump);
static void take_option(Dump *dump, int option);
static uint64_t parse_index(const char *text);
static Bytes parse_bytes(const char *text, MemContext *mcx);
static void parse_kinds(char *list, Filter *filter);
static void take_entry(void *arg, const LogEntry *log,
					   const EntryLocation *location);
static void print_entry(Dump *dump, const DecodedEntry *entry,
						const EntryLocation *location);
static void describe_record(Line *line, const LogOp *op,
							const EntryLocation *location);
static void count_entry(Count *count, const LogEntry *log, bool is_replaced);
static void print_stats(Dump *dump);
static void print_count(Line *line, const char *kind, const Count *count);
static void print_line(Line *line);
static void print_help(void);

int
main(int argc, char **argv)
{
	static PathList inputs;
	MemContext *mcx = mcx_create(NULL, "logdump");
	Dump dump = {
		.reader = {.on_entry = take_entry, .arg = &dump, .mcx = mcx},
		.filter.last_index = UINT64_MAX,
		.line.text.mcx = mcx,
		.entry_mcx = mcx_create(mcx, "entry"),
	};

	elog_set_process_name("clav_logdump");
	elog_set_format(LOG_FORMAT_CONSOLE);
	read_options(argc, argv, &dump);
	reader_list_paths(&dump.reader, &inputs);
	(void) confine_process(
		&(Confinement) {.readable = inputs.paths, .keeps_locks = true});
	if (dump.is_archive)
		reader_run_archive(&dump.reader, dump.filter.first_index,
						   dump.filter.last_index);
	else
		reader_run(&dump.reader);
	if (dump.is_stats)
		print_stats(&dump);
	if (fflush(stdout) != 0 || ferror(stdout))
		errx(EXIT_INCOMPLETE, "could not write all of the output");
	mcx_destroy(mcx);
	if (dump.reader.has_damage)
		return EXIT_DAMAGED;
	return dump.reader.has_failed ? EXIT_INCOMPLETE : EXIT_SUCCESS;
}

/* ---- options ---- */

/* Also passes the paths to the reader.  Exits after a mistake. */
static void
read_options(int argc, char **argv, Dump *dump)
{
	const char *data_dir = NULL;
	const char *default_dir;
	int c;

	while ((c = getopt_long(argc, argv, "C:D:s:e:u:p:k:jhV", long_options,
							NULL)) != -1)
	{
		if (c == 'D')
			data_dir = optarg;
		else
			take_option(dump, c);
	}
	default_dir = keyoptions_read_config(data_dir, EXIT_FAILURE);
	if (optind == argc && !dump->is_archive)
		data_dir = default_dir;
	if ((data_dir != NULL) + (optind < argc) + dump->is_archive != 1)
		errx(EXIT_USAGE,
			 "specify exactly one of --data-dir, segment paths and --archive");
	if (dump->is_archive ? dump->with_offsets : dump->reader.timeline != 0)
		errx(
			EXIT_USAGE,
			"--timeline applies only to an archive, and --offsets only to segments");
	if (dump->filter.first_index > dump->filter.last_index)
		errx(EXIT_USAGE, "--start is greater than --end");
	keyoptions_load();
	if (data_dir != NULL)
		reader_add(&dump->reader, data_dir);
	for (int i = optind; i < argc; i++)
		reader_add(&dump->reader, argv[i]);
}

static void
take_option(Dump *dump, int option)
{
	Filter *filter = &dump->filter;

	switch (option)
	{
		case 's':
			filter->first_index = parse_index(optarg);
			break;
		case 'e':
			filter->last_index = parse_index(optarg);
			break;
		case 'u':
			filter->has_user = true;
			filter->user = parse_bytes(optarg, dump->reader.mcx);
			break;
		case 'p':
			filter->has_prefix = true;
			filter->prefix = parse_bytes(optarg, dump->reader.mcx);
			break;
		case 'k':
			parse_kinds(optarg, filter);
			break;
		case 'j':
			dump->line.is_json = true;
			break;
		case OPTION_ARCHIVE:
			dump->is_archive = true;
			reader_add_archive(&dump->reader, optarg);
			break;
		case OPTION_TIMELINE:
			if (!archive_parse_timeline(optarg, &dump->reader.timeline))
				errx(EXIT_USAGE, "\"%s\" is not a timeline", optarg);
			break;
		case OPTION_VALUES:
			dump->with_values = true;
			break;
		case OPTION_OFFSETS:
			dump->with_offsets = true;
			break;
		case OPTION_STATS:
			dump->is_stats = true;
			break;
		case OPTION_LIST_KINDS:
			for (EntryKind kind = 0; kind < KIND_COUNT; kind++)
				puts(describe_kind(kind));
			exit(EXIT_SUCCESS);
		case 'h':
			print_help();
			exit(EXIT_SUCCESS);
		case 'V':
			printf("clav_logdump %s\n", CLAVIGER_VERSION);
			exit(EXIT_SUCCESS);
		default:
			if (!keyoptions_take(option, optarg))
				exit(EXIT_USAGE);
	}
}

static uint64_t
parse_index(const char *text)
{
	char *end;
	uint64_t index;

	errno = 0;
	index = strtoull(text, &end, 10);
	if (!isdigit((unsigned char) text[0]) || errno != 0 || *end != '\0')
		errx(EXIT_USAGE, "\"%s\" is not an index", text);
	return index;
}

static Bytes
parse_bytes(const char *text, MemContext *mcx)
{
	Buf room = {.mcx = mcx};

	return keytext_bytes(bytes_from_cstr(text), &room);
}

static void
parse_kinds(char *list, Filter *filter)
{
	const char *name;

	filter->has_kinds = true;
	while ((name = strsep(&list, ",")) != NULL)
	{
		EntryKind kind = 0;

		while (kind < KIND_COUNT && strcmp(name, describe_kind(kind)) != 0)
			kind++;
		if (kind == KIND_COUNT)
			errx(EXIT_USAGE, "unknown entry kind \"%s\"; see --list-kinds",
				 name);
		filter->kinds[kind] = true;
	}
}

/* ---- output ---- */

/* Reader.on_entry.  No filter hides the message about an undecodable entry. */
static void
take_entry(void *arg, const LogEntry *log, const EntryLocation *location)
{
	Dump *dump = arg;
	DecodedEntry entry;

	mcx_reset(dump->entry_mcx);
	entry = describe_decode(log, dump->entry_mcx);
	if (entry.kind == KIND_UNDECODABLE && !location->is_replaced)
	{
		fflush(stdout);
		if (location->record != NULL)
			warnx("entry %" PRIu64 " of timeline " ARCHIVE_TIMELINE
				  " cannot be decoded; "
				  "another release may have written it",
				  log->index, location->timeline);
		else
			warnx("entry %" PRIu64 " at offset %" PRIu64 " of \"%s\" cannot be "
				  "decoded; another release may have written it",
				  log->index, location->offset, location->path);
		dump->reader.has_damage = true;
	}
	if (!filter_accepts(&dump->filter, &entry))
		return;
	count_entry(&dump->counts[entry.kind], log, location->is_replaced);
	count_entry(&dump->total, log, location->is_replaced);
	if (!dump->is_stats)
		print_entry(dump, &entry, location);
}

static void
print_entry(Dump *dump, const DecodedEntry *entry,
			const EntryLocation *location)
{
	Line *line = &dump->line;

	line_begin(line);
	line_flag(line, "replaced", location->is_replaced);
	if (location->record != NULL)
		describe_record(line, &entry->op, location);
	describe_entry(line, entry, dump->with_values);
	if (dump->with_offsets)
	{
		line_id(line, "segment", location->segment);
		line_uint(line, "offset", location->offset);
		line_uint(line, "record_bytes", location->record_bytes);
	}
	print_line(line);
}

/*
 * The time is one word that clav_restore accepts as a target.  For an entry
 * without a time of its own, it is the time at which the member applied it.
 */
static void
describe_record(Line *line, const LogOp *op, const EntryLocation *location)
{
	char text[TIMETEXT_BYTES];

	snprintf(text, sizeof(text), ARCHIVE_TIMELINE, location->timeline);
	line_word(line, "timeline", text);
	timetext_write(op->time_ms != 0 ? op->time_ms : location->record->time_ms,
				   text);
	*strchr(text, ' ') = 'T';
	line_word(line, "time", text);
	line_int(line, "revision_after", location->record->revision);
	line_flag(line, "refused", location->record->is_refused);
}

static void
count_entry(Count *count, const LogEntry *log, bool is_replaced)
{
	/* each timeline of an archive counts its indexes anew */
	if (count->entries++ == 0 || log->index < count->first_index)
		count->first_index = log->index;
	if (log->index > count->last_index)
		count->last_index = log->index;
	count->replaced += is_replaced;
	count->bytes += segment_record_size(log->data.len);
}

static void
print_stats(Dump *dump)
{
	if (!dump->line.is_json)
		printf("%-24s %9s %8s %11s %11s %11s\n", "kind", "entries", "replaced",
			   "bytes", "first_index", "last_index");
	for (EntryKind kind = 0; kind < KIND_COUNT; kind++)
	{
		if (dump->counts[kind].entries > 0)
			print_count(&dump->line, describe_kind(kind), &dump->counts[kind]);
	}
	print_count(&dump->line, "total", &dump->total);
}

static void
print_count(Line *line, const char *kind, const Count *count)
{
	if (!line->is_json)
	{
		printf("%-24s %9" PRIu64 " %8" PRIu64 " %11" PRIu64 " %11" PRIu64
			   " %11" PRIu64 "\n",
			   kind, count->entries, count->replaced, count->bytes,
			   count->first_index, count->last_index);
		return;
	}
	line_begin(line);
	line_word(line, "kind", kind);
	line_uint(line, "entries", count->entries);
	line_uint(line, "replaced", count->replaced);
	line_uint(line, "bytes", count->bytes);
	line_uint(line, "first_index", count->first_index);
	line_uint(line, "last_index", count->last_index);
	print_line(line);
}

static void
print_line(Line *line)
{
	line_end(line);
	if (fwrite(line->text.data, line->text.len, 1, stdout) != 1)
		err(EXIT_INCOMPLETE, "could not write the output");
}

static void
print_help(void)
{
	printf(
		"clav_logdump prints the raft log, one line per entry.\n"
		"\n"
		"usage: clav_logdump --data-dir DIR [OPTION ...]\n"
		"       clav_logdump PATH ... [OPTION ...]\n"
		"       clav_logdump --archive DIR [OPTION ...]\n"
		"\n"
		"  -D, --data-dir DIR    data directory; the server does not have to be stopped\n"
		"  --archive DIR         read an archive, which includes times and outcomes;\n"
		"                        repeatable\n"
		"  --timeline ID         read only this timeline of the archive\n"
		"  -s, --start INDEX     start at this index\n"
		"  -e, --end INDEX       stop after this index\n"
		"  -u, --user NAME       show only this user's requests and logins\n"
		"  -p, --prefix KEY      show only entries that affect keys with this prefix\n"
		"  -k, --kind KIND,...   show only entries of these kinds\n"
		"  --list-kinds          print the names of all entry kinds\n"
		"  -j, --json            print each entry as a JSON object\n"
		"  --values              also print the values of keys\n"
		"  --offsets             also print the segment and offset of each entry\n"
		"  --stats               print counts and sizes by kind instead of entries\n"
		"  -C, --config-dir DIR  configuration directory; supplies -D and the master key\n" KEYOPTIONS_HELP
		"  -h, --help    -V, --version\n"
		"\n"
		"Each PATH is a segment file or a directory of segments.  Password hashes\n"
		"and tokens are never printed.\n"
		"\n"
		"Exit status: 0 no damage, 1 the log is damaged, 2 usage error, 3 a file\n"
		"could not be read or the output could not be written.\n");
}
