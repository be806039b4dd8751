/*
 * memberpolicy.h
 *    The parts of a member's access policy, and the inputs of their digests.
 *
 * The access policy is all that decides access and is not replicated: HBA
 * rules, modules, keys of tokens, client CAs.  The postmaster lists the inputs
 * that are in force.  The raft worker computes a digest of each part from them,
 * and compares it with those of the other members.
 *
 *  inputs := input ...
 *  input  := part u8, text, path           with their lengths
 *
 * The order of the inputs does not count.
 * doc/internals/design/configuration-drift.md has the reasons.
 */
#ifndef COMMON_MEMBERPOLICY_H
#define COMMON_MEMBERPOLICY_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"

typedef enum MemberPolicyPart
{
#define MEMBER_POLICY_PART(symbol, name) symbol,
#include "common/memberpolicylist.h"
#undef MEMBER_POLICY_PART
	MEMBER_POLICY_NPARTS
} MemberPolicyPart;

/* a set of parts: bit 1 << part for each */
typedef uint32_t MemberPolicyParts;

typedef struct MemberPolicyInput
{
	MemberPolicyPart part;
	Bytes text; /* the same on members that decide alike */
	Bytes path; /* not empty: the contents of this file belong to the text */
} MemberPolicyInput;

extern const char *memberpolicy_part_name(MemberPolicyPart part);
/* MEMBER_POLICY_NPARTS if no part has the name. */
extern MemberPolicyPart memberpolicy_find_part(Bytes name);

/* Append the names of a set, with ", " between them and without a zero byte. */
extern void memberpolicy_put_part_names(MemberPolicyParts parts, Buf *out);

/*
 * Read names that are separated by commas, or "all".  Returns false if a name
 * is unknown.
 */
extern bool memberpolicy_parse_parts(const char *list,
									 MemberPolicyParts *parts);

extern void memberpolicy_add_input(Buf *inputs, const MemberPolicyInput *input);
/* The same for an input without a file. */
extern void memberpolicy_add_text(Buf *inputs, MemberPolicyPart part,
								  Bytes text);
/* False at the end.  The input borrows from the list. */
extern bool memberpolicy_next_input(Cursor *inputs, MemberPolicyInput *input);

#endif /* COMMON_MEMBERPOLICY_H */
