/*
 * nearest.h
 *    Which name did the user mean?
 */
#ifndef CLAVSQL_NEAREST_H
#define CLAVSQL_NEAREST_H

/*
 * Of the names, the one that takes the fewest letters changed, added, left out
 * or swapped; case does not count, and a beginning is near.  A NULL ends the
 * names; there is at least one.
 */
extern const char *nearest_name(const char *typed, const char *const *names);

#endif /* CLAVSQL_NEAREST_H */
