/*
 * fuzz_hba.c
 *    HBA rules, identity maps, the user that a module reports and its groups,
 *    separated by zero bytes.
 *
 * The mapped roles must be fit for a log entry, and none may be predefined
 * unless one of the two files spells it out.  A name that a claiming line gives
 * must not belong to another source.
 */
#include "server.h"

/* this layer and below */
#include "authn/hba/hba_mapping.h"
#include "authn/hba/hba_owner.h"
#include "authstore/authstore.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Remove the text up to the next zero byte from *rest, and return it. */
static Bytes
next_part(Bytes *rest)
{
	const Bytes part =
		bytes_make(rest->data, strnlen((const char *) rest->data, rest->len));
	const size_t used = size_min(part.len + 1, rest->len);

	*rest = bytes_make(rest->data + used, rest->len - used);
	return part;
}

/* Finish a mapping, and abort if its result is wrong. */
static void
check_mapping(HbaMapping mapping)
{
	while (hba_mapping_step(&mapping))
		continue;
	if (!role_names_are_valid(mapping.roles) ||
		!hba_mapping_can_give(mapping.hba, mapping.rule, mapping.roles) ||
		(mapping.user.len == 0 && mapping.roles.len > 0))
		abort();
	if (hba_name_owner(mapping.hba, mapping.rule,
					   &(HbaUser) {.name = mapping.user}) == NAME_OF_OTHER &&
		mapping.qualifies)
		abort();
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	MemContext *mcx = mcx_create(NULL, "input");
	Bytes rest = size == 0 ? BYTES_LITERAL("") : bytes_make(data, size);
	const Bytes rules = next_part(&rest);
	const Bytes maps = next_part(&rest);
	char error[512];
	HbaMapping mapping = {
		.hba = hba_parse(rules, maps, mcx, error, sizeof(error)),
		.mcx = mcx,
		.subject = next_part(&rest),
	};
	Buf groups = {.mcx = mcx};
	Bytes group;

	while ((group = next_part(&rest)).len > 0 &&
		   group.len <= AUTH_MAX_NAME_BYTES)
		role_names_add(&groups, group);
	mapping.groups = buf_bytes(&groups);
	if (mapping.hba != NULL)
		hba_lint(mapping.hba, &(Buf) {.mcx = mcx});
	while (mapping.hba != NULL &&
		   (mapping.rule = hba_next_module(mapping.hba, mapping.rule)) != NULL)
		check_mapping(mapping);
	mcx_destroy(mcx);
	return 0;
}
