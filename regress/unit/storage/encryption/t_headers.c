/*
 * t_headers.c
 *    Changes each byte of the header of each encrypted format, corrects the
 *    checksums as an attacker would, and reads the file with each key that
 *    opens it.  storage/tables/t_tables.c has the blocks of the tables, and
 *    t_envelope.c the envelopes that rows and rescue requests consist of.
 */
#include "server.h"

/* system */
#include <endian.h>
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>
#include <isa-l/crc.h>
#include <openssl/pem.h>

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "backup/snapcipher.h"
#include "raft/engine.h"
#include "raft/segment.h"
#include "raftworker/archive/archive.h"
#include "storage/encryption/filetag.h"
#include "storage/encryption/keyring.h"

#define HEX_16 "0123456789abcdef"
#define MASTER_KEY BYTES_LITERAL(HEX_16 HEX_16 HEX_16 HEX_16)
#define DATA BYTES_LITERAL("some data")
#define SNAPSHOT_HEAD_BYTES 2048
#define SNAPSHOT_SUMMARY_BYTES 72
#define ARCHIVE_BODY_OFFSET 16
#define SEGMENT_NAME "0000000000000001.log"
#define SEGMENT_BYTES 4096
#define SEGMENT_SIZE_OFFSET 40
#define VOTE_CRC_OFFSET 40

/* Corrects the checksums of a copy of the file.  True if it is accepted. */
typedef bool (*ReadFn)(Buf *file);

static char dir[] = "/tmp/t_headers.XXXXXX";
static char error[1024];
static Buf private_pem;
static DataKey data_key;
static HeaderCheck last_check;
static ArchiveRecord archived;
static LogEntry logged;

/* Load only the master key, or only the recovery key, and open the keyring. */
static void
use_key(bool is_master)
{
	Buf keyring = {0};

	keyring_encode(&keyring);
	keywrap_forget_keys();
	assert_true(
		keywrap_add_keys(is_master ? MASTER_KEY : buf_bytes(&private_pem),
						 error, sizeof(error)));
	assert_true(keyring_decode(buf_bytes(&keyring), error, sizeof(error)));
	buf_free(&keyring);
}

static bool
accepts(ReadFn read, const Buf *file, size_t at, uint8_t change)
{
	Buf copy = {0};
	bool is_accepted;

	buf_append(&copy, file->data, file->len);
	copy.data[at] ^= change;
	is_accepted = read(&copy);
	buf_free(&copy);
	return is_accepted;
}

/* Each byte in [from, to) is changed.  RSA is slow, so it gets one bit each. */
static void
expect_refusals(ReadFn read, const Buf *file, size_t from, size_t to)
{
	for (int is_master = 0; is_master <= 1; is_master++)
	{
		assert_true(accepts(read, file, 0, 0));
		use_key(is_master);
		for (size_t at = from; at < to; at++)
		{
			for (int bit = 0; bit < 8; bit++)
			{
				if ((is_master || bit == (int) (at % 8)) &&
					accepts(read, file, at, (uint8_t) (1 << bit)))
					fail_msg("the %s key accepts a change of byte %zu",
							 is_master ? "master" : "recovery", at);
			}
		}
		assert_true(accepts(read, file, 0, 0));
	}
}

static void
put_crc(uint8_t *place, uint8_t *data, size_t len, uint32_t seed)
{
	const uint32_t crc = htole32(crc32_iscsi(data, (int) len, seed));

	memcpy(place, &crc, sizeof(crc));
}

static void
write_file(const char *name, const Buf *contents)
{
	FILE *file;
	char path[64];

	snprintf(path, sizeof(path), "%s/%s", dir, name);
	assert_non_null(file = fopen(path, "w"));
	assert_int_equal(fwrite(contents->data, 1, contents->len, file),
					 contents->len);
	assert_int_equal(fclose(file), 0);
}

/* Move a file of the test's directory into memory. */
static Buf
take_file(const char *name)
{
	Buf contents = {0};
	char path[64];

	snprintf(path, sizeof(path), "%s/%s", dir, name);
	assert_int_equal(file_read(path, FILE_NO_LIMIT, &contents), 0);
	assert_int_equal(unlink(path), 0);
	return contents;
}

static void
remove_file(const char *name)
{
	Buf contents = take_file(name);

	buf_free(&contents);
}

/* ---- snapshots; snapcipher_decrypt() leaves the SHA-256 to its caller ---- */

static bool
read_snapshot(Buf *file)
{
	Buf database = {0};
	DataKey key;
	bool is_accepted = snapcipher_decrypt(buf_bytes(file), &key, &database,
										  error, sizeof(error));

	buf_free(&database);
	return is_accepted;
}

