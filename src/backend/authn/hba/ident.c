/*
 * ident.c
 *    Identity maps: from the names of certificates, of the operating system
 *    and of modules to users and roles.
 *
 *  # MAP     SYSTEM-NAME                          USER
 *  people    alice.smith                          alice
 *  people    /^(.*)@example\.org$                 \1
 *  machines  URI:/^spiffe://prod/service/(.*)$    svc-\1
 *  people    group:/^kv-(.*)$                     +\1
 *
 * A system name without a kind is a CN, or a user of the operating system or of
 * a module.  The kinds DNS, URI and email are names in the certificate's
 * subjectAltName, and group is what a module reports as a role.  The kind and
 * the plus sign are parsed here and kept apart from the names, so that no
 * client gains anything by putting "URI:", "group:" or "+" into its name.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "lib/regexp.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authn/hba/hba.h"
#include "ident.h"

struct IdentMap
{
	IdentLine *entries;
	uint32_t n;
};

static const char *const kinds[] = {"DNS:", "URI:", "email:", IDENT_GROUP};
/* the kinds of names without a word in the file */
static const char *const plain_kinds[] = {"CN:", "OS:"};

static bool read_entry(HbaReader *reader, const HbaLine *line,
					   IdentLine *entry);
static void read_target(const HbaWord *word, IdentLine *entry);
static void put_user(Buf *users, Bytes name, bool qualifies);
static Bytes without(Bytes text, size_t n);
static size_t kind_length(Bytes kind, Bytes system);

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

/* Lines keep the order of the file. */
const IdentLine *
ident_next(const IdentMap *maps, const char *name, const IdentLine *after)
{
	for (size_t i = after == NULL ? 0 : (size_t) (after - maps->entries) + 1;
		 i < maps->n; i++)
	{
		if (name == NULL || strcmp(maps->entries[i].map, name) == 0)
			return &maps->entries[i];
	}
	return NULL;
}

/* Each \1 of the target becomes the text that the first parentheses match. */
RegexpResult
ident_match(const IdentLine *line, Bytes name, Buf *target)
{
	Bytes part = BYTES_EMPTY;
	const RegexpResult result =
		line->pattern != NULL ?
			regexp_search(line->pattern, name, &part, NULL) :
		bytes_equal(line->name, name) ? REGEXP_MATCH :
										REGEXP_NO_MATCH;

	if (result == REGEXP_FAILED)
		limitlog_write(
			NULL, line->map, LOG_LEVEL_WARNING, NULL, NULL,
			IDENT_FILE
			": a regular expression of map \"%s\" reached a limit, so the client is not mapped to a user",
			line->map);
	target->len = 0;
	for (size_t i = 0; result == REGEXP_MATCH && i < line->target.len; i++)
	{
		if (!line->is_literal &&
			bytes_has_prefix(without(line->target, i), "\\1"))
		{
			buf_append(target, part.data, part.len);
			i++;
		}
		else
			buf_put_u8(target, line->target.data[i]);
	}
	return result;
}

/* The pattern is not consulted, so \1 stands for any text. */
bool
ident_fits_target(const IdentLine *line, Bytes name)
{
	if (line->is_literal)
		return bytes_equal(line->target, name);
	return name.len >= line->prefix.len + line->suffix.len &&
		   bytes_begin_with(name, line->prefix) &&
		   bytes_end_with(name, line->suffix);
}

/* Try each line of the map. */
bool
ident_can_yield(const IdentMap *maps, const char *name, bool is_role,
				Bytes target)
{
	const IdentLine *line = NULL;

	do
		line = ident_next(maps, name, line);
	while (line != NULL &&
		   !(line->is_role == is_role && ident_fits_target(line, target)));
	return line != NULL;
}

/* Search the third column. */
bool
ident_spells_out(const IdentMap *maps, const char *name, bool is_role,
				 Bytes target)
{
	const IdentLine *line = NULL;

	do
		line = ident_next(maps, name, line);
	while (line != NULL && !(line->is_role == is_role && line->is_literal &&
							 bytes_equal(line->target, target)));
	return line != NULL;
}

/*
 * Append each user that the map gives to a system name.  Without a map, the
 * user is the system name without its kind.
 */
bool
ident_apply(const IdentMap *maps, const char *name, Bytes system, Buf *users)
{
	const IdentLine *line = NULL;
	RegexpResult result = REGEXP_NO_MATCH;
	Buf user = {0};
	size_t kind_len;

	if (name == NULL && (kind_len = kind_length(BYTES_EMPTY, system)) > 0)
		put_user(users, without(system, kind_len), false);
	while (name != NULL && result != REGEXP_FAILED &&
		   (line = ident_next(maps, name, line)) != NULL)
	{
		Assert(!line->is_role);
		if ((kind_len = kind_length(line->kind, system)) == 0)
			continue;
		result = ident_match(line, without(system, kind_len), &user);
		if (user.len > 0)
			put_user(users, buf_bytes(&user), line->qualifies);
	}
	buf_free(&user);
	return result != REGEXP_FAILED;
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
read_entry(HbaReader *reader, const HbaLine *line, IdentLine *entry)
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
	*entry = (IdentLine) {
		.map = mcx_strndup(reader->mcx, line->fields[0].words[0].text.data,
						   line->fields[0].words[0].text.len),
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
	entry->name = name;
	read_target(&line->fields[2].words[0], entry);
	if (name.len == 0 || entry->target.len == 0)
		return tokenize_complain(reader, line, system->column,
								 "a name is empty");
	if (bytes_equal_cstr(entry->kind, IDENT_GROUP) && !entry->is_role)
		return tokenize_complain(
			reader, line, line->fields[2].words[0].column,
			"a group can only be mapped to a role, which is written as +NAME");
	if (name.data[0] == '/')
		entry->pattern =
			ident_read_pattern(reader, line, system->column, without(name, 1));
	return entry->pattern != NULL || name.data[0] != '/';
}

/* Read the third field.  As in a rule, quotes make +role the name of a user. */
static void
read_target(const HbaWord *word, IdentLine *entry)
{
	entry->is_role = !word->is_quoted && bytes_has_prefix(word->text, "+");
	entry->target = entry->is_role ? without(word->text, 1) : word->text;
	entry->is_literal = true;
	for (size_t i = 0;
		 i < entry->target.len && bytes_has_prefix(entry->name, "/"); i++)
	{
		if (!bytes_has_prefix(without(entry->target, i), "\\1"))
			continue;
		if (entry->is_literal)
			entry->prefix = bytes_make(entry->target.data, i);
		entry->suffix = without(entry->target, i + 2);
		entry->is_literal = false;
	}
	/* substituted text cannot supply the colon */
	entry->qualifies =
		!entry->is_role &&
		bytes_find(entry->is_literal ? entry->target : entry->prefix, ':') !=
			NULL;
}

/* Append a result of ident_apply(). */
static void
put_user(Buf *users, Bytes name, bool qualifies)
{
	buf_put_bytes(users, name);
	buf_put_u8(users, qualifies);
}

static Bytes
without(Bytes text, size_t n)
{
	return bytes_make(text.data + n, text.len - n);
}

/* The length of a system name's kind, or 0 unless it is the kind of a line. */
static size_t
kind_length(Bytes kind, Bytes system)
{
	for (size_t i = 0; i < lengthof(plain_kinds) && kind.len == 0; i++)
	{
		if (bytes_has_prefix(system, plain_kinds[i]))
			return strlen(plain_kinds[i]);
	}
	return bytes_begin_with(system, kind) ? kind.len : 0;
}
