/*
 * fuzz_statewire.c
 *	  Frames of a state from arbitrary bytes, which get the right checksum: never
 *	  a bad access, and a frame that is taken encodes to the same bytes.
 */
#include "server.h"

/* this layer and below */
#include "state/snapshot/statewire.h"

extern int	LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Buf			sealed = {0};
	Buf			again = {0};
	SnapFrame	frame;
	SnapRecord	record;

	(void) statewire_decode(bytes_make(data, size), &frame);
	buf_append(&sealed, data, size);
	if (statewire_decode(statewire_end(&sealed), &frame))
	{
		Cursor		body = cursor_make(frame.body);

		statewire_begin(&frame, &again);
		if (!bytes_equal(statewire_end(&again), buf_bytes(&sealed)))
			abort();
		while (statewire_get_record(&body, &record))
			statewire_put_record(&record, &again);
	}
	buf_free(&sealed);
	buf_free(&again);
	return 0;
}
