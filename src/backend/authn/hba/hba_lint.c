/*
 * hba_lint.c
 *    Finds likely mistakes in valid HBA rules, for the warnings at a start or a
 *    reload.  No decision about a client depends on this file.
 *
 * To tell whether two rules can yield the same user, the names of each are
 * described by fixed prefixes and suffixes, which is how operators keep sources
 * apart.  Whatever else a regular expression says is taken to match anything.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "authn/hba/hba_owner.h"
#include "rule.h"

/* a set of names; zeros: all names */
typedef struct NameForm
{
	Bytes prefix;
	Bytes suffix;
	bool is_exact; /* both are the whole name */
} NameForm;

typedef struct NameForms
{
	NameForm *items;
	uint32_t n;
	uint32_t cap;
} NameForms;

static bool admits_root(const Hba *hba);
static void warn_of_contested_names(const Hba *hba, Buf *warnings,
									MemContext *mcx);
static const char *describe_claim(const HbaClaim *claim, MemContext *mcx);
static bool find_contest(const Hba *hba, const IdentLine *line,
						 HbaClaim claims[2], MemContext *mcx);
static const HbaRule *find_hiding_rule(const Hba *hba, const HbaRule *rule);
static bool hides(const HbaRule *earlier, const HbaRule *rule);
static const HbaRule *find_overlap(const Hba *hba, const NameForms *names,
								   uint32_t position);
static const HbaRule *find_diverted_passwords(const Hba *hba,
											  const HbaRule *rule);
static bool covers(const Hba *hba, const HbaRule *earlier,
				   const HbaRule *later);
static Bytes source_of(const HbaRule *rule);
static bool share_names(const NameForms *a, const NameForms *b,
						bool is_default);
static NameForms names_of(const Hba *hba, const Rule *rule, MemContext *mcx);
static void add_names(NameForms *names, const Rule *rule, NameForm mapped,
					  MemContext *mcx);
static bool intersect(NameForm *form, NameForm other);
static NameForm form_of_line(const IdentLine *line, MemContext *mcx);
static NameForm form_of_pattern(Bytes pattern, bool is_anchored,
								MemContext *mcx);
static size_t skip_atom(Bytes pattern, size_t at);

/* Locking root out is no error, because another user may have its role. */
void
hba_lint(const Hba *hba, Buf *warnings)
{
	MemContext *mcx = mcx_create(NULL, "HBA warnings");
	NameForms *names = mcx_alloc0(mcx, (hba->n + 1) * sizeof(*names));

	if (!admits_root(hba))
		buf_put_bytes(
			warnings,
			BYTES_LITERAL(HBA_FILE ": no rule allows the user root to log in"));
	warn_of_contested_names(hba, warnings, mcx);
	for (uint32_t i = 0; i < hba->n; i++)
		names[i] = names_of(hba, &hba->rules[i], mcx);
	for (uint32_t i = 0; i < hba->n; i++)
	{
		const HbaRule *rule = &hba->rules[i].rule;
		const HbaRule *other;
		const char *text;

		if ((other = find_hiding_rule(hba, rule)) != NULL)
			text = mcx_printf(
				mcx,
				HBA_FILE
				" line %d has no effect, because line %d decides for all users: move it above that line",
				rule->line, other->line);
		else if ((other = find_overlap(hba, names, i)) != NULL)
			text = mcx_printf(
				mcx,
				HBA_FILE
				" lines %d and %d can yield the same user names: give each source its own names with map=",
				rule->line, other->line);
		else if ((other = find_diverted_passwords(hba, rule)) != NULL)
			text = mcx_printf(
				mcx,
				HBA_FILE
				" line %d also receives the passwords for line %d: narrow its USER column, or keep the method password only in rules above it",
				rule->line, other->line);
		else
			continue;
		buf_put_bytes(warnings, bytes_from_cstr(text));
	}
	mcx_destroy(mcx);
}

