/*
 * fuzz_round.c
 *    Frames with the hashes of members: a frame is news only once, and a member
 *    that gets the reports relayed comes to the same result.
 */
#include "server.h"

/* this layer and below */
#include "raftworker/corrupt/round.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Round first;
	Round second;
	Buf relayed;

	round_begin(&first, 1, 0);
	for (uint64_t id = 1; id <= 4; id++)
		round_add_member(&first, id, id < 4);
	second = first;
	(void) round_receive(&first, 1, bytes_make(data, size));
	if (round_receive(&first, 1, bytes_make(data, size)) == ROUND_CHANGED)
		abort();
	buf_init(&relayed, NULL);
	round_encode(&first, &relayed);
	if (round_receive(&second, 2, buf_bytes(&relayed)) == ROUND_MALFORMED ||
		second.result != first.result)
		abort();
	buf_free(&relayed);
	return 0;
}
