/*
 * errnohint.h
 *    The hint for an error that reaches the log only as text.
 */
#ifndef UTILS_ERROR_ERRNOHINT_H
#define UTILS_ERROR_ERRNOHINT_H

extern const char *errnohint_for_text(const char *message);

#endif /* UTILS_ERROR_ERRNOHINT_H */
