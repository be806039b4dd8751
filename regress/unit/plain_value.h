/*
 * plain_value.h
 *    The value of a version, in a process that has the master key or needs none.
 */
#ifndef PLAIN_VALUE_H
#define PLAIN_VALUE_H

#include "state/mvcc/valuecipher.h"

/* The result is good until the next call. */
static inline Bytes
plain_value(const KvVersion *kv)
{
	static uint8_t bytes[1 << 16];
	Buf value = {0};

	if (!valuecipher_is_on())
		return bytes_make(kv->bytes + kv->item.key_len, kv->value_len);
	if (!valuecipher_read(kv, &value) || value.len > sizeof(bytes))
		abort();
	if (value.len > 0)
		memcpy(bytes, value.data, value.len);
	buf_free(&value);
	return bytes_make(bytes, kv->value_len);
}

#endif /* PLAIN_VALUE_H */
