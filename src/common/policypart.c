/*
 * policypart.c
 *    The parts of a member's access policy, and the inputs of their digests.
 */
#include "server.h"

/* this layer and below */
#include "common/policypart.h"

static_assert(POLICY_PART_COUNT < 32, "PolicyParts has a bit for each part");

static const char *const names[] = {
#define POLICY_PART(symbol, name) [symbol] = name,
#include "common/policypartlist.h"
#undef POLICY_PART
};

const char *
policypart_name(PolicyPart part)
{
	Assert(part < POLICY_PART_COUNT);
	return names[part];
}

PolicyPart
policypart_find(Bytes name)
{
	PolicyPart part = 0;

	while (part < POLICY_PART_COUNT && !bytes_equal_cstr(name, names[part]))
		part++;
	return part;
}

void
policypart_put_names(PolicyParts parts, Buf *out)
{
	const char *separator = "";

	for (PolicyPart part = 0; part < POLICY_PART_COUNT; part++)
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
policypart_parse(const char *list, PolicyParts *parts)
{
	*parts = 0;
	while (*(list += strspn(list, ", ")) != '\0')
	{
		Bytes name = bytes_make(list, strcspn(list, ", "));
		PolicyPart part = policypart_find(name);

		if (bytes_equal_cstr(name, "all"))
			*parts = (1U << POLICY_PART_COUNT) - 1;
		else if (part < POLICY_PART_COUNT)
			*parts |= 1U << part;
		else
			return false;
		list += name.len;
	}
	return true;
}

void
policypart_add_input(Buf *inputs, const PolicyInput *input)
{
	Assert(input->part < POLICY_PART_COUNT);
	buf_put_u8(inputs, (uint8_t) input->part);
	buf_put_bytes(inputs, input->text);
	buf_put_bytes(inputs, input->path);
}

void
policypart_add_text(Buf *inputs, PolicyPart part, Bytes text)
{
	policypart_add_input(inputs, &(PolicyInput) {part, text, BYTES_EMPTY});
}

/*
 * Read the next input.  Returns false at the end, and also at a malformed
 * input.
 */
bool
policypart_next_input(Cursor *inputs, PolicyInput *input)
{
	uint8_t part;

	if (!cursor_get_u8(inputs, &part) || part >= POLICY_PART_COUNT)
		return false;
	input->part = (PolicyPart) part;
	return cursor_get_bytes(inputs, &input->text) &&
		   cursor_get_bytes(inputs, &input->path);
}
