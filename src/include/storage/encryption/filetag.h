/*
 * filetag.h
 *    Authenticates a text file that has to stay readable without a key.
 *
 * name is the file's name, so that one file cannot pass for another.
 */
#ifndef STORAGE_ENCRYPTION_FILETAG_H
#define STORAGE_ENCRYPTION_FILETAG_H

#include "lib/buf.h"

/* Give the text a tag, in place of any earlier one.  No keyring: no change. */
extern void filetag_set(const char *name, Buf *text);

/* Has the text a valid tag?  Also true while the keyring admits plaintext. */
extern bool filetag_check(const char *name, Bytes text);

#endif /* STORAGE_ENCRYPTION_FILETAG_H */
