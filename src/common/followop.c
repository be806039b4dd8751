/*
 * followop.c
 *    Encodes and checks the operations of clav_follow.
 *
 * The versions in an operation reach the tables unchanged.  So the decoder
 * refuses every version that kvrecord_read() would refuse at the next start.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"

/* this layer and below */
#include "common/followop.h"

/* leaves room to continue counting, and is accepted in a snapshot file */
#define MAX_NUMBER (INT64_MAX / 2)

static bool code_list(Codec *c, FollowList *list, uint32_t max_items,
					  bool (*skip_item)(Codec *));
static bool skip_key(Codec *c);
static bool skip_lease(Codec *c);
static bool skip_password(Codec *c);
static bool code_number(Codec *c, int64_t *number);

/* A whole operation. */
bool
followop_code(Codec *c, FollowOp *op)
{
	return followop_code_state(c, &op->next) && code_number(c, &op->revision) &&
		   op->next.session != 0 && op->next.compacted <= op->revision &&
		   code_list(c, &op->keys, FOLLOW_MAX_ITEMS, skip_key) &&
		   code_list(c, &op->leases, FOLLOW_MAX_ITEMS, skip_lease) &&
		   codec_bytes(c, &op->permissions) &&
		   code_list(c, &op->passwords, UINT32_MAX, skip_password);
}

/* The state, in an operation, a response or a row. */
bool
followop_code_state(Codec *c, FollowState *state)
{
	return codec_enum(c, &state->phase, FOLLOW_PROMOTED) &&
		   codec_uint(c, &state->source_id) && codec_uint(c, &state->session) &&
		   codec_uint(c, &state->sequence) &&
		   code_number(c, &state->compacted) &&
		   codec_uint32(c, &state->next_sub);
}

/* A version of a key.  Revision 1 is that of the empty store. */
bool
followop_code_key(Codec *c, FollowKey *key)
{
	if (codec_is_decoder(c))
		*key = (FollowKey) {0};
	if (!code_number(c, &key->mod_revision) || key->mod_revision < 2 ||
		!codec_uint32(c, &key->sub_revision) || key->sub_revision > INT32_MAX ||
		!codec_bytes(c, &key->key) || key->key.len == 0 ||
		!code_number(c, &key->version))
		return false;
	if (key->version == 0)
		return true;
	return code_number(c, &key->create_revision) && key->create_revision > 0 &&
		   (key->version == 1 ? key->create_revision == key->mod_revision :
								key->create_revision < key->mod_revision) &&
		   codec_int(c, &key->lease) && codec_bytes(c, &key->value);
}

/* A lease.  Apply checks the upper bound of its time. */
bool
followop_code_lease(Codec *c, FollowLease *lease)
{
	return codec_int(c, &lease->id) && lease->id != 0 &&
		   code_number(c, &lease->ttl_sec);
}

/* The password of a user. */
bool
followop_code_password(Codec *c, FollowPassword *password)
{
	return codec_bytes(c, &password->phc) &&
		   codec_flags(c, &password->no_password) &&
		   !(password->no_password && password->phc.len > 0);
}

/* The name of a phase, for messages and the audit. */
const char *
followop_phase_name(FollowPhase phase)
{
	static const char *const names[] = {
		[FOLLOW_NONE] = "none",			  [FOLLOW_COPYING] = "copying",
		[FOLLOW_STREAMING] = "streaming", [FOLLOW_PREPARED] = "prepared",
		[FOLLOW_PROMOTED] = "promoted",
	};

	Assert(phase < lengthof(names));
	return names[phase];
}

/* A count, and bytes that contain exactly that many valid items. */
static bool
code_list(Codec *c, FollowList *list, uint32_t max_items,
		  bool (*skip_item)(Codec *))
{
	Codec items;

	if (!codec_uint32(c, &list->n) || list->n > max_items ||
		!codec_bytes(c, &list->items))
		return false;
	items = codec_decoder(list->items, NULL);
	for (uint32_t i = 0; i < list->n; i++)
	{
		if (!skip_item(&items))
			return false;
	}
	return cursor_left(&items.cur) == 0;
}

/* These three decode one item, and discard it. */
static bool
skip_key(Codec *c)
{
	return followop_code_key(c, &(FollowKey) {0});
}

static bool
skip_lease(Codec *c)
{
	return followop_code_lease(c, &(FollowLease) {0});
}

static bool
skip_password(Codec *c)
{
	return followop_code_password(c, &(FollowPassword) {0});
}

/* A revision, a version or a number of seconds. */
static bool
code_number(Codec *c, int64_t *number)
{
	return codec_int(c, number) && *number >= 0 && *number <= MAX_NUMBER;
}
