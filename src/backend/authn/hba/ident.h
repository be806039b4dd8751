/*
 * ident.h
 *    Identity maps: claviger_ident.conf, for hba.c.
 */
#ifndef AUTHN_HBA_IDENT_H
#define AUTHN_HBA_IDENT_H

#include <stdbool.h>

#include "lib/buf.h"
#include "lib/regexp.h"
#include "tokenize.h"

typedef struct IdentMap IdentMap;

/* Returns the maps, in mcx; error is set if the text has a mistake. */
extern const IdentMap *ident_parse(Bytes text, MemContext *mcx, char *error,
								   size_t error_size);
extern bool ident_exists(const IdentMap *maps, const char *name);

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
