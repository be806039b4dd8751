/*
 * export.c
 *    Converts a snapshot of Claviger to one of etcd.
 *
 * Our snapshots list versions by key and etcd's by revision, so pointers into
 * the mapped file are sorted: 32 bytes of memory for each version.
 *
 * The file names no members and no storage version.  Then each release from 3.4
 * on restores it (doc/reference/etcd-files.md 5).  It is written under another
 * name, and renamed when it is durable.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"

/* this layer and below */
#include "raft/log.h"

/* this program */
#include "../snapinput.h"
#include "etcdrecord.h"
#include "export.h"
#include "exportauth.h"

typedef struct Version
{
	uint8_t revision[KVRECORD_KEY_BYTES];
	Bytes record;
} Version;

typedef struct Export
{
	MemContext *mcx;
	SnapMeta meta;
	Version *versions; /* heap */
	uint32_t nversions;
	Bytes root_hash;
	BoltWriter *bolt;
	Buf key;
	Buf value;
} Export;

/* for the signal handler: the unfinished file */
static char part_path[PATH_MAX];

static void sort_versions(Export *export, Bytes snapshot);
static int compare_versions(const void *a, const void *b);
static void check_revisions(const Export *export);
static FILE *create_part(const char *output);
static void on_signal(int signo);
static bool finish_part(FILE *file, const char *output, MemContext *mcx);
static int write_buckets(Export *export, FILE *file);
static void write_versions(Export *export);
static void write_leases(Export *export);
static void write_compaction(Export *export);
static void put_record(Export *export);

void
export_snapshot(Bytes snapshot, const ExportOptions *options)
{
	Export export = {.mcx = mcx_create(NULL, "export")};
	FILE *file;
	int error;

	buf_init(&export.key, export.mcx);
	buf_init(&export.value, export.mcx);
	exportauth_check_limits(options->drops_limits, export.mcx);
	if (options->root_password_file != NULL)
		export.root_hash =
			exportauth_hash_root(options->root_password_file, export.mcx);
	sort_versions(&export, snapshot);
	check_revisions(&export);

	file = create_part(options->output);
	error = write_buckets(&export, file);
	if (error == 0 && !finish_part(file, options->output, export.mcx))
		error = errno;
	if (error != 0)
	{
		(void) unlink(part_path);
		elog_fatal("could not write \"%s\": %s", options->output,
				   strerror(error));
	}
	if ((uint64_t) ftello(file) > ETCD_QUOTA_BYTES / 4 * 3)
		elog_warning("the file has %" PRIu64 " MiB; start etcd with a larger "
					 "--quota-backend-bytes than that",
					 (uint64_t) ftello(file) >> 20);
	fclose(file);
	free(export.versions);
	mcx_destroy(export.mcx);
}

/* ---- before anything is written ---- */

static void
sort_versions(Export *export, Bytes snapshot)
{
	SnapReader reader;
	SnapRecord record;
	uint32_t cap = 0;

	(void) snapreader_open(&reader, snapshot);
	export->meta = reader.meta;
	while (snapreader_next(&reader, &record))
	{
		Version *version;

		if (record.table != SNAP_KEYS)
			continue;
		array_reserve(NULL, export->versions, cap,
					  (size_t) export->nversions + 1);
		version = &export->versions[export->nversions++];
		memcpy(version->revision, record.key.data, KVRECORD_KEY_BYTES);
		version->record = record.value;
	}
	if (reader.error != NULL)
		elog_fatal("the snapshot has changed while it was read");
	if (export->nversions > 0)
		qsort(export->versions, export->nversions, sizeof(Version),
			  compare_versions);
}

static int
compare_versions(const void *a, const void *b)
{
	return memcmp(((const Version *) a)->revision,
				  ((const Version *) b)->revision, KVRECORD_KEY_BYTES);
}

