/*
 * text.h
 *    Passwords and names as characters.
 */
#ifndef PASSWORD_POLICY_TEXT_H
#define PASSWORD_POLICY_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <wchar.h>

/* longer passwords are refused */
#define TEXT_MAX_CHARS 1024

/*
 * The characters of a text.  One more than allowed, so that a text that is too
 * long shows.
 */
typedef wchar_t Chars[TEXT_MAX_CHARS + 2];

/* Prepare this process.  Returns false after clav_log(). */
extern bool text_init(void);

/*
 * Take the characters from UTF-8, and end them with a zero.  Returns how many
 * there are. A byte that is no UTF-8 counts as one character.
 */
extern size_t text_decode(const char *text, Chars out);
extern void text_to_lower(wchar_t *text);

#endif /* PASSWORD_POLICY_TEXT_H */
