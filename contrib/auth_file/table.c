/*
 * table.c
 *    A text file with one entry on each line, held in memory.
 *
 * The file is read as a whole and cut into lines and fields in place.  One
 * faulty line makes the whole file faulty: an operator who mistypes a line
 * learns that at once, and not when somebody cannot log in.
 */
/* system */
#include <stdlib.h>
#include <string.h>

/* this module */
#include "table.h"

#define MAX_FILE_BYTES (64 * 1024 * 1024)

static bool parse(const Table *table, TableContents *contents);
static const char *split(char *text, TableLine *line);
static const char *fault_of_roles(const char *roles);
static bool has_control_character(const char *text, size_t bytes);
static bool are_keys_unique(const Table *table, const TableContents *contents);
static int compare_keys(const void *a, const void *b);
static void free_contents(TableContents *contents);

/* Read the file again.  After a failure the table keeps its old contents. */
bool
table_read(Table *table)
{
	TableContents contents = {.text = NULL};

	contents.text =
		file_read(&table->file, MAX_FILE_BYTES, &contents.text_bytes);
	if (contents.text == NULL || !parse(table, &contents))
	{
		free_contents(&contents);
		return false;
	}
	free_contents(&table->contents);
	table->contents = contents;
	if ((table->file.read.st_mode & S_IROTH) != 0)
		clav_log(CLAV_WARNING,
				 "%s is readable by all users on this machine: use chmod o-r",
				 table->file.path);
	return true;
}

bool
table_refresh(Table *table)
{
	if (!file_is_new(&table->file))
		return false;
	if (table_read(table))
		return true;
	clav_log(CLAV_WARNING,
			 "%s: the previously loaded contents remain in effect",
			 table->file.path);
	return false;
}

const TableLine *
table_find(const Table *table, const char *key)
{
	TableLine wanted = {.key = (char *) key};

	if (table->contents.nlines == 0)
		return NULL;
	return bsearch(&wanted, table->contents.lines, table->contents.nlines,
				   sizeof(wanted), compare_keys);
}

/* Cut the text into lines and sort them.  Returns false after clav_log(). */
static bool
parse(const Table *table, TableContents *contents)
{
	char *end = contents->text + contents->text_bytes;
	size_t max_lines = 1;
	unsigned number = 0;

	for (const char *c = contents->text; c < end; c++)
		max_lines += *c == '\n';
	contents->lines = calloc(max_lines, sizeof(*contents->lines));
	if (contents->lines == NULL)
	{
		clav_log(CLAV_ERROR, "%s: there is not enough memory",
				 table->file.path);
		return false;
	}
	for (char *text = contents->text, *next; text < end; text = next)
	{
		char *newline = memchr(text, '\n', (size_t) (end - text));
		size_t bytes = (size_t) ((newline == NULL ? end : newline) - text);
		TableLine *line = &contents->lines[contents->nlines];
		const char *fault;

		number++;
		next = text + bytes + 1;
		if (bytes > 0 && text[bytes - 1] == '\r')
			bytes--;
		text[bytes] = '\0';
		if (bytes == 0 || text[0] == '#')
			continue;
		line->number = number;
		fault = has_control_character(text, bytes) ?
					"the line contains a control character" :
					split(text, line);
		if (fault == NULL)
			fault = table->fault_of(line);
		if (fault != NULL)
		{
			clav_log(CLAV_ERROR, "%s, line %u: %s", table->file.path, number,
					 fault);
			return false;
		}
		contents->nlines++;
	}
	qsort(contents->lines, contents->nlines, sizeof(*contents->lines),
		  compare_keys);
	return are_keys_unique(table, contents);
}

/* Returns what is wrong, or NULL. */
static const char *
split(char *text, TableLine *line)
{
	line->key = strsep(&text, ":");
	line->value = strsep(&text, ":");
	line->roles = text;
	if (line->value == NULL)
		return "the line has no colon";
	if (line->key[0] == '\0')
		return "the field before the first colon is empty";
	return text == NULL ? NULL : fault_of_roles(text);
}

static const char *
fault_of_roles(const char *roles)
{
	for (;;)
	{
		size_t bytes = strcspn(roles, ",");

		if (bytes == 0 || roles[0] == ' ')
			return "a role is empty or begins with a space";
		if (roles[bytes] == '\0')
			return NULL;
		roles += bytes + 1;
	}
}

/*
 * A zero byte or the \r of a Windows file would silently change a name or a
 * hash.
 */
static bool
has_control_character(const char *text, size_t bytes)
{
	for (size_t i = 0; i < bytes; i++)
	{
		if ((unsigned char) text[i] < ' ')
			return true;
	}
	return false;
}

/* The lines must be sorted.  Logs the first pair with the same key. */
static bool
are_keys_unique(const Table *table, const TableContents *contents)
{
	for (size_t i = 1; i < contents->nlines; i++)
	{
		const TableLine *a = &contents->lines[i - 1];
		const TableLine *b = &contents->lines[i];

		if (compare_keys(a, b) == 0)
		{
			clav_log(CLAV_ERROR,
					 "%s: lines %u and %u are for the same user or token",
					 table->file.path, a->number, b->number);
			return false;
		}
	}
	return true;
}

static int
compare_keys(const void *a, const void *b)
{
	return strcmp(((const TableLine *) a)->key, ((const TableLine *) b)->key);
}

static void
free_contents(TableContents *contents)
{
	if (contents->text != NULL)
		explicit_bzero(contents->text, contents->text_bytes);
	free(contents->text);
	free(contents->lines);
	*contents = (TableContents) {.text = NULL};
}
