/*
 * guc_describe.c
 *    The settings one by one, with the values that are in force.
 */
#include "server.h"

/* this layer and below */
#include "guc_internal.h"

static void describe_values(const GucEntry *entry, GucInfo *info);

bool
guc_describe(size_t i, GucInfo *info)
{
	const char *group = "";

	for (size_t k = 0; k < guc_nentries; k++)
	{
		const GucEntry *entry = &guc_entries[k];

		if (entry->kind == GUC_KIND_GROUP)
			group = entry->text;
		if (entry->variable == NULL || i-- > 0)
			continue;
		info->name = entry->name;
		info->group = group;
		info->text = entry->text;
		info->unit = entry->unit;
		info->when = entry->when;
		describe_values(entry, info);
		return true;
	}
	return false;
}

/* Fill in the kind of a setting, and its value and default as texts. */
static void
describe_values(const GucEntry *entry, GucInfo *info)
{
	if (entry->kind == GUC_KIND_STRING)
	{
		info->kind = "string";
		info->value = *(const char *const *) entry->variable;
		info->default_value = entry->string_default;
	}
	else if (entry->kind == GUC_KIND_BOOL)
	{
		info->kind = "bool";
		info->value = *(const bool *) entry->variable ? "true" : "false";
		info->default_value = entry->bool_default ? "true" : "false";
	}
	else
	{
		info->kind = "integer";
		snprintf(info->number, sizeof(info->number), "%" PRId64,
				 *(const int64_t *) entry->variable);
		snprintf(info->default_number, sizeof(info->default_number), "%" PRId64,
				 entry->int_default);
		info->value = info->number;
		info->default_value = info->default_number;
	}
}
