/*
 * published.h
 *    Texts of the postmaster that running processes take over at a reload.
 *
 * A backend must not open files while it serves a client.  So the postmaster
 * reads them and publishes here what backends need.
 *
 *  postmaster                              backend
 *  published_set()
 *  control_bump_reload_generation() --->   published_get()
 *
 * The postmaster announces a text after it has published it.
 */
#ifndef STORAGE_IPC_PUBLISHED_H
#define STORAGE_IPC_PUBLISHED_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/buf.h"
#include "lib/bytes.h"
#include "storage/ipc/control.h"

typedef enum PublishedText
{
	PUBLISHED_SETTINGS,		 /* guc_export() */
	PUBLISHED_TRUST,		 /* tls_context_trust() */
	PUBLISHED_HBA,			 /* hba_encode_files() */
	PUBLISHED_MEMBER_POLICY, /* postmaster/memberpolicy_inputs.c */
	PUBLISHED_MODULES,		 /* module_info_add() */
	PUBLISHED_COUNT
} PublishedText;

/*
 * Replace a text.  Only the postmaster calls this.  Returns false after a
 * warning if the text is too large; the earlier text stays.
 */
extern bool published_set(PublishedText which, Bytes text);

/*
 * Append a copy of the text to out.  False if the postmaster has published
 * none, or is just replacing it; its announcement then follows.
 */
extern bool published_get(PublishedText which, Buf *out);

/*
 * A number that rises whenever the text changes, and only then.  A later
 * published_get() returns this version or a newer one.  Any process.
 */
extern uint64_t published_version(PublishedText which);

/* subsystemlist.h */
extern size_t published_shmem_size(const ControlSizes *sizes);
extern void published_shmem_init(void *memory, const ControlSizes *sizes);

#endif /* STORAGE_IPC_PUBLISHED_H */