/* The first chunk's nonce is included, because it marks the file as new. */
static void
test_snapshot(void **state)
{
	Buf file = {0};

	snapcipher_write(&data_key, &(SnapSummary) {.database_bytes = DATA.len},
					 DATA, &file);
	snapfile_append_hash(&file);
	expect_refusals(read_snapshot, &file, 0,
					SNAPSHOT_HEAD_BYTES + ENVELOPE_BYTES);
	buf_free(&file);
}

/* ---- archive files, which are the same in the spool ---- */

/* The file is a header, to which this adds the record. */
static bool
read_archive(Buf *file)
{
	uint8_t *length = file->data + ARCHIVE_BODY_OFFSET - sizeof(uint32_t);
	ArchiveReader reader;
	ArchiveRecord record;
	Buf plain = {0};
	DataKey key;
	bool is_accepted;

	put_crc(length - sizeof(uint32_t), length,
			(size_t) (file->data + file->len - length), ~0u);
	if (!archive_reader_open(&reader, buf_bytes(file)))
		return false;
	archive_put_record(reader.header.timeline, &archived, file);
	is_accepted = archive_reader_open(&reader, buf_bytes(file)) &&
				  keywrap_open_data_key(reader.header.wrapped_key, &key, error,
										sizeof(error)) &&
				  archive_reader_next(&reader, &record) &&
				  archive_decrypt_record(&reader.header, &key.key, &record,
										 &plain, &last_check) &&
				  last_check == HEADER_AUTHENTIC;
	buf_free(&plain);
	return is_accepted;
}

static void
test_archive(void **state)
{
	const ArchiveHeader header = {.timeline = 7,
								  .cluster_id = 8,
								  .member_id = 9,
								  .first_index = 10,
								  .wrapped_key = keywrap_wrapped(&data_key)};
	Buf envelope = {0};
	Buf file = {0};

	archived.entry = (LogEntry) {10, 1, ENTRY_COMMAND, DATA};
	archive_encrypt_record(&header, &data_key.key, &archived, &envelope);
	archive_put_header(&header, &file);
	expect_refusals(read_archive, &file, 0, strlen("CLAVARCH"));
	expect_refusals(read_archive, &file, ARCHIVE_BODY_OFFSET - sizeof(uint32_t),
					file.len);
	assert_int_equal(last_check, HEADER_AUTHENTIC);
	for (size_t at = 0; at < envelope.len; at++)
	{
		envelope.data[at] ^= 1;
		assert_false(accepts(read_archive, &file, 0, 0));
		envelope.data[at] ^= 1;
	}
	buf_free(&envelope);
	buf_free(&file);
}

/* A header MAC is recognized, and does not affect decryption. */
static void
test_envelopes_of_both_kinds(void **state)
{
	const EnvelopeKey *key = &data_key.key;
	Buf old = {0};
	Buf new = {0};
	Buf plain = {0};

	envelope_encrypt(key, DATA, DATA, &old);
	assert_int_equal(envelope_check_header(key, DATA, DATA, buf_bytes(&old)),
					 HEADER_UNVERIFIED);
	envelope_encrypt_with_header(key, DATA, DATA, DATA, &new);
	assert_true(envelope_decrypt(key, DATA, buf_bytes(&new), &plain));
	assert_true(bytes_equal(buf_bytes(&plain), DATA));
	old.len = 0;
	envelope_encrypt_with_header(key, DATA, DATA, DATA, &old);
	assert_false(bytes_equal(buf_bytes(&old), buf_bytes(&new)));
	buf_free(&old);
	buf_free(&new);
	buf_free(&plain);
}

/* ---- the files of a data directory ---- */

/* A refusal leaves the keyring empty, until the genuine file is read again. */
static bool
read_keyring(Buf *file)
{
	return keyring_decode(buf_bytes(file), error, sizeof(error));
}

static void
test_keyring(void **state)
{
	Buf file = {0};

	keyring_encode(&file);
	expect_refusals(read_keyring, &file, 0, file.len);
	buf_free(&file);
}

static void
keep_entry(void *arg, const LogEntry *entry)
{
	logged = *entry;
}

/* The record's checksum continues that of the header, so it is written anew. */
static bool
read_segment(Buf *file)
{
	const size_t crc_offset = SEGMENT_HEADER_BYTES - sizeof(uint32_t);
	const size_t size = file->len;
	SegmentHeader header;
	const char *why;
	RaftLog *log;

	put_crc(file->data + crc_offset, file->data, crc_offset, 0);
	if (segment_header_decode(buf_bytes(file), &header, &why))
	{
		SegmentChain chain = segment_chain_begin(&header);

		file->len = SEGMENT_HEADER_BYTES;
		segment_batch_encode(&chain, &logged, 1, file);
		file->len = size;
	}
	write_file(SEGMENT_NAME, file);
	log = log_load(&(LogOptions) {.dir = dir, .segment_bytes = SEGMENT_BYTES},
				   LOG_ANY_INDEX, NULL, NULL, error, sizeof(error));
	if (log != NULL)
		log_close(log);
	return log != NULL;
}

