/*
 * fuzz_etcdfile.c
 *    Arbitrary bytes as a snapshot file, and as etcd's log.
 *
 * Checksums would keep most inputs out.  So the input is also read as small
 * pages without meta pages, and as one log entry with a correct checksum.  The
 * server's loader must take each record of a file that is accepted.  The state
 * is then written as a snapshot, which must have the same records.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/elog.h"

/* the program */
#include "backend/backup/etcd34.h"
#include "backend/backup/etcdwal.h"
#include "state/snapshot/statekind.h"

#define PAGE_BYTES 64

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int
load_record(void *draft, const SnapRecord *record)
{
	if (statekind_load(draft, record) != NULL)
		abort();
	return 0;
}

static void
write_again(const SnapFile *file)
{
	StoreVersion *draft = store_draft();
	Buf written = {.mcx = file->mcx};
	Buf digests = {.mcx = file->mcx};
	SnapFile *again;

	draft->kv_revision = file->state.kv_revision;
	draft->compacted_revision = file->state.compacted_revision;
	(void) snapfile_scan(file, load_record, draft);
	if (lease_load_keys(draft) != NULL)
		abort();
	snapfile_write(draft, &file->meta, &written);
	again = snapfile_open_bytes("written", buf_bytes(&written));
	snapfile_digest(file, &digests);
	snapfile_digest(again, &digests);
	/* the writer leaves out what a compaction drops */
	if (again->nversions > file->nversions ||
		(again->nversions == file->nversions &&
		 memcmp(digests.data, digests.data + SNAPFILE_HASH_BYTES,
				SNAPFILE_HASH_BYTES) != 0))
		abort();
	snapfile_close(again);
}

/* Reading frees no store memory, so each input gets a store of its own. */
static void
read_database(Bytes input)
{
	MemContext *mcx = mcx_create(NULL, "input");
	EtcdDb *source = etcddb_open(mcx, "input", input);
	SnapFile *file;

	if (source->problem != NULL)
	{
		source->problem = NULL;
		source->bolt = (BoltFile) {.pages = input, .page_bytes = PAGE_BYTES};
		etcddb_scan(source, "meta", etcdrecord_take_meta, &source->meta);
		etcddb_scan(source, "auth", etcdrecord_take_auth, &source->meta);
	}
	store_use_populate_thread(false);
	if (!store_create((size_t) 1 << 30))
		abort();
	store_attach_writer();
	file = snapfile_load(source);
	if (source->problem == NULL)
		write_again(file);
	(void) etcd34_shows_changes(file, input);
	snapfile_close(file);
	store_destroy();
}

static void
read_log(Bytes input)
{
	MemContext *mcx = mcx_create(NULL, "input");
	Buf record = {.mcx = mcx};
	Buf file = {.mcx = mcx};

	(void) etcdwal_read(
		&(EtcdWal) {.first_members.mcx = mcx, .changes.mcx = mcx}, input);
	pbwire_put_uint(&record, 1, 2); /* type: entry */
	pbwire_put_uint(&record, 2,
					~crc32_iscsi((uint8_t *) (uintptr_t) input.data,
								 (int) input.len, UINT32_MAX));
	pbwire_put_bytes(&record, 3, input);
	buf_put_u64(&file, record.len);
	buf_append(&file, record.data, record.len);
	(void) etcdwal_read(
		&(EtcdWal) {.first_members.mcx = mcx, .changes.mcx = mcx},
		buf_bytes(&file));
	mcx_destroy(mcx);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	elog_set_level(LOG_LEVEL_ERROR);
	read_database(bytes_make(data, size));
	read_log(bytes_make(data, size));
	return 0;
}