/* Can root log in from some origin?  The method token permits no login. */
static bool
admits_root(const Hba *hba)
{
	HbaOrigin origin;

	for (size_t i = 0; hba_sample_origin(hba, i, &origin); i++)
	{
		HbaUser root = hba_root_user;
		const HbaRule *rule = NULL;

		if (hba_find_with_issuer(hba, &origin, &root, NULL) != NULL)
			return true;
		while ((rule = hba_find(hba, &origin, &root, rule)) != NULL &&
			   rule->method == HBA_MODULE)
		{
			if (hba_module_can_yield(hba, rule, &root))
				return true;
		}
		root.credential = HBA_BY_PASSWORD;
		rule = hba_find(hba, &origin, &root, NULL);
		if (rule != NULL &&
			(rule->method == HBA_PASSWORD || rule->method == HBA_TRUST))
			return true;
		root.credential = HBA_BY_CONNECTION;
		rule = hba_find(hba, &origin, &root, NULL);
		if (rule != NULL &&
			(hba_is_certificate_rule(rule) || rule->method == HBA_PEER ||
			 rule->method == HBA_TRUST))
			return true;
	}
	return false;
}

/* Warn once for each run of lines of a map whose names are claimed twice. */
static void
warn_of_contested_names(const Hba *hba, Buf *warnings, MemContext *mcx)
{
	const char *reported = "";
	HbaClaim claims[2];

	for (const IdentLine *line = NULL;
		 (line = ident_next(hba->maps, NULL, line)) != NULL;)
	{
		if (!line->qualifies || strcmp(line->map, reported) == 0 ||
			!find_contest(hba, line, claims, mcx))
			continue;
		reported = line->map;
		buf_put_bytes(
			warnings,
			bytes_from_cstr(mcx_printf(
				mcx,
				IDENT_FILE
				": %s and %s both claim names of the form %.*s, so stored users with these names are refused by modules that supply roles, and open to all other sources: give each source its own map and prefix",
				describe_claim(&claims[0], mcx),
				describe_claim(&claims[1], mcx),
				(int) size_min(line->target.len, 60), line->target.data)));
	}
}

/*
 * Find the claims of two sources on a name that the line gives.  If the forms
 * of two lines overlap, then one of the lines has the longer prefix or is
 * literal, and a name with that prefix and the longer suffix fits both.
 */
static bool
find_contest(const Hba *hba, const IdentLine *line, HbaClaim claims[2],
			 MemContext *mcx)
{
	Buf name = {.mcx = mcx};

	for (const IdentLine *other = NULL;
		 (other = ident_next(hba->maps, NULL, other)) != NULL;)
	{
		if (other != line &&
			(line->is_literal || other->is_literal || !other->qualifies ||
			 !bytes_begin_with(line->prefix, other->prefix) ||
			 !bytes_end_with(other->suffix, line->suffix)))
			continue;
		name.len = 0;
		if (line->is_literal)
			buf_append(&name, line->target.data, line->target.len);
		else
		{
			buf_append(&name, line->prefix.data, line->prefix.len);
			buf_append(&name, other->suffix.data, other->suffix.len);
		}
		if (hba_find_contest(hba, buf_bytes(&name), claims))
			return true;
	}
	return false;
}

/* Name the map of a claim, and the rule if it has one. */
static const char *
describe_claim(const HbaClaim *claim, MemContext *mcx)
{
	if (claim->rule == NULL)
		return mcx_printf(mcx, "the unused map %s", claim->map);
	return mcx_printf(mcx, "the map %s in " HBA_FILE " line %d", claim->map,
					  claim->rule->line);
}

/* If no client reaches the rule of a source, return the rule that hides it. */
static const HbaRule *
find_hiding_rule(const Hba *hba, const HbaRule *rule)
{
	const HbaRule *found = NULL;
	HbaOrigin origin;

	for (size_t i = 0;
		 source_of(rule).len > 0 && hba_sample_origin(hba, i, &origin); i++)
	{
		const HbaRule *each = hba_next(hba, &origin, NULL);

		if (!rule_fits_origin((const Rule *) rule, &origin))
			continue;
		while (each != rule && !hides(each, rule))
			each = hba_next(hba, &origin, each);
		if (each == rule)
			return NULL;
		if (found == NULL || each->line < found->line)
			found = each;
	}
	return found;
}

/* Does the earlier rule decide for all clients that both rules match? */
static bool
hides(const HbaRule *earlier, const HbaRule *rule)
{
	Assert(earlier->line < rule->line);
	if (earlier->issuer != NULL &&
		(earlier->method == HBA_CERT || rule->issuer != NULL))
		return false;
	return earlier->source.len == 0 &&
		   rule_has_item(earlier, USER_ALL, BYTES_EMPTY);
}

