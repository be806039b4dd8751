/*
 * webfiles.h
 *    The files of src/frontend/web, as constants of the program.
 *
 * A backend opens no file.  The build writes the list with
 * src/tools/embed-files.
 */
#ifndef WEB_WEBFILES_H
#define WEB_WEBFILES_H

#include <stddef.h>

typedef struct WebFile
{
	const char *path; /* "/main.js"; NULL after the last file */
	const char *content_type;
	size_t len;
	const char *data;
} WebFile;

extern const WebFile web_files[];

#endif /* WEB_WEBFILES_H */
