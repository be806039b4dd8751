/*
 * ident.c
 *    Identity maps: which user a certificate or a user of the operating system
 *    is.
 *
 *  # MAP     SYSTEM-NAME                          USER
 *  people    alice.smith                          alice
 *  people    /^(.*)@example\.org$                 \1
 *  machines  URI:/^spiffe://prod/service/(.*)$    svc-\1
 *
 * A system name without a kind is a CN, or a user of the operating system.  The
 * kinds DNS, URI and email are names in the certificate's subjectAltName.  The
 * kind is kept apart from the name, so that no client gets the name of another
 * kind by putting "URI:" into a CN.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "lib/regexp.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/hba/hba.h"
#include "ident.h"

typedef struct Entry
{
	const char *map;
	Bytes kind; /* "DNS:", "URI:", "email:"; empty: CN or OS */
	Bytes name; /* unless there is a pattern */
	const Regexp *pattern;
	Bytes user; /* may have \1 */
} Entry;

struct IdentMap
{
	Entry *entries;
	uint32_t n;
};

static const char *const kinds[] = {"DNS:", "URI:", "email:"};
/* the kinds of names without a word in the file */
static const char *const plain_kinds[] = {"CN:", "OS:"};

static bool read_entry(HbaReader *reader, const HbaLine *line, Entry *entry);
static Bytes without(Bytes text, size_t n);
static RegexpResult entry_fits(const Entry *entry, Bytes system, Bytes *part);
static void put_user(const Entry *entry, Bytes part, Buf *users);

const IdentMap *
ident_parse(Bytes text, MemContext *mcx, char *error, size_t error_size)
{
	IdentMap *maps = mcx_alloc0(mcx, sizeof(*maps));
	HbaReader reader = {.name = IDENT_FILE,
						.rest = text,
						.number = 1,
						.mcx = mcx,
						.error = error,
						.error_size = error_size};
	HbaLine line;
	uint32_t cap = 0;

	while (tokenize_next_line(&reader, &line))
	{
		array_reserve(mcx, maps->entries, cap, maps->n + 1);
		if (!read_entry(&reader, &line, &maps->entries[maps->n]))
			break;
		maps->n++;
	}
	return maps;
}

bool
ident_exists(const IdentMap *maps, const char *name)
{
	for (uint32_t i = 0; i < maps->n; i++)
	{
		if (strcmp(maps->entries[i].map, name) == 0)
			return true;
	}
	return false;
}

/*
 * Append each user that the map gives to a system name.  Without a map, the
 * user is the system name without its kind.
 */
bool
ident_apply(const IdentMap *maps, const char *name, Bytes system, Buf *users)
{
	for (size_t i = 0; i < lengthof(plain_kinds) && name == NULL; i++)
	{
		if (bytes_has_prefix(system, plain_kinds[i]))
			buf_put_bytes(users, without(system, strlen(plain_kinds[i])));
	}
	for (uint32_t i = 0; i < maps->n && name != NULL; i++)
	{
		Bytes part = BYTES_EMPTY;
		RegexpResult result;

		if (strcmp(maps->entries[i].map, name) != 0)
			continue;
		result = entry_fits(&maps->entries[i], system, &part);
		if (result == REGEXP_FAILED)
		{
			elog_warning(
				IDENT_FILE
				": a regular expression of map \"%s\" reached a limit, so the client is not mapped to a user",
				name);
			return false;
		}
		if (result == REGEXP_MATCH)
			put_user(&maps->entries[i], part, users);
	}
	return true;
}

const Regexp *
ident_read_pattern(HbaReader *reader, const HbaLine *line, int column,
				   Bytes pattern)
{
	char problem[REGEXP_PROBLEM_BYTES];
	Regexp *regexp = regexp_compile(pattern, REGEXP_BYTES, problem);

	if (regexp == NULL)
		(void) tokenize_complain(
			reader, line, column, "regular expression \"%.*s\": %s",
			(int) size_min(pattern.len, 100), pattern.data, problem);
	else
		mcx_on_reset(reader->mcx, regexp_free, regexp);
	return regexp;
}

/* False with the error set. */
static bool
read_entry(HbaReader *reader, const HbaLine *line, Entry *entry)
{
	const HbaWord *system;
	Bytes name;

	if (line->n != 3)
		return tokenize_complain(
			reader, line, 1,
			"a line must have three fields: map, system name, user");
	for (uint32_t i = 0; i < line->n; i++)
	{
		if (line->fields[i].n > 1)
			return tokenize_complain(
				reader, line, line->fields[i].words[1].column,
				"a name that contains commas must be quoted");
	}
	system = &line->fields[1].words[0];
	name = system->text;
	*entry = (Entry) {
		.map = mcx_strndup(reader->mcx, line->fields[0].words[0].text.data,
						   line->fields[0].words[0].text.len),
		.user = line->fields[2].words[0].text,
	};
	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		if (bytes_has_prefix(name, kinds[i]))
		{
			entry->kind = bytes_from_cstr(kinds[i]);
			name = without(name, strlen(kinds[i]));
			break;
		}
	}
	if (name.len == 0 || entry->user.len == 0)
		return tokenize_complain(reader, line, system->column,
								 "a name is empty");
	entry->name = name;
	if (name.data[0] == '/')
		entry->pattern =
			ident_read_pattern(reader, line, system->column, without(name, 1));
	return entry->pattern != NULL || name.data[0] != '/';
}

static Bytes
without(Bytes text, size_t n)
{
	return bytes_make(text.data + n, text.len - n);
}

/*
 * Does an entry of a map apply to this system name, by its kind and its text?
 * A pattern also sets *part.
 */
static RegexpResult
entry_fits(const Entry *entry, Bytes system, Bytes *part)
{
	size_t kind_len = 0;

	if (entry->kind.len > 0)
		kind_len = bytes_has_prefix(system, (const char *) entry->kind.data) ?
					   entry->kind.len :
					   0;
	for (size_t i = 0; i < lengthof(plain_kinds) && entry->kind.len == 0; i++)
	{
		if (bytes_has_prefix(system, plain_kinds[i]))
			kind_len = strlen(plain_kinds[i]);
	}
	if (kind_len == 0)
		return REGEXP_NO_MATCH;
	system = without(system, kind_len);
	if (entry->pattern != NULL)
		return regexp_search(entry->pattern, system, part, NULL);
	return bytes_equal(entry->name, system) ? REGEXP_MATCH : REGEXP_NO_MATCH;
}

/* Replace \1 by the part that the pattern has matched. */
static void
put_user(const Entry *entry, Bytes part, Buf *users)
{
	Buf user;
	Bytes text = entry->user;

	buf_init(&user, NULL);
	for (size_t i = 0; i < text.len; i++)
	{
		if (entry->pattern != NULL && text.data[i] == '\\' &&
			i + 1 < text.len && text.data[i + 1] == '1')
		{
			buf_append(&user, part.data, part.len);
			i++;
		}
		else
			buf_put_u8(&user, text.data[i]);
	}
	if (user.len > 0)
		buf_put_bytes(users, buf_bytes(&user));
	buf_free(&user);
}
