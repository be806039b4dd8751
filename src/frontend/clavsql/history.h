/*
 * history.h
 *    The statements of earlier sessions: ~/.clavsql_history.
 */
#ifndef CLAVSQL_HISTORY_H
#define CLAVSQL_HISTORY_H

#include <stdbool.h>

/* fn gets each statement, the oldest first. */
extern void history_file_load(void (*fn)(void *arg, const char *statement),
							  void *arg);
extern void history_file_add(const char *statement);

/* Does it have the word PASSWORD? */
extern bool history_is_secret(const char *statement);

#endif /* CLAVSQL_HISTORY_H */
