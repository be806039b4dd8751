/*
 * tokencheck.h
 *    Can tokens be made and checked with the setting auth_token?
 */
#ifndef POSTMASTER_TOKENCHECK_H
#define POSTMASTER_TOKENCHECK_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/buf.h"

/* False with a line in error. */
extern bool tokencheck_setting(char *error, size_t error_size);

/* Add the inputs of the policy digest for the provider and its public keys. */
extern void tokencheck_describe(Buf *inputs);

#endif /* POSTMASTER_TOKENCHECK_H */
