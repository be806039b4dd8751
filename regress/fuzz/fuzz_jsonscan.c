/*
 * fuzz_jsonscan.c
 *    The scanner of audit events, with jansson as its oracle.
 *
 *  - Whatever the scanner accepts, jansson accepts too, with the same members.
 *  - Whatever jansson accepts and the subset can express, the scanner accepts
 *    in the form that jansson writes.
 *  - The scanner accepts the events that a backend writes for any key.
 *    Otherwise a client could choose a key whose events are lost.
 */
#include "server.h"

/* libraries */
#include <jansson.h>

/* lib and utils */
#include "lib/jsonscan.h"
#include "lib/jsontext.h"

/* this layer and below */
#include "request/auditjson.h"

#define FLAGS (JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL)

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static json_t *
load(Bytes text, size_t flags)
{
	return json_loadb((const char *) text.data, text.len, FLAGS | flags, NULL);
}

/* Does the scanner accept the text?  If so, jansson must agree about it. */
static bool
scans(Bytes text)
{
	JsonObject object;
	json_t *tree;

	if (!jsonscan_object(text, &object))
		return false;
	tree = load(text, 0);
	if (!json_is_object(tree) || json_object_size(tree) != object.n ||
		memchr(text.data, '\n', text.len) != NULL)
		abort();
	for (uint32_t i = 0; i < object.n; i++)
	{
		const JsonMember *member = &object.members[i];
		json_t *value = load(member->value, JSON_DECODE_ANY);

		if (!json_equal(value,
						json_object_getn(tree, (const char *) member->name.data,
										 member->name.len)) ||
			jsonscan_find(&object, member->name) != member)
			abort();
		json_decref(value);
	}
	json_decref(tree);
	return true;
}

static bool
needs_escape(const char *name)
{
	while ((uint8_t) *name >= ' ' && *name != '"' && *name != '\\')
		name++;
	return *name != '\0';
}

/* Does the value keep to the rules of jsonscan.h? */
static bool
is_in_subset(json_t *value, int depth)
{
	const char *name;
	json_t *inner;
	size_t i;

	if (!json_is_object(value) && !json_is_array(value))
		return !json_is_real(value);
	if (depth > JSONSCAN_MAX_DEPTH ||
		json_object_size(value) > JSONSCAN_MAX_MEMBERS)
		return false;
	json_object_foreach (value, name, inner)
	{
		if (needs_escape(name) || !is_in_subset(inner, depth + 1))
			return false;
	}
	json_array_foreach (value, i, inner)
	{
		if (!is_in_subset(inner, depth + 1))
			return false;
	}
	return true;
}

static void
check_rewritten(Bytes text)
{
	json_t *tree = load(text, 0);
	char *rewritten = json_is_object(tree) ? json_dumps(tree, 0) : NULL;

	if (rewritten != NULL &&
		scans(bytes_from_cstr(rewritten)) != is_in_subset(tree, 1))
		abort();
	free(rewritten);
	json_decref(tree);
}

static void
check_as_key(Bytes key)
{
	Buf event = {0};

	buf_printf(&event, "{\"user\":");
	jsontext_put_string(&event, key);
	auditjson_key(&event, "key", key);
	buf_put_u8(&event, '}');
	if (!scans(buf_bytes(&event)))
		abort();
	buf_free(&event);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const Bytes text = bytes_make(data, size);

	(void) scans(text);
	check_rewritten(text);
	check_as_key(text);
	return 0;
}
