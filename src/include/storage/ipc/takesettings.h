/*
 * takesettings.h
 *    Takes over the settings that the postmaster has published.
 *
 * Here and not in published.c, so that programs without settings can use that
 * file.
 */
#ifndef STORAGE_IPC_TAKESETTINGS_H
#define STORAGE_IPC_TAKESETTINGS_H

#include "storage/ipc/published.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* Put them into force in this process. */
static inline void
published_take_settings(void)
{
	char error[512];
	Buf text;

	buf_init(&text, NULL);
	if (published_get(PUBLISHED_SETTINGS, &text) &&
		!guc_import(buf_bytes(&text), error, sizeof(error)))
		elog_error("settings not reloaded: %s", error);
	buf_free(&text);
}

#endif /* STORAGE_IPC_TAKESETTINGS_H */
