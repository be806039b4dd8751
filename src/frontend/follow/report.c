/*
 * report.c
 *    The list of differences between two clusters, and what the operator accepts.
 *
 * A difference is identified by a hash of its text, and of the HBA rules that
 * the text summarizes.  So --accept does not cover a difference that appears
 * later, or a rule that is widened.  A difference that is added again, for
 * another member or in a later review, is listed only once.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* libraries */
#include <openssl/sha.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/quote.h"
#include "utils/elog.h"

/* this program */
#include "review.h"

#define ID_BYTES 4

typedef struct Difference
{
	Change change;
	char *text;
	char id[2 * ID_BYTES + 1];
	bool is_printed;
} Difference;

static const char *const labels[] = {
	[CHANGE_OPENS] = "opens",
	[CHANGE_LOCKS_OUT] = "locks out",
	[CHANGE_CLOSES] = "closes",
	[CHANGE_OTHER] = "note",
};

/* heap; lives until the program ends */
static Difference *differences;
static uint32_t ndifferences;
static uint32_t capacity;
/* see report_use_rules() */
static const AccessPolicy *rules;

static void print_new(Change change);

/* The next differences depend on these HBA rules; NULL: on none. */
void
report_use_rules(const AccessPolicy *policy)
{
	rules = policy;
}

/* Add a difference, described in a sentence without a full stop. */
void
report_add(Change change, const char *fmt, ...)
{
	Difference added = {.change = change};
	uint8_t digest[SHA256_DIGEST_LENGTH];
	Buf hashed = {0};
	va_list args;

	va_start(args, fmt);
	if (vasprintf(&added.text, fmt, args) < 0)
		elog_fatal_errno(ENOMEM, "out of memory");
	va_end(args);
	if (change == CHANGE_OPENS && rules != NULL)
	{
		buf_put_bytes(&hashed, rules->hba_rules);
		buf_put_bytes(&hashed, rules->hba_maps);
	}
	buf_printf(&hashed, "%s", added.text);
	if (SHA256(hashed.data, hashed.len, digest) == NULL)
		elog_fatal("could not compute a SHA-256");
	buf_free(&hashed);
	for (size_t i = 0; i < ID_BYTES; i++)
		snprintf(added.id + 2 * i, 3, "%02x", digest[i]);
	for (const Difference *d = differences; d < differences + ndifferences; d++)
	{
		if (d->change == change && strcmp(d->id, added.id) == 0 &&
			strcmp(d->text, added.text) == 0)
		{
			free(added.text);
			return;
		}
	}
	array_reserve(NULL, differences, capacity, ndifferences + 1);
	differences[ndifferences++] = added;
}

/* Add "TEXT: "a", "b"", unless the list is empty. */
void
report_add_names(Change change, const char *text, const NameList *list)
{
	MemContext *mcx = mcx_create(NULL, "names");
	Buf names = {.mcx = mcx};

	for (uint32_t i = 0; i < list->n; i++)
		buf_printf(&names, "%s%s", i > 0 ? ", " : "",
				   quote_text(mcx, list->names[i]));
	if (list->n > 0)
		report_add(change, "%s: %.*s", text, (int) names.len, names.data);
	mcx_destroy(mcx);
}

/*
 * Print the differences that are new, and end the program unless the options
 * accept them.  Only what opens matters before a switch has been asked for.
 */
void
report_enforce(const ReviewOptions *options)
{
	const Change last = options->is_for_switch ? CHANGE_OTHER : CHANGE_OPENS;
	bool is_accepted = true;
	bool locks_out = false;
	Buf ids = {0};

	for (Change change = CHANGE_OPENS; change <= last; change++)
		print_new(change);
	for (const Difference *d = differences; d < differences + ndifferences; d++)
	{
		locks_out |= d->change == CHANGE_LOCKS_OUT && d->is_printed;
		if (d->change != CHANGE_OPENS)
			continue;
		is_accepted &= options->accepted.len > 0 &&
					   memmem(options->accepted.data, options->accepted.len,
							  d->id, strlen(d->id)) != NULL;
		buf_printf(&ids, "%s%s", ids.len > 0 ? "," : "", d->id);
	}
	if (!is_accepted)
	{
		printf("to accept all lines marked \"opens\", add: --accept %.*s\n",
			   (int) ids.len, ids.data);
		elog_fatal_hint(
			NULL,
			"Change the configuration until no line is marked \"opens\", or accept those lines.",
			"the move would grant access that is refused today");
	}
	buf_free(&ids);
	if (locks_out && !options->skips_login_check)
		elog_fatal_hint(
			NULL,
			"Allow these credentials, or set the passwords again; before a move to etcd, first set password_encryption to bcrypt.  If the users do not need them, add --skip-login-check.",
			"the move would lock out users");
}

/* Print the differences of one kind that have not been printed yet. */
static void
print_new(Change change)
{
	for (Difference *d = differences; d < differences + ndifferences; d++)
	{
		if (d->change != change || d->is_printed)
			continue;
		if (change == CHANGE_OPENS)
			printf("%s [%s]: %s\n", labels[change], d->id, d->text);
		else
			printf("%s: %s\n", labels[change], d->text);
		d->is_printed = true;
	}
}
