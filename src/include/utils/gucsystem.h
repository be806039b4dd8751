/*
 * gucsystem.h
 *    Lets the layers that have keys authenticate claviger.auto.conf.
 */
#ifndef UTILS_GUCSYSTEM_H
#define UTILS_GUCSYSTEM_H

#include "lib/buf.h"

#define SYSTEM_FILE "claviger.auto.conf"
/* takes the data directory */
#define SYSTEM_FILE_NOT_AUTHENTIC \
	"\"%s/" SYSTEM_FILE \
	"\" has no valid tag, so it was edited, or written by " \
	"another server; review the file, copy the settings that you trust " \
	"into claviger.conf, and remove it"

/* as in storage/encryption/filetag.h */
typedef struct GucTagOps
{
	bool (*check)(const char *name, Bytes text);
	void (*set)(const char *name, Buf *text);
} GucTagOps;

/* Required before guc_alter_system(). */
extern void guc_system_set_tag_ops(GucTagOps ops);

/* The bytes of the file that were parsed last; empty if there is no file. */
extern Bytes guc_system_text(void);

#endif /* UTILS_GUCSYSTEM_H */
