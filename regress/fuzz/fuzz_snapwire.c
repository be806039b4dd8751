/*
 * fuzz_snapwire.c
 *    Frames of a state from arbitrary bytes, which get the right checksum:
 *    never a bad access, and a frame that is taken encodes to the same bytes.
 */
#include "server.h"

/* this layer and below */
#include "state/snapshot/snapwire.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Buf sealed = {0};
	Buf again = {0};
	SnapFrame frame;
	SnapRecord record;

	(void) snapwire_decode(bytes_make(data, size), &frame);
	buf_append(&sealed, data, size);
	if (snapwire_decode(snapwire_end(&sealed), &frame))
	{
		Cursor body = cursor_make(frame.body);

		snapwire_begin(&frame, &again);
		if (!bytes_equal(snapwire_end(&again), buf_bytes(&sealed)))
			abort();
		while (snapwire_get_record(&body, &record))
		{
			(void) statekind_check(&record, 1000, 1000);
			snapwire_put_record(&record, &again);
		}
	}
	buf_free(&sealed);
	buf_free(&again);
	return 0;
}
