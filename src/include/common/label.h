/*
 * label.h
 *    The label of a user: a readable name that a module reports.
 *
 * Users can often choose their own label, so it is hostile text, and it decides
 * nothing.  The usage record stores it (authstore/usage.h).
 */
#ifndef COMMON_LABEL_H
#define COMMON_LABEL_H

#include <stdint.h>

#include "lib/bytes.h"

/* Part of the state machine. */
#define LABEL_MAX_BYTES 64

/* A copy of a label.  Zeroed, it is empty. */
typedef struct Label
{
	uint8_t len;
	uint8_t text[LABEL_MAX_BYTES];
} Label;

/* Turn any bytes into UTF-8 that is safe to print on one line. */
extern Label label_make(Bytes text);

/* The result points into the label. */
static inline Bytes
label_bytes(const Label *label)
{
	return bytes_make(label->text, label->len);
}

#endif /* COMMON_LABEL_H */
