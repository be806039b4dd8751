/*
 * ident.h
 *    Identity maps: claviger_ident.conf, for the files of this directory.
 */
#ifndef AUTHN_HBA_IDENT_H
#define AUTHN_HBA_IDENT_H

#include <stdbool.h>

#include "lib/buf.h"
#include "lib/regexp.h"
#include "tokenize.h"

#define IDENT_GROUP "group:"

typedef struct IdentMap IdentMap;

typedef struct IdentLine
{
	const char *map;
	Bytes kind; /* such as "DNS:"; empty: a CN, or the name of a user */
	Bytes name; /* with its slash, if there is a pattern */
	const Regexp *pattern;
	Bytes target; /* a user, or a role without its plus sign */
	bool is_role;
	bool is_literal; /* nothing is substituted in the target */
	bool qualifies; /* it gives a user, and spells the name out up to a colon */
	Bytes prefix;	/* unless is_literal: the target before the first \1, */
	Bytes suffix;	/* and after the last one */
} IdentLine;

/* Returns the maps, in mcx; error is set if the text has a mistake. */
extern const IdentMap *ident_parse(Bytes text, MemContext *mcx, char *error,
								   size_t error_size);

/*
 * The next line of the map with this name, or NULL.  name: NULL for the lines
 * of all maps.  after: NULL at first.
 */
extern const IdentLine *ident_next(const IdentMap *maps, const char *name,
								   const IdentLine *after);

/*
 * Compare a name of the line's kind with the line.  After REGEXP_MATCH, *target
 * holds the user or role, which may be empty.  REGEXP_FAILED is logged.
 */
extern RegexpResult ident_match(const IdentLine *line, Bytes name, Buf *target);

/* Does the name have the form of the line's target? */
extern bool ident_fits_target(const IdentLine *line, Bytes name);

/* Does this user or role have the form of a target of the map? */
extern bool ident_can_yield(const IdentMap *maps, const char *name,
							bool is_role, Bytes target);

/* Does a line of the map give this user or role without a substitution? */
extern bool ident_spells_out(const IdentMap *maps, const char *name,
							 bool is_role, Bytes target);

/* See hba_map(); name: NULL for no map. */
extern bool ident_apply(const IdentMap *maps, const char *name, Bytes system,
						Buf *users);

/*
 * Compile a regular expression, which lives as long as the reader's memory
 * context.  Returns NULL with the reader's error set.
 */
extern const Regexp *ident_read_pattern(HbaReader *reader, const HbaLine *line,
										int column, Bytes pattern);

#endif /* AUTHN_HBA_IDENT_H */
