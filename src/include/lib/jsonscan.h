/*
 * jsonscan.h
 *    Validates a JSON object and lists its members, without allocating memory.
 *
 * Every audit event is checked twice on its way to the log, and building a tree
 * with jansson each time cost more than the request itself.  Use jansson for
 * anything else.
 *
 * The scanner accepts only a subset of RFC 8259, without the parts on which
 * readers of JSON disagree:
 *
 *  - The only whitespace is the space, so an object is a single line.
 *  - Names contain no escapes, and are unique within their object.
 *  - Strings are valid UTF-8, and do not escape surrogates.
 *  - Numbers are integers that fit into int64_t.
 *  - The limits below apply.
 */
#ifndef LIB_JSONSCAN_H
#define LIB_JSONSCAN_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"

/* of each object */
#define JSONSCAN_MAX_MEMBERS 64
/* objects and arrays inside each other, including the outermost object */
#define JSONSCAN_MAX_DEPTH 8

/* Both parts borrow from the scanned text. */
typedef struct JsonMember
{
	Bytes name;	 /* without its quotes */
	Bytes value; /* as written, so a string has its quotes and escapes */
} JsonMember;

typedef struct JsonObject
{
	uint32_t n;
	JsonMember members[JSONSCAN_MAX_MEMBERS]; /* in the order of the text */
} JsonObject;

/*
 * Returns true if the text, which may be untrusted, is exactly one object of
 * the subset.  Otherwise *object is undefined.  Thread: any.
 */
extern bool jsonscan_object(Bytes text, JsonObject *object);

/* Returns the member with this name, or NULL. */
extern const JsonMember *jsonscan_find(const JsonObject *object, Bytes name);

#endif /* LIB_JSONSCAN_H */
