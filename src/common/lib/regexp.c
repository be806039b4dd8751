/*
 * regexp.c
 *    Regular expressions: PCRE2 with limits.
 *
 * A newline is an ordinary character: a dot matches it, and $ matches only at
 * the very end.  With PCRE2's defaults, "root\n" would match ^root$, and
 * "ci-\nx" would escape a rule that rejects ^ci-.*$.
 *
 * PCRE2 backtracks, so a search can take exponential time.  Its own match limit
 * starts anew at each position of the subject, and it cannot be interrupted.
 * So each item of a pattern gets a callout, which is one step of the search.
 * One step reads the subject at most once.
 *
 * A search that nobody can cancel holds up its process, and a client who has
 * not logged in may choose the subject.  So such a search has a small budget,
 * which pays for the steps and for the bytes that they pass.  A search that
 * can be cancelled needs no budget.
 *
 * The JIT compiler is not used, because a backend cannot map executable memory.
 * PCRE2 allocates with malloc(), and a search frees all that it has taken.
 */
#include "server.h"

/* libraries */
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

/* lib and utils */
#include "lib/regexp.h"
#include "utils/elog.h"

#define MAX_PATTERN_BYTES 4096
#define MAX_NESTING 50
#define MAX_COMPILED_BYTES (64 * 1024)

/* A step takes about as long as passing STEP_COST bytes. */
#define STEP_COST 16
#define BUDGET (20000 * STEP_COST)
/* in a longer subject each step is checked, because one may take long */
#define SHORT_SUBJECT_BYTES 1024
#define STEPS_BETWEEN_CHECKS 16
/* the positions to which a search may have to go back: number and memory */
#define MAX_DEPTH 100000
#define MAX_HEAP_KB (8 * 1024)

#define OPTIONS \
	(PCRE2_DOTALL | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_BACKSLASH_C | \
	 PCRE2_AUTO_CALLOUT)

typedef struct Search
{
	bool (*keep_going)(void);
	uint32_t nsteps; /* so far, with keep_going */
	size_t cost;	 /* so far, without keep_going */
	size_t position; /* in the subject, at the last step */
} Search;

static Regexp *refuse(char *problem, const char *reason);
static int charge_step(pcre2_callout_block *block, void *arg);
static int check_step(pcre2_callout_block *block, void *arg);

/* A Regexp is a pcre2_code, under a name that needs no header of PCRE2. */
Regexp *
regexp_compile(Bytes pattern, RegexpUnit unit,
			   char problem[REGEXP_PROBLEM_BYTES])
{
	uint32_t options =
		OPTIONS |
		(unit == REGEXP_UTF8 ? PCRE2_UTF | PCRE2_MATCH_INVALID_UTF : 0);
	pcre2_compile_context *context;
	pcre2_code *code;
	size_t bytes;
	size_t offset;
	int error;

	if (pattern.len == 0)
		pattern = BYTES_LITERAL(""); /* PCRE2 refuses a null pointer */
	if (pattern.len > MAX_PATTERN_BYTES)
		return refuse(problem, "regular expression is too long");
	/* (*UTF), (*UCP), (*CR), (*LIMIT_MATCH=) and so on count only there */
	if (bytes_has_prefix(pattern, "(*"))
		return refuse(problem, "options such as (*UTF) are not supported");
	/* {,3} is a quantifier for POSIX and PCRE2 10.43, but text for 10.42 */
	if (memmem(pattern.data, pattern.len, "{,", 2) != NULL)
		return refuse(problem, "write {0,n} instead of {,n}");

	context = pcre2_compile_context_create(NULL);
	if (context == NULL)
		elog_fatal_errno(ENOMEM, "out of memory in a regular expression");
	pcre2_set_parens_nest_limit(context, MAX_NESTING);
	code = pcre2_compile(pattern.data, pattern.len, options, &error, &offset,
						 context);
	pcre2_compile_context_free(context);
	if (code == NULL && error == PCRE2_ERROR_HEAP_FAILED)
		elog_fatal_errno(ENOMEM, "out of memory in a regular expression");
	if (code == NULL)
	{
		pcre2_get_error_message(error, (uint8_t *) problem,
								REGEXP_PROBLEM_BYTES);
		return NULL;
	}
	if (pcre2_pattern_info(code, PCRE2_INFO_SIZE, &bytes) == 0 &&
		bytes <= MAX_COMPILED_BYTES)
		return (Regexp *) code;
	pcre2_code_free(code);
	return refuse(problem, "regular expression is too large");
}

void
regexp_free(void *regexp)
{
	pcre2_code_free(regexp);
}

RegexpResult
regexp_search(const Regexp *regexp, Bytes subject, Bytes *group,
			  bool (*keep_going)(void))
{
	Search search = {.keep_going = keep_going};
	pcre2_match_context *context = pcre2_match_context_create(NULL);
	pcre2_match_data *data = pcre2_match_data_create(2, NULL);
	int rc = PCRE2_ERROR_NOMEMORY;

	if (subject.len == 0)
		subject = BYTES_LITERAL("");
	if (context != NULL && data != NULL)
	{
		pcre2_set_callout(
			context, keep_going == NULL ? charge_step : check_step, &search);
		pcre2_set_match_limit(context, UINT32_MAX);
		pcre2_set_depth_limit(context, MAX_DEPTH);
		pcre2_set_heap_limit(context, MAX_HEAP_KB);
		rc = pcre2_match((const pcre2_code *) regexp, subject.data, subject.len,
						 0, 0, data, context);
	}
	if (rc >= 0 && group != NULL)
	{
		const size_t *offsets = pcre2_get_ovector_pointer(data);

		/* rc is 1 if no group has matched; an unset group has equal offsets */
		*group =
			rc == 1 || offsets[2] >= offsets[3] ?
				BYTES_EMPTY :
				bytes_make(subject.data + offsets[2], offsets[3] - offsets[2]);
	}
	pcre2_match_data_free(data);
	pcre2_match_context_free(context);
	if (rc >= 0)
		return REGEXP_MATCH;
	return rc == PCRE2_ERROR_NOMATCH ? REGEXP_NO_MATCH : REGEXP_FAILED;
}

static Regexp *
refuse(char *problem, const char *reason)
{
	snprintf(problem, REGEXP_PROBLEM_BYTES, "%s", reason);
	return NULL;
}

/* PCRE2 calls this before each item.  A negative result ends the search. */
static int
charge_step(pcre2_callout_block *block, void *arg)
{
	Search *search = arg;

	search->cost += STEP_COST;
	if (block->current_position > search->position)
		search->cost += block->current_position - search->position;
	search->position = block->current_position;
	return search->cost > BUDGET ? PCRE2_ERROR_MATCHLIMIT : 0;
}

/* The same for a search with keep_going. */
static int
check_step(pcre2_callout_block *block, void *arg)
{
	Search *search = arg;

	if (block->subject_length <= SHORT_SUBJECT_BYTES &&
		++search->nsteps % STEPS_BETWEEN_CHECKS != 0)
		return 0;
	return search->keep_going() ? 0 : PCRE2_ERROR_CALLOUT;
}
