/*
 * authattr.c
 *    Encodes the optional attributes of users and roles.
 *
 *  attributes := (tag u8, value varint) ...      up to the end of the record
 *
 * Members compare hashes of records, so a set of attributes has exactly one
 * encoding: the tags ascend, and an attribute that is not set is left out.  An
 * unknown tag is refused rather than skipped, because it may be a restriction.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"

/* this layer and below */
#include "common/authattr.h"
#include "common/dataformat.h"

static const AuthAttrInfo infos[] = {
#define AUTHATTR(symbol, tag, format, owner, field, max, set, reset) \
	{format, owner, #field, max, set, reset},
#include "common/authattrlist.h"
#undef AUTHATTR
};

#define AUTHATTR(symbol, tag, format, ...) \
	static_assert(symbol == (tag), "append the attribute, with the next tag"); \
	static_assert((format) <= DATA_FORMAT_NEWEST, "add the data format first");
#include "common/authattrlist.h"
#undef AUTHATTR

static bool code_pair(Codec *c, AuthAttrChange *pair);

/* Return the attribute's line of authattrlist.h, a constant. */
const AuthAttrInfo *
authattr_info(AuthAttr attr)
{
	Assert(attr < lengthof(infos));
	return &infos[attr];
}

/* Does the user or role have any attribute? */
bool
authattr_any_is_set(const AuthAttrs *attrs)
{
	return memcmp(attrs, &(AuthAttrs) {0}, sizeof(*attrs)) != 0;
}

/* Append the attributes that are set, which must be valid for this owner. */
void
authattr_encode(const AuthAttrs *attrs, AuthAttrOwner owner, Buf *out)
{
	Codec c = codec_encoder(out);

	AUTHATTR_FOREACH (attr)
	{
		AuthAttrChange pair = {attr, attrs->values[attr]};

		if (pair.value == 0)
			continue;
		Assert(infos[attr].owner == owner && pair.value <= infos[attr].max);
		(void) code_pair(&c, &pair);
	}
}

/*
 * Read untrusted attributes up to the end of cur.  Returns false unless
 * authattr_encode() could have written them.
 */
bool
authattr_decode(Cursor *cur, AuthAttrOwner owner, AuthAttrs *attrs)
{
	Codec c = {.cur = *cur};
	AuthAttrChange pair;

	*attrs = (AuthAttrs) {0};
	for (AuthAttr least = 0; cursor_left(&c.cur) > 0; least = pair.attr + 1)
	{
		if (!code_pair(&c, &pair) || pair.attr < least || pair.value == 0 ||
			infos[pair.attr].owner != owner)
			return false;
		attrs->values[pair.attr] = pair.value;
	}
	*cur = c.cur;
	return true;
}

/*
 * Encode or decode a change (lib/codec.h).  Returns false unless a statement
 * can make it, so a backend cannot set an attribute that apply maintains.
 */
bool
authattr_code_change(Codec *c, AuthAttrChange *change)
{
	return code_pair(c, change) && authattr_clause(change) != NULL;
}

/* The lowercase clause of ALTER for a change, a constant; NULL: it has none. */
const char *
authattr_clause(const AuthAttrChange *change)
{
	const AuthAttrInfo *info = authattr_info(change->attr);

	return change->value != 0 ? info->set : info->reset;
}

/* The number that follows that clause; 0: none does. */
uint64_t
authattr_argument(const AuthAttrChange *change)
{
	return authattr_info(change->attr)->max > 1 ? change->value : 0;
}

/* A known tag, and a value in its range. */
static bool
code_pair(Codec *c, AuthAttrChange *pair)
{
	return codec_enum(c, &pair->attr, AUTHATTR_END - 1) &&
		   codec_uint(c, &pair->value) && pair->value <= infos[pair->attr].max;
}
