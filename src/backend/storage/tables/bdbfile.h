/*
 * bdbfile.h
 *    A Berkeley DB B-tree that is written once, and afterwards only read.
 */
#ifndef STORAGE_TABLES_BDBFILE_H
#define STORAGE_TABLES_BDBFILE_H

#include <db.h>
#include <openssl/sha.h>

#include "tablefile.h"

typedef struct BdbFile
{
	TableFile file;
	uint64_t nrows;
	uint8_t sha256[SHA256_DIGEST_LENGTH];
} BdbFile;

typedef struct BdbReader
{
	/* the current row, valid until the next call */
	Bytes key;
	Bytes value;

	const BdbFile *from;
	DB *db;
	DBC *cursor;
	uint64_t nread;
} BdbReader;

typedef struct BdbWriter
{
	BdbFile *to;
	DB *db;
	int rc; /* of the first call that has failed; set it to discard the file */
} BdbWriter;

extern bool bdbfile_verify(const BdbFile *expected);

extern void bdbfile_reader_open(BdbReader *reader, const BdbFile *from);
extern bool bdbfile_reader_next(BdbReader *reader);
extern void bdbfile_reader_close(BdbReader *reader);

extern void bdbfile_writer_open(BdbWriter *writer, BdbFile *to,
								uint64_t expected_bytes);
extern void bdbfile_writer_put(BdbWriter *writer, Bytes key, Bytes value);
extern int bdbfile_writer_close(BdbWriter *writer);
extern uint64_t bdbfile_item_bytes(size_t len);

#endif /* STORAGE_TABLES_BDBFILE_H */
