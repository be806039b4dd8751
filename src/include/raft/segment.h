/*
 * segment.h
 *    The bytes of one segment of the raft log, without any I/O.
 *
 * log.c reads and writes the files.  The format has functions of its own, so
 * that tests and fuzzing work in memory.  It is drawn in segment.c.
 */
#ifndef RAFT_SEGMENT_H
#define RAFT_SEGMENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "lib/bytes.h"
#include "raft/log.h"

#define SEGMENT_HEADER_BYTES 64
#define SEGMENT_RECORD_BYTES 40 /* before the data */
#define SEGMENT_FORMAT_VERSION 1
#define SEGMENT_FORMAT_ENCRYPTED 2

/* the most data in a record; max_request_bytes keeps entries far below it */
#define SEGMENT_MAX_DATA_BYTES (1u << 30)

typedef struct SegmentHeader
{
	uint64_t number; /* counts up by one from segment to segment */
	uint64_t cluster_id;
	uint64_t first_index; /* of the first record */
	uint64_t size;		  /* of the whole file */
	uint64_t salt;		  /* random, new each time a file is used */
	bool is_encrypted;
	uint32_t crc; /* of the above; set by encode and decode */
} SegmentHeader;

typedef enum SegmentEnd
{
	SEGMENT_CLEAN,	/* nothing was written behind the last record */
	SEGMENT_TORN,	/* a crash cut the last write short */
	SEGMENT_DAMAGED /* bytes that had been synced are lost */
} SegmentEnd;

typedef struct SegmentScan
{
	SegmentEnd end;
	SegmentChain chain;	 /* behind the last valid record */
	uint64_t next_index; /* first_index when there is no record */
	uint64_t last_term;	 /* 0 when there is no record */
	uint32_t end_batch;	 /* of the record that is missing at the end */
	const char *why;	 /* SEGMENT_DAMAGED: a literal */
} SegmentScan;

/* sets header->crc */
extern void segment_header_encode(SegmentHeader *header,
								  uint8_t out[SEGMENT_HEADER_BYTES]);
/* False, with the reason in *why (a literal), if it is not a valid header. */
extern bool segment_header_decode(Bytes file, SegmentHeader *header,
								  const char **why);
/* The same if the header does not fit its file and its log. */
extern bool segment_header_fits(const SegmentHeader *header, uint64_t number,
								uint64_t cluster_id, uint64_t file_bytes,
								const char **why);
/* False if this is not the name of a segment's file. */
extern bool segment_name_decode(const char *name, uint64_t *number);
extern SegmentChain segment_chain_begin(const SegmentHeader *header);

/* bytes that a record takes */
extern size_t segment_record_size(size_t data_len);

/*
 * Encode one write's records, all of the same batch; moves the chain behind
 * them.
 */
extern void segment_batch_encode(SegmentChain *chain, const LogEntry *entries,
								 uint32_t n, Buf *out);

/*
 * Walk the records of a whole file whose header has been decoded.  fn (may be
 * NULL) gets each valid entry; its data borrows from file.
 */
extern void segment_scan(Bytes file, const SegmentHeader *header,
						 void (*fn)(void *arg, const LogEntry *entry),
						 void *arg, SegmentScan *scan);
/*
 * After the scan of a named segment: a first batch that is not whole is damage.
 */
extern void segment_judge_first_batch(uint64_t number, SegmentScan *scan);

/*
 * Decode the record at chain->offset and move the chain behind it.  part is the
 * file from part_offset on; the entry's data borrows from it.  False if the
 * record is not valid, or if part does not hold all of it.
 */
extern bool segment_next(Bytes part, uint64_t part_offset, SegmentChain *chain,
						 LogEntry *entry);

/* ---- segment_cipher.c; the keys are those of the process's keyring ---- */

/*
 * segment_batch_encode() for an encrypted segment.  The data of each record
 * grows by ENVELOPE_BYTES.
 */
extern void segment_encrypt_batch(const SegmentHeader *header,
								  SegmentChain *chain, const LogEntry *entries,
								  uint32_t n, Buf *out);

/*
 * If the segment is encrypted, replace the entry's data by its plaintext, which
 * lies in *room.  False if the entry is not authentic, or its key is unknown.
 */
extern bool segment_decrypt_entry(const SegmentHeader *header, LogEntry *entry,
								  Buf *room);

#endif /* RAFT_SEGMENT_H */
