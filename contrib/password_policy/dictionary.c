/*
 * dictionary.c
 *    The passwords that nobody may have.
 *
 * Lists of leaked passwords have many millions of lines.  So memory holds a
 * number of 64 bits for each line instead of the line, and the numbers are
 * sorted.  That two words have the same number is so unlikely that it does not
 * matter; it would only refuse a good password.
 */
/* system */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <claviger/module.h>

/* this module */
#include "dictionary.h"
#include "text.h"

#define FIRST_ROOM 4096

static uint64_t *words;
static size_t nwords;

static const char *read_words(FILE *file);
static uint64_t number_of(const wchar_t *word);
static int compare_numbers(const void *a, const void *b);

/* Read and sort the forbidden passwords.  An empty file is an error. */
bool
dictionary_load(const char *path)
{
	struct stat status;
	FILE *file = NULL;
	const char *fault = NULL;

	/* opening a pipe would wait for a writer */
	if (stat(path, &status) == 0 && !S_ISREG(status.st_mode))
		fault = "not a regular file";
	else if ((file = fopen(path, "re")) == NULL)
		fault = strerror(errno);
	else
		fault = read_words(file);
	if (file != NULL)
		fclose(file);
	if (fault == NULL && nwords == 0)
		fault = "the file contains no passwords";
	if (fault != NULL)
	{
		clav_log(CLAV_ERROR, "%s: %s", path, fault);
		return false;
	}
	qsort(words, nwords, sizeof(*words), compare_numbers);
	return true;
}

bool
dictionary_has(const wchar_t *word)
{
	uint64_t number = number_of(word);

	return nwords > 0 && bsearch(&number, words, nwords, sizeof(*words),
								 compare_numbers) != NULL;
}

/* Returns what went wrong, or NULL. */
static const char *
read_words(FILE *file)
{
	char line[TEXT_MAX_CHARS * 4 + 2];
	Chars word;
	size_t room = 0;

	/* a longer line becomes several words, which do no harm */
	while (fgets(line, sizeof(line), file) != NULL)
	{
		line[strcspn(line, "\r\n")] = '\0';
		if (line[0] == '\0')
			continue;
		if (nwords == room)
		{
			uint64_t *more;

			room = room == 0 ? FIRST_ROOM : 2 * room;
			more = reallocarray(words, room, sizeof(*words));
			if (more == NULL)
				return "there is not enough memory";
			words = more;
		}
		text_decode(line, word);
		text_to_lower(word);
		words[nwords++] = number_of(word);
	}
	return ferror(file) ? "could not read the entire file" : NULL;
}

/* FNV-1a, of characters instead of bytes */
static uint64_t
number_of(const wchar_t *word)
{
	uint64_t number = UINT64_C(14695981039346656037);

	for (; *word != L'\0'; word++)
		number = (number ^ (uint64_t) *word) * UINT64_C(1099511628211);
	return number;
}

static int
compare_numbers(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *) a;
	uint64_t y = *(const uint64_t *) b;

	return (x > y) - (x < y);
}
