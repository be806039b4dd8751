/*
 * fuzz_proxyheader.c
 *    PROXY headers from arbitrary bytes: never a bad access, and the parser
 *    never asks for a byte behind the end of a valid header.
 */
#include "server.h"

/* this layer and below */
#include "net/proxyheader.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t kept[PROXY_KEPT_BYTES] = {0};
	ProxyHeader header;
	size_t wanted = 0;

	for (size_t len = 0; proxyheader_parse(kept, len, &header); len++)
	{
		if (len + header.missing_bytes < wanted)
			abort();
		wanted = len + header.missing_bytes;
		if (header.missing_bytes == 0 || len == size)
			break;
		if (len < sizeof(kept))
			kept[len] = data[len];
	}
	return 0;
}
