/*
 * webjson.h
 *    The JSON of /login and /sql: the body of a request, the lines of a
 *    response.  src/backend/web/README has the format.
 */
#ifndef WEB_WEBJSON_H
#define WEB_WEBJSON_H

#include "console/console.h"
#include "lib/buf.h"
#include "utils/mmgr.h"

/* Texts are UTF-8 without zero bytes.  NULL: the body has no such member. */
typedef struct WebRequest
{
	const char *user;
	const char *password;
	const char *sql;
	ConsoleValue *parameters;
	uint32_t nparameters;
	bool is_read_only;
} WebRequest;

/*
 * Read one JSON object.  *request is valid until mcx is destroyed, which wipes
 * its texts.  False with the error set (08P01); the error quotes no input.
 */
extern bool webjson_read_request(Bytes text, MemContext *mcx,
								 WebRequest *request, ConsoleError *error);

/* Each of these appends one line. */
extern void webjson_put_columns(Buf *out, const ConsoleColumn *columns,
								uint32_t n);
extern void webjson_put_row(Buf *out, const ConsoleValue *values, uint32_t n);
/* {"NAME":"TEXT"}; name needs no escapes */
extern void webjson_put_text(Buf *out, const char *name, const char *text);
extern void webjson_put_error(Buf *out, const ConsoleError *error);

/* Append ,"NAME":"TEXT" to an open object, unless the text is empty. */
extern void webjson_put_member(Buf *out, const char *name, Bytes text);

#endif /* WEB_WEBJSON_H */
