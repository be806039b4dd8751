/*
 * memberpolicy.c
 *    The parts of a member's access policy, and the inputs of their digests.
 */
#include "server.h"

/* this layer and below */
#include "common/memberpolicy.h"

static_assert(MEMBER_POLICY_NPARTS < 32,
			  "MemberPolicyParts has a bit for each part");

static const char *const names[] = {
#define MEMBER_POLICY_PART(symbol, name) [symbol] = name,
#include "common/memberpolicylist.h"
#undef MEMBER_POLICY_PART
};

const char *
memberpolicy_part_name(MemberPolicyPart part)
{
	Assert(part < MEMBER_POLICY_NPARTS);
	return names[part];
}

MemberPolicyPart
memberpolicy_find_part(Bytes name)
{
	MemberPolicyPart part = 0;

	while (part < MEMBER_POLICY_NPARTS && !bytes_equal_cstr(name, names[part]))
		part++;
	return part;
}

void
memberpolicy_put_part_names(MemberPolicyParts parts, Buf *out)
{
	const char *separator = "";

	for (MemberPolicyPart part = 0; part < MEMBER_POLICY_NPARTS; part++)
	{
		if ((parts & 1U << part) == 0)
			continue;
		buf_printf(out, "%s%s", separator, names[part]);
		separator = ", ";
	}
}

/*
 * Parse a list of part names separated by commas or spaces.  An empty list is
 * valid.
 */
bool
memberpolicy_parse_parts(const char *list, MemberPolicyParts *parts)
{
	*parts = 0;
	while (*(list += strspn(list, ", ")) != '\0')
	{
		Bytes name = bytes_make(list, strcspn(list, ", "));
		MemberPolicyPart part = memberpolicy_find_part(name);

		if (bytes_equal_cstr(name, "all"))
			*parts = (1U << MEMBER_POLICY_NPARTS) - 1;
		else if (part < MEMBER_POLICY_NPARTS)
			*parts |= 1U << part;
		else
			return false;
		list += name.len;
	}
	return true;
}

void
memberpolicy_add_input(Buf *inputs, const MemberPolicyInput *input)
{
	Assert(input->part < MEMBER_POLICY_NPARTS);
	buf_put_u8(inputs, (uint8_t) input->part);
	buf_put_bytes(inputs, input->text);
	buf_put_bytes(inputs, input->path);
}

void
memberpolicy_add_text(Buf *inputs, MemberPolicyPart part, Bytes text)
{
	memberpolicy_add_input(inputs,
						   &(MemberPolicyInput) {part, text, BYTES_EMPTY});
}

/*
 * Read the next input.  Returns false at the end, and also at a malformed
 * input.
 */
bool
memberpolicy_next_input(Cursor *inputs, MemberPolicyInput *input)
{
	uint8_t part;

	if (!cursor_get_u8(inputs, &part) || part >= MEMBER_POLICY_NPARTS)
		return false;
	input->part = (MemberPolicyPart) part;
	return cursor_get_bytes(inputs, &input->text) &&
		   cursor_get_bytes(inputs, &input->path);
}
