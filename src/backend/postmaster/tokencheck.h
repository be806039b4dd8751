/*
 * tokencheck.h
 *    Can tokens be made and checked with the setting auth_token?
 */
#ifndef POSTMASTER_TOKENCHECK_H
#define POSTMASTER_TOKENCHECK_H

#include <stdbool.h>
#include <stddef.h>

/* False with a line in error. */
extern bool tokencheck_setting(char *error, size_t error_size);

#endif /* POSTMASTER_TOKENCHECK_H */
