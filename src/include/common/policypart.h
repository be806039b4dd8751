/*
 * policypart.h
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
 * The order of the inputs does not count.  doc/design/policy.md has the
 * reasons.
 */
#ifndef COMMON_POLICYPART_H
#define COMMON_POLICYPART_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"

typedef enum PolicyPart
{
#define POLICY_PART(symbol, name) symbol,
#include "common/policypartlist.h"
#undef POLICY_PART
	POLICY_PART_COUNT
} PolicyPart;

/* a set of parts: bit 1 << part for each */
typedef uint32_t PolicyParts;

typedef struct PolicyInput
{
	PolicyPart part;
	Bytes text; /* the same on members that decide alike */
	Bytes path; /* not empty: the contents of this file belong to the text */
} PolicyInput;

extern const char *policypart_name(PolicyPart part);
/* POLICY_PART_COUNT if no part has the name. */
extern PolicyPart policypart_find(Bytes name);

/* Append the names of a set, with ", " between them and without a zero byte. */
extern void policypart_put_names(PolicyParts parts, Buf *out);

/*
 * Read names that are separated by commas, or "all".  Returns false if a name
 * is unknown.
 */
extern bool policypart_parse(const char *list, PolicyParts *parts);

extern void policypart_add_input(Buf *inputs, const PolicyInput *input);
/* The same for an input without a file. */
extern void policypart_add_text(Buf *inputs, PolicyPart part, Bytes text);
/* False at the end.  The input borrows from the list. */
extern bool policypart_next_input(Cursor *inputs, PolicyInput *input);

#endif /* COMMON_POLICYPART_H */
