/*
 * complete.h
 *    What the Tab key offers.
 *
 * complete.c reads the statement and knows what fits; candidates.c asks the
 * server for names.
 */
#ifndef CLAVSQL_COMPLETE_H
#define CLAVSQL_COMPLETE_H

#include "lib/bytes.h"
#include "utils/mmgr.h"

/*
 * The offers of completionlist.h for the end of a text, "" if nothing is known.
 * *word_begin is where the word begins that is being typed: text.len if there
 * is none yet.  A string begins with its quote.
 */
extern const char *complete_offers(Bytes text, size_t *word_begin);

/* Words that begin with what was typed. */
typedef struct Candidates
{
	MemContext *mcx;
	char **items; /* as they are to be inserted */
	uint32_t n;
	uint32_t cap;
	bool is_cut; /* there are more */
} Candidates;

struct Session;

/* Fill candidates, in order.  Its mcx is set. */
extern void candidates_find(struct Session *session, const char *offers,
							Bytes word, Candidates *candidates);

#endif /* CLAVSQL_COMPLETE_H */