static void
test_segment(void **state)
{
	const LogOptions options = {
		.dir = dir, .segment_bytes = SEGMENT_BYTES, .cluster_id = 8};
	SegmentHeader header;
	SegmentScan scan;
	const char *why;
	RaftLog *log;
	Buf file;

	assert_true(log_create(&options, 1, error, sizeof(error)));
	log = log_load(&options, 0, NULL, NULL, error, sizeof(error));
	assert_int_equal(
		log_append(log, &(LogEntry) {1, 1, ENTRY_COMMAND, DATA}, 1), 0);
	log_close(log);
	file = take_file(SEGMENT_NAME);
	assert_true(segment_header_decode(buf_bytes(&file), &header, &why));
	segment_scan(buf_bytes(&file), &header, keep_entry, NULL, &scan);
	expect_refusals(read_segment, &file, 0, SEGMENT_SIZE_OFFSET);
	expect_refusals(read_segment, &file, SEGMENT_SIZE_OFFSET + sizeof(uint64_t),
					SEGMENT_HEADER_BYTES - sizeof(uint32_t));

	/* a smaller size only truncates the log, which no key can detect */
	for (size_t bit = 0; bit < 64; bit++)
	{
		if ((header.size >> bit & 1) == 0)
			assert_false(accepts(read_segment, &file,
								 SEGMENT_SIZE_OFFSET + bit / 8,
								 (uint8_t) (1 << bit % 8)));
	}
	remove_file(SEGMENT_NAME);
	buf_free(&file);
}

/* The file has only the one slot, so that there is none to fall back on. */
static bool
read_vote(Buf *file)
{
	put_crc(file->data + VOTE_CRC_OFFSET, file->data, VOTE_CRC_OFFSET, 0);
	write_file("vote", file);
	return vote_check_tag(dir) == 0;
}

static void
test_vote(void **state)
{
	const size_t tag_offset = VOTE_CRC_OFFSET + sizeof(uint32_t);
	Buf file;

	assert_int_equal(vote_create(dir, 5, 6), 0);
	file = take_file("vote");
	file.len /= 2;
	expect_refusals(read_vote, &file, 0, VOTE_CRC_OFFSET);
	expect_refusals(read_vote, &file, tag_offset, tag_offset + ENVELOPE_BYTES);
	remove_file("vote");
	buf_free(&file);
}

/* A hexadecimal digit means the same in both cases. */
static bool
read_tagged(Buf *file)
{
	for (size_t i = 0; i < file->len; i++)
	{
		if (file->data[i] >= 'A' && file->data[i] <= 'F')
			return false;
	}
	return filetag_check("name", buf_bytes(file));
}

static void
test_tagged_text(void **state)
{
	Buf file = {0};

	buf_printf(&file, "x = 1;\n");
	filetag_set("name", &file);
	expect_refusals(read_tagged, &file, 0, file.len);
	buf_free(&file);
}

/* Make a data key that the master key and a new recovery key wrap. */
static int
set_up(void **state)
{
	EVP_PKEY *rsa = EVP_PKEY_Q_keygen(NULL, NULL, "RSA", (size_t) 2048);
	BIO *bio = BIO_new(BIO_s_mem());
	char *pem;
	long len;

	assert_non_null(mkdtemp(dir));
	assert_true(PEM_write_bio_PUBKEY(bio, rsa));
	len = BIO_get_mem_data(bio, &pem);
	assert_true(keywrap_set_recovery_key(bytes_make(pem, (size_t) len), error,
										 sizeof(error)));
	(void) BIO_reset(bio);
	assert_true(PEM_write_bio_PrivateKey(bio, rsa, NULL, NULL, 0, NULL, NULL));
	len = BIO_get_mem_data(bio, &pem);
	buf_append(&private_pem, pem, (size_t) len);
	BIO_free(bio);
	EVP_PKEY_free(rsa);

	assert_true(keywrap_add_keys(MASTER_KEY, error, sizeof(error)) &&
				keyring_add_new_key());
	data_key = *keyring_current();
	return 0;
}

static int
tear_down(void **state)
{
	return rmdir(dir);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_snapshot),
		cmocka_unit_test(test_archive),
		cmocka_unit_test(test_envelopes_of_both_kinds),
		cmocka_unit_test(test_segment),
		cmocka_unit_test(test_vote),
		cmocka_unit_test(test_tagged_text),
		cmocka_unit_test(test_keyring),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}