/*
 * Find a later rule of another source that can yield a name of the rule at this
 * position.  An earlier rule for passwords or certificates is no concern,
 * because it keeps its users from all later rules, unless it has an issuer and
 * matches "all".  Without a map, such a rule is for the server's own users.
 */
static const HbaRule *
find_overlap(const Hba *hba, const NameForms *names, uint32_t position)
{
	const HbaRule *rule = &hba->rules[position].rule;
	const bool is_own = rule->issuer != NULL && rule->map == NULL;

	if (rule->issuer != NULL && !rule_has_item(rule, USER_ALL, BYTES_EMPTY))
		return NULL;
	for (uint32_t i = position + 1; i < hba->n && source_of(rule).len > 0; i++)
	{
		const HbaRule *other = &hba->rules[i].rule;

		if (bytes_equal(source_of(rule), source_of(other)))
			continue;
		if (is_own ?
				source_of(other).len > 0 &&
					share_names(&names[i], &names[position], true) :
				share_names(&names[position], &names[i],
							other->method != HBA_MODULE && other->map == NULL))
			return other;
	}
	return NULL;
}

/* Find a password rule whose logins all go to this rule's module first. */
static const HbaRule *
find_diverted_passwords(const Hba *hba, const HbaRule *rule)
{
	const HbaRule *other = rule;

	if (!rule->checks_passwords || !rule_has_item(rule, USER_ALL, BYTES_EMPTY))
		return NULL;
	do
		other = hba_next_rule(hba, other);
	while (other != NULL &&
		   (other->method != HBA_PASSWORD || !covers(hba, rule, other)));
	return other;
}

/* Does the later rule match TLS clients, and the earlier one all of them? */
static bool
covers(const Hba *hba, const HbaRule *earlier, const HbaRule *later)
{
	HbaOrigin origin;
	bool has_clients = false;

	for (size_t i = 0; hba_sample_origin(hba, i, &origin); i++)
	{
		if (!origin.is_tls || !rule_fits_origin((const Rule *) later, &origin))
			continue;
		if (!rule_fits_origin((const Rule *) earlier, &origin))
			return false;
		has_clients = true;
	}
	return has_clients;
}

/* The CA or the module's source that vouches for a rule's users, or empty. */
static Bytes
source_of(const HbaRule *rule)
{
	return rule->issuer != NULL ? bytes_from_cstr(rule->issuer) : rule->source;
}

/*
 * Do the sets have a name in common?  If is_default, b belongs to the server's
 * own users, and "all names" there means those that no source has set apart.
 */
static bool
share_names(const NameForms *a, const NameForms *b, bool is_default)
{
	for (uint32_t i = 0; i < a->n; i++)
	{
		for (uint32_t j = 0; j < b->n; j++)
		{
			NameForm form = a->items[i];

			if (is_default && form.prefix.len + form.suffix.len > 0 &&
				b->items[j].prefix.len + b->items[j].suffix.len == 0)
				continue;
			if (intersect(&form, b->items[j]))
				return true;
		}
	}
	return false;
}

/* The names that a rule can give to clients who present a credential. */
static NameForms
names_of(const Hba *hba, const Rule *rule, MemContext *mcx)
{
	const HbaMethod method = rule->rule.method;
	const IdentLine *line = NULL;
	NameForms names = {0};

	if (method != HBA_MODULE && method != HBA_CERT && method != HBA_PASSWORD)
		return names;
	if (rule->rule.map == NULL)
		add_names(&names, rule, (NameForm) {0}, mcx);
	while (rule->rule.map != NULL &&
		   (line = ident_next(hba->maps, rule->rule.map, line)) != NULL)
	{
		if (!line->is_role)
			add_names(&names, rule, form_of_line(line, mcx), mcx);
	}
	return names;
}

/* Add those of the mapped names that the rule's USER column can match. */
static void
add_names(NameForms *names, const Rule *rule, NameForm mapped, MemContext *mcx)
{
	for (const UserItem *item = rule->users; item < rule->users + rule->nusers;
		 item++)
	{
		NameForm form = {0};

		if (item->kind == USER_NAME)
			form = (NameForm) {item->name, item->name, true};
		else if (item->kind == USER_PATTERN)
			form = form_of_pattern(item->name, false, mcx);
		if (!intersect(&form, mapped))
			continue;
		array_reserve(mcx, names->items, names->cap, names->n + 1);
		names->items[names->n++] = form;
	}
}

