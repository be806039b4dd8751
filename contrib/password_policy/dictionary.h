/*
 * dictionary.h
 *    The passwords that nobody may have.
 */
#ifndef PASSWORD_POLICY_DICTIONARY_H
#define PASSWORD_POLICY_DICTIONARY_H

#include <stdbool.h>
#include <wchar.h>

/* Read a file with a password on each line.  Returns false after clav_log(). */
extern bool dictionary_load(const char *path);

/* word is in lower case.  Without a file, nothing is in the dictionary. */
extern bool dictionary_has(const wchar_t *word);

#endif /* PASSWORD_POLICY_DICTIONARY_H */
