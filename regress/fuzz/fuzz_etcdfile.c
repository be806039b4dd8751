/*
 * fuzz_etcdfile.c
 *    Arbitrary bytes as etcd's database, and as its log.
 *
 * Checksums would keep most inputs out.  So the input is also read as small
 * pages without meta pages, and as one log entry with a correct checksum.  A
 * version that is accepted must be the same after it was written and read
 * again.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/elog.h"

/* the program */
#include "frontend/common/etcdfile/etcdwal.h"
#include "frontend/common/etcdfile/importauth.h"

#define PAGE_BYTES 64

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The real one ends the program at a bad record. */
void
etcdsource_scan(const EtcdSource *source, const char *bucket,
				BoltRecordFn visit, void *arg)
{
	(void) bolt_scan(&source->bolt, bucket, visit, arg);
}

/* An import frees no store memory, so each gets a store of its own. */
static void
read_users(const EtcdSource *source, MemContext *mcx)
{
	elog_set_level(LOG_LEVEL_ERROR);
	store_use_populate_thread(false);
	if (!store_create((size_t) 1 << 30))
		abort();
	store_attach_writer();
	importauth_read(source, &(StoreVersion) {0}, mcx);
	store_destroy();
}

static const char *
take_record(void *mcx, Bytes key, Bytes value)
{
	Buf new_key = {.mcx = mcx};
	Buf new_value = {.mcx = mcx};
	LeaseRecord lease;
	KvRecord a;
	KvRecord b;

	(void) etcdrecord_get_lease(key, value, &lease);
	if (!etcdrecord_get_version(key, value, &a))
		return NULL;
	etcdrecord_put_version(&a, &new_key, &new_value);
	if (!etcdrecord_get_version(buf_bytes(&new_key), buf_bytes(&new_value),
								&b) ||
		!bytes_equal(a.key, b.key) || !bytes_equal(a.value, b.value) ||
		a.mod_revision != b.mod_revision || a.version != b.version ||
		a.create_revision != b.create_revision || a.lease != b.lease)
		abort();
	return NULL;
}

static void
read_database(Bytes input, MemContext *mcx)
{
	EtcdSource source = {0};

	if (!bolt_has_magic(input) || bolt_open(&source.bolt, input) != NULL)
		source.bolt = (BoltFile) {.pages = input, .page_bytes = PAGE_BYTES};
	etcdsource_scan(&source, "meta", etcdrecord_take_meta, &source.meta);
	etcdsource_scan(&source, "key", take_record, mcx);
	if (bolt_scan(&source.bolt, "auth", etcdrecord_take_auth, &source.meta) ==
		NULL)
		read_users(&source, mcx);
}

static void
read_log(Bytes input, MemContext *mcx)
{
	Buf record = {.mcx = mcx};
	Buf file = {.mcx = mcx};

	(void) etcdwal_read(&(EtcdWal) {0}, input);
	pbwire_put_uint(&record, 1, 2); /* type: entry */
	pbwire_put_uint(&record, 2,
					~crc32_iscsi((uint8_t *) (uintptr_t) input.data,
								 (int) input.len, UINT32_MAX));
	pbwire_put_bytes(&record, 3, input);
	buf_put_u64(&file, record.len);
	buf_append(&file, record.data, record.len);
	(void) etcdwal_read(&(EtcdWal) {0}, buf_bytes(&file));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	MemContext *mcx = mcx_create(NULL, "input");

	read_database(bytes_make(data, size), mcx);
	read_log(bytes_make(data, size), mcx);
	mcx_destroy(mcx);
	return 0;
}
