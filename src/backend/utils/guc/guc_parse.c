/*
 * guc_parse.c
 *    Parses numbers and booleans.
 *
 * Numbers may have a unit: Go's durations (300ms, 5s, 1h30m) for a time, as in
 * etcd's flags; kB, MB (1000) and KiB, MiB (1024) for a size.  A number without
 * a unit is in the setting's own unit.
 *
 * A time that is not a whole number of that unit is rounded up, because etcd
 * accepts 1us where the unit here is ms, and 0 often means "off".  A size that
 * is not a whole number is refused.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/units.h"

/* this layer and below */
#include "guc_internal.h"

/* ten years: the compactor remembers a revision for each six minutes */
#define MAX_RETENTION_MS (INT64_C(10) * 365 * 24 * 3600000)

/* Accepts the words of Go's strconv.ParseBool(). */
bool
guc_parse_bool(const char *text, bool *value)
{
	static const char *const yes[] = {"true", "TRUE", "True", "t", "T", "1"};
	static const char *const no[] = {"false", "FALSE", "False", "f", "F", "0"};

	for (size_t i = 0; i < lengthof(yes); i++)
	{
		if (strcmp(text, yes[i]) == 0 || strcmp(text, no[i]) == 0)
		{
			*value = strcmp(text, yes[i]) == 0;
			return true;
		}
	}
	return false;
}

/* A plain number means hours, as in etcd. */
bool
guc_parse_retention(const char *text, bool by_revision, int64_t *retention)
{
	static const GucEntry hours = {
		.kind = GUC_KIND_INT, .unit = "", .max = MAX_RETENTION_MS / 3600000};
	static const GucEntry revisions = {
		.kind = GUC_KIND_INT, .unit = "", .max = INT64_MAX};
	static const GucEntry duration = {
		.kind = GUC_KIND_INT, .unit = "ms", .max = MAX_RETENTION_MS};
	char reason[256];

	if (by_revision)
		return guc_parse_int(&revisions, text, retention, reason,
							 sizeof(reason));
	if (guc_parse_int(&hours, text, retention, reason, sizeof(reason)))
	{
		*retention *= 3600000;
		return true;
	}
	return guc_parse_int(&duration, text, retention, reason, sizeof(reason));
}

/*
 * A time is rounded away from zero to the setting's unit; a size must be a
 * multiple of its unit.
 */
bool
guc_parse_int(const GucEntry *entry, const char *text, int64_t *value,
			  char *reason, size_t reason_size)
{
	char *end;
	long long number;

	Assert(entry->kind == GUC_KIND_INT && entry->min <= entry->max);
	errno = 0;
	number = strtoll(text, &end, 10);
	if (end == text || isspace((unsigned char) text[0]) || *end != '\0')
	{
		bool is_time = unit_factor(UNIT_TIME, entry->unit) != 0;
		UnitKind kind = is_time ? UNIT_TIME : UNIT_SIZE;
		int64_t factor = unit_factor(kind, entry->unit);
		int64_t sum;

		if (factor == 0 || !unit_parse(kind, text, &sum))
			return errtext_fail(reason, reason_size, "\"%s\" is not %s", text,
								is_time ? "a time such as 500ms, 5s or 2h" :
								factor != 0 ?
										  "a size such as 4096, 64MB or 2GiB" :
										  "a whole number");
		number = sum / factor;
		if (sum % factor != 0 && is_time)
			number += sum < 0 ? -1 : 1;
		else if (sum % factor != 0)
			return errtext_fail(reason, reason_size,
								"\"%s\" is not a whole number of %s", text,
								entry->unit);
	}
	else if (errno == ERANGE)
		return errtext_fail(reason, reason_size, "\"%s\" is too large", text);
	if (number < entry->min || number > entry->max)
		return errtext_fail(reason, reason_size,
							"%lld%s%s is outside the range %" PRId64
							" to %" PRId64,
							number, entry->unit[0] != '\0' ? " " : "",
							entry->unit, entry->min, entry->max);
	*value = number;
	return true;
}

char *
guc_lower(MemContext *mcx, const char *text)
{
	char *copy = mcx_strdup(mcx, text);

	for (char *p = copy; *p != '\0'; p++)
		*p = (char) tolower((unsigned char) *p);
	return copy;
}