/* etcd takes its revision from the last version or from the compaction. */
static void
check_revisions(const Export *export)
{
	int64_t last = 1;
	uint32_t sub;

	for (uint32_t i = 0; i < export->nversions; i++)
	{
		const Version *version = &export->versions[i];

		(void) kvrecord_key_decode(
			bytes_make(version->revision, KVRECORD_KEY_BYTES), &last, &sub);
		if (i > 0 && compare_versions(version - 1, version) == 0)
			elog_fatal("the snapshot has revision %" PRId64 ".%" PRIu32
					   " twice",
					   last, sub);
	}
	if (export->meta.revision > last &&
		export->meta.revision > export->meta.compacted_revision)
		elog_fatal_hint(NULL, "Put any key, and take another snapshot.",
						"etcd would not keep revision %" PRId64 ", at which no "
						"key has changed",
						export->meta.revision);
}

/* ---- the file ---- */

/* Only the owner may read the file. */
static FILE *
create_part(const char *output)
{
	struct stat st;
	FILE *file;
	int fd;

	if (lstat(output, &st) == 0)
		elog_fatal_hint(NULL, "Name a new file with --output.",
						"\"%s\" exists already", output);
	snprintf(part_path, sizeof(part_path), "%s.part-XXXXXX", output);
	fd = mkostemp(part_path, O_CLOEXEC);
	if (fd < 0 || (file = fdopen(fd, "w+")) == NULL)
		elog_fatal("could not create \"%s\": %s", output, strerror(errno));
	signal(SIGINT, on_signal);
	signal(SIGTERM, on_signal);
	signal(SIGXFSZ, SIG_IGN);
	return file;
}

static void
on_signal(int signo)
{
	(void) unlink(part_path);
	signal(signo, SIG_DFL);
	raise(signo);
}

/* Make the file durable under its final name.  False with errno. */
static bool
finish_part(FILE *file, const char *output, MemContext *mcx)
{
	return snapinput_append_hash(file) && fsync(fileno(file)) == 0 &&
		   rename(part_path, output) == 0 &&
		   log_io_system.fsync_dir(dirname(mcx_strdup(mcx, output))) == 0;
}

/* ---- its contents ---- */

/* All buckets that etcd has, in the order of their names.  0 or an errno. */
static int
write_buckets(Export *export, FILE *file)
{
	BoltWriter *bolt = export->bolt = bolt_begin(file);

	bolt_end_bucket(bolt, "alarm");
	exportauth_write(bolt, export->root_hash, export->mcx);
	bolt_end_bucket(bolt, "cluster");
	write_versions(export);
	bolt_end_bucket(bolt, "key");
	write_leases(export);
	bolt_end_bucket(bolt, "lease");
	bolt_end_bucket(bolt, "members");
	bolt_end_bucket(bolt, "members_removed");
	write_compaction(export);
	bolt_end_bucket(bolt, "meta");
	return bolt_end(bolt);
}

static void
write_versions(Export *export)
{
	for (uint32_t i = 0; i < export->nversions; i++)
	{
		const Version *version = &export->versions[i];
		KvRecord kv;

		(void) kvrecord_read(bytes_make(version->revision, KVRECORD_KEY_BYTES),
							 version->record, export->meta.revision, &kv);
		etcdrecord_put_version(&kv, &export->key, &export->value);
		put_record(export);
	}
}

static void
write_leases(Export *export)
{
	COWTREE_FOREACH (item, &store_draft()->leases)
	{
		etcdrecord_put_lease(lease_from_item(item), &export->key,
							 &export->value);
		put_record(export);
	}
}

/* Without these records etcd would answer reads of history that is gone. */
static void
write_compaction(Export *export)
{
	Buf *value = &export->value;

	if (export->meta.compacted_revision == 0)
		return;
	etcdrecord_put_revision(export->meta.compacted_revision, 0, value);
	bolt_put(export->bolt, BYTES_LITERAL(ETCD_FINISHED_COMPACTION),
			 buf_bytes(value));
	bolt_put(export->bolt, BYTES_LITERAL(ETCD_SCHEDULED_COMPACTION),
			 buf_bytes(value));
}

static void
put_record(Export *export)
{
	bolt_put(export->bolt, buf_bytes(&export->key), buf_bytes(&export->value));
	export->key.len = export->value.len = 0;
}
