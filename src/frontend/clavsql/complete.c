/*
 * complete.c
 *    What fits at a position in a statement, by the words before it.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <strings.h>

/* this program */
#include "complete.h"

/* statements with more words are completed by their last ones only */
#define MAX_WORDS 256

typedef struct Words
{
	Bytes items[MAX_WORDS];
	uint32_t n;
} Words;

typedef struct CompletionRule
{
	const char *before;
	const char *offers;
} CompletionRule;

static const CompletionRule rules[] = {
#define COMPLETION(before, offers) {before, offers},
#include "completionlist.h"
#undef COMPLETION
};

static size_t word_end(Bytes text, size_t begin);
static size_t string_end(Bytes text, size_t begin);
static bool is_word(uint8_t c);
static bool matches(const char *pattern, const Words *words, uint32_t first);
static bool word_matches(const char *pattern, size_t len, Bytes word);

/*
 * The offers of the first rule that fits the text before the cursor, or "".
 * *word_begin is set to the start of the word being typed.
 */
const char *
complete_offers(Bytes text, size_t *word_begin)
{
	Words words = {.n = 0};
	size_t pos = 0;

	*word_begin = text.len;
	while (pos < text.len)
	{
		size_t end = word_end(text, pos);

		if (isspace(text.data[pos]))
		{
			pos++;
			continue;
		}
		/*
		 * the last word is being typed, unless it is "=" or has its second
		 * quote
		 */
		if (end == text.len &&
			(is_word(text.data[pos]) || string_end(text, pos) > text.len))
		{
			*word_begin = pos;
			break;
		}
		if (words.n == MAX_WORDS)
			memmove(words.items + 1, words.items + 2,
					(--words.n - 1) * sizeof(words.items[0]));
		words.items[words.n++] = bytes_make(text.data + pos, end - pos);
		pos = end;
	}
	for (size_t i = 0; i < lengthof(rules); i++)
		if (matches(rules[i].before, &words, 0))
			return rules[i].offers;
	return "";
}

/* ---- words ---- */

static size_t
word_end(Bytes text, size_t begin)
{
	size_t end = begin;

	if (text.data[begin] == '\'' || text.data[begin] == '"')
		return size_min(string_end(text, begin), text.len);
	while (end < text.len && is_word(text.data[end]))
		end++;
	return end == begin ? begin + 1 : end;
}

/* Behind its second quote; beyond the text if that is missing. */
static size_t
string_end(Bytes text, size_t begin)
{
	uint8_t quote = text.data[begin];

	if (quote != '\'' && quote != '"')
		return begin;
	for (size_t i = begin + 1; i < text.len; i++)
		if (text.data[i] == quote)
			return i + 1;
	return text.len + 1;
}

static bool
is_word(uint8_t c)
{
	return isalnum(c) || c >= 0x80 || strchr("_.$\\/~-", c) != NULL;
}

/* ---- rules ---- */

/*
 * Do the words from `first` on match the pattern? "..." stands for any number
 * of words.
 */
static bool
matches(const char *pattern, const Words *words, uint32_t first)
{
	size_t len = strcspn(pattern, " ");
	const char *rest = pattern + len + strspn(pattern + len, " ");

	Assert(first <= words->n);
	if (len == 0)
		return first == words->n;
	if (len == 3 && memcmp(pattern, "...", 3) == 0)
	{
		for (uint32_t i = first; i <= words->n; i++)
			if (matches(rest, words, i))
				return true;
		return false;
	}
	return first < words->n &&
		   word_matches(pattern, len, words->items[first]) &&
		   matches(rest, words, first + 1);
}

/* One of the words between the bars; "_" is any, "\_" any command. */
static bool
word_matches(const char *pattern, size_t len, Bytes word)
{
	const char *end = pattern + len;

	while (pattern < end)
	{
		size_t n = strcspn(pattern, "| ");

		if (n == 1 && pattern[0] == '_')
			return true;
		if (n == 2 && memcmp(pattern, "\\_", 2) == 0)
			return word.data[0] == '\\';
		if (n == word.len &&
			strncasecmp(pattern, (const char *) word.data, n) == 0)
			return true;
		pattern += n + 1;
	}
	return false;
}
