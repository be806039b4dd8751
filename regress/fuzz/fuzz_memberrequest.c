/*
 * fuzz_memberrequest.c
 *    The console's requests to another member, and the pages in its replies.
 *    An accepted request is encoded to no more bytes and accepted again, and a
 *    valid page gives as many rows as were counted.
 */
#include "server.h"

/* this layer and below */
#include "console/engine/rowpage.h"
#include "raftworker/memberrequest.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const RowColumn columns[] = {{.name = "a"}, {.name = "b"}};
static const RowSource table = {.name = "t", ROW_COLUMNS(columns)};

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Bytes input = bytes_make(data, size);
	int64_t nrows = rowpage_count_rows(&table, input);
	RowValue row[lengthof(columns)];
	MemberRequest request;
	RowPages pages;
	Buf out = {0};

	if (memberrequest_decode(input, &request))
	{
		memberrequest_encode(&request, &out);
		if (out.len > size || !memberrequest_decode(buf_bytes(&out), &request))
			abort();
	}
	out.len = 0;
	buf_put_bytes(&out, input);
	rowpage_begin_reading(&pages, &table, buf_bytes(&out));
	for (int64_t i = 0; i <= nrows; i++)
	{
		if (rowpage_read_row(&pages, row) != (i < nrows))
			abort();
	}
	out.len = 0;
	buf_append(&out, data, size);
	buf_put_u8(&out, 0);
	(void) memberrequest_for_session((const char *) out.data, &request);
	buf_free(&out);
	return 0;
}