/* Narrow *form to the names that both sets have; false if there are none. */
static bool
intersect(NameForm *form, NameForm other)
{
	const NameForm own = *form;

	if (own.is_exact && other.is_exact)
		return bytes_equal(own.prefix, other.prefix);
	if (other.is_exact)
		*form = other;
	if (!form->is_exact && other.prefix.len > own.prefix.len)
		form->prefix = other.prefix;
	if (!form->is_exact && other.suffix.len > own.suffix.len)
		form->suffix = other.suffix;
	return bytes_begin_with(form->prefix, own.prefix) &&
		   bytes_begin_with(form->prefix, other.prefix) &&
		   bytes_end_with(form->suffix, own.suffix) &&
		   bytes_end_with(form->suffix, other.suffix);
}

/* The names that a line gives.  A bare \1 has the form of its group. */
static NameForm
form_of_line(const IdentLine *line, MemContext *mcx)
{
	const Bytes pattern = line->name;
	size_t at = 0;

	if (line->is_literal)
		return (NameForm) {line->target, line->target, true};
	while (at < pattern.len && pattern.data[at] != '(')
		at = skip_atom(pattern, at);
	if (line->prefix.len + line->suffix.len > 0 || at + 2 > pattern.len ||
		pattern.data[at + 1] == '?')
		return (NameForm) {line->prefix, line->suffix, false};
	return form_of_pattern(
		bytes_make(pattern.data + at + 1, skip_atom(pattern, at) - at - 2),
		true, mcx);
}

/*
 * The literal text at both ends of a regular expression.  Unless is_anchored,
 * an end counts only if it has its ^ or $.
 */
static NameForm
form_of_pattern(Bytes pattern, bool is_anchored, MemContext *mcx)
{
	const bool has_caret = bytes_has_prefix(pattern, "^");
	bool is_in_prefix = is_anchored || has_caret;
	Buf prefix = {.mcx = mcx};
	Buf suffix = {.mcx = mcx};

	for (size_t at = has_caret, end; at < pattern.len; at = end)
	{
		const Bytes atom =
			bytes_make(pattern.data + at, (end = skip_atom(pattern, at)) - at);
		const uint8_t c = atom.data[atom.len - 1];
		const bool is_escape = atom.data[0] == '\\';

		/* an alternative, an option, or an escape that has arguments */
		if (atom.data[0] == '|' ||
			(bytes_has_prefix(atom, "(?") && !bytes_has_prefix(atom, "(?:")) ||
			(is_escape && isalnum(c) && strchr("bdswDSW", c) == NULL))
			return (NameForm) {0};
		if (atom.data[0] == '$' && end == pattern.len)
			is_anchored = true;
		else if ((is_escape ? isalnum(c) :
							  strchr("^$.*+?([{", atom.data[0]) != NULL) ||
				 (end < pattern.len &&
				  strchr("*?{", pattern.data[end]) != NULL))
		{
			is_in_prefix = false;
			suffix.len = 0;
		}
		else
		{
			buf_put_u8(&suffix, c);
			if (is_in_prefix)
				buf_put_u8(&prefix, c);
		}
	}
	return (NameForm) {buf_bytes(&prefix),
					   is_anchored ? buf_bytes(&suffix) : BYTES_EMPTY,
					   is_in_prefix && is_anchored};
}

/* The position after the character, escape or bracketed part at `at`. */
static size_t
skip_atom(Bytes pattern, size_t at)
{
	const uint8_t first = pattern.data[at++];
	const uint8_t last = first == '(' ? ')' : first == '[' ? ']' : '}';

	if (first == '\\')
		return size_min(at + 1, pattern.len);
	if (first != '(' && first != '[' && first != '{')
		return at;
	while (at < pattern.len && pattern.data[at] != last)
	{
		const uint8_t c = pattern.data[at];

		at = first == '(' || c == '\\' || c == '[' ? skip_atom(pattern, at) :
													 at + 1;
	}
	return size_min(at + 1, pattern.len);
}
