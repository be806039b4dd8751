/*
 * pginput.c
 *    Bytes that a client has sent and that are not read yet.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "pginput.h"

#define FIRST_BYTES 1024
/* an idle session does not keep a larger buffer than this */
#define KEEP_BYTES 16384

static void release(PgInput *input);
static void make_room(PgInput *input, size_t n);

void
pginput_add(PgInput *input, Bytes data)
{
	size_t skipped = size_min(input->to_skip, data.len);

	input->to_skip -= skipped;
	if (data.len == skipped)
		return;
	make_room(input, data.len - skipped);
	memcpy(input->data + input->end, data.data + skipped, data.len - skipped);
	input->end += data.len - skipped;
}

Bytes
pginput_bytes(const PgInput *input)
{
	return input->begin == input->end ? BYTES_EMPTY :
										bytes_make(input->data + input->begin,
												   input->end - input->begin);
}

/*
 * Consume and wipe n bytes.  Bytes that have not arrived yet are skipped when
 * they do.
 */
void
pginput_take(PgInput *input, size_t n)
{
	size_t here = size_min(n, input->end - input->begin);

	Assert(input->begin <= input->end && input->end <= input->cap);
	Assert(input->to_skip == 0);
	input->to_skip = n - here;
	if (here > 0)
		secret_wipe(input->data + input->begin, here);
	input->begin += here;
	if (input->begin == input->end)
	{
		input->begin = input->end = 0;
		if (input->cap > KEEP_BYTES)
			release(input);
	}
}

void
pginput_free(PgInput *input)
{
	release(input);
	*input = (PgInput) {.to_skip = 0};
}

static void
release(PgInput *input)
{
	if (input->data != NULL)
		secret_wipe(input->data, input->cap);
	free(input->data);
	input->data = NULL;
	input->cap = 0;
}

/* Not realloc(): it may leave a copy. */
static void
make_room(PgInput *input, size_t n)
{
	size_t held = input->end - input->begin;
	size_t cap = size_max(input->cap, FIRST_BYTES);
	uint8_t *data;

	if (input->cap - input->end >= n)
		return;
	while (cap < held + n)
		cap *= 2;
	data = xmalloc(cap);
	if (held > 0)
		memcpy(data, input->data + input->begin, held);
	release(input);
	*input = (PgInput) {.data = data, .end = held, .cap = cap};
}
