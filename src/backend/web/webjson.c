/*
 * webjson.c
 *    The JSON of /login and /sql.
 *
 * A value is a string in PostgreSQL's text form, or null.  It is never a JSON
 * number, because JavaScript would round the id of a lease.
 */
#include "server.h"

/* libraries */
#include <jansson.h>

/* lib and utils */
#include "lib/jsontext.h"

/* this layer and below */
#include "console/sqltypes.h"
#include "protocol/http/json.h"
#include "webjson.h"

static bool read_parameters(const json_t *array, MemContext *mcx,
							WebRequest *request, ConsoleError *error);
static void free_json(void *root);

/*
 * Parse an untrusted request body.  Unknown and duplicate members are errors.
 * All members are optional here, so the caller checks for those that it
 * requires.
 */
bool
webjson_read_request(Bytes text, MemContext *mcx, WebRequest *request,
					 ConsoleError *error)
{
	json_t *parameters = NULL;
	int is_read_only = 0;
	json_t *root;

	*request = (WebRequest) {.nparameters = 0};
	jsonin_init();
	root = json_loadb((const char *) text.data, text.len,
					  JSON_REJECT_DUPLICATES, NULL);
	if (root == NULL)
		return console_fail(error, "08P01", "the body is not valid JSON");
	mcx_on_reset(mcx, free_json, root);
	if (json_unpack(root, "{s?s, s?s, s?s, s?o, s?b !}", "user", &request->user,
					"password", &request->password, "sql", &request->sql,
					"parameters", &parameters, "read_only", &is_read_only) != 0)
		return console_fail(
			error, "08P01",
			"the body has an unknown member, or a member of the wrong type");
	request->is_read_only = is_read_only != 0;
	return parameters == NULL ||
		   read_parameters(parameters, mcx, request, error);
}

void
webjson_put_columns(Buf *out, const ConsoleColumn *columns, uint32_t n)
{
	buf_printf(out, "{\"columns\":[");
	for (uint32_t i = 0; i < n; i++)
	{
		buf_printf(out, "%s{\"name\":", i > 0 ? "," : "");
		jsontext_put_string(out, bytes_from_cstr(columns[i].name));
		webjson_put_member(out, "type",
						   bytes_from_cstr(sqltype_name(columns[i].type)));
		buf_put_u8(out, '}');
	}
	buf_printf(out, "]}\n");
}

void
webjson_put_row(Buf *out, const ConsoleValue *values, uint32_t n)
{
	buf_put_u8(out, '[');
	for (uint32_t i = 0; i < n; i++)
	{
		if (i > 0)
			buf_put_u8(out, ',');
		if (values[i].is_null)
			buf_printf(out, "null");
		else
			jsontext_put_string(out, values[i].text);
	}
	buf_printf(out, "]\n");
}

void
webjson_put_text(Buf *out, const char *name, const char *text)
{
	buf_printf(out, "{\"%s\":", name);
	jsontext_put_string(out, bytes_from_cstr(text));
	buf_printf(out, "}\n");
}

/* Append an error line, omitting the fields that are empty. */
void
webjson_put_error(Buf *out, const ConsoleError *error)
{
	buf_printf(out, "{\"error\":{\"sqlstate\":");
	jsontext_put_string(out, bytes_from_cstr(error->sqlstate));
	webjson_put_member(out, "message", bytes_from_cstr(error->message));
	webjson_put_member(out, "detail", bytes_from_cstr(error->detail));
	webjson_put_member(out, "hint", bytes_from_cstr(error->hint));
	if (error->position > 0)
		buf_printf(out, ",\"position\":%d", error->position);
	if (error->code != ERR_NONE)
		buf_printf(out, ",\"may_have_effect\":%s",
				   err_may_have_effect(error->code) ? "true" : "false");
	buf_printf(out, "}}\n");
}

void
webjson_put_member(Buf *out, const char *name, Bytes text)
{
	if (text.len == 0)
		return;
	buf_printf(out, ",\"%s\":", name);
	jsontext_put_string(out, text);
}

/* Convert an array of strings and nulls.  The values borrow from the array. */
static bool
read_parameters(const json_t *array, MemContext *mcx, WebRequest *request,
				ConsoleError *error)
{
	const size_t n = json_array_size(array);
	bool is_valid = json_is_array(array);

	request->parameters = mcx_alloc0(mcx, (n + 1) * sizeof(ConsoleValue));
	for (size_t i = 0; i < n && is_valid; i++)
	{
		const json_t *value = json_array_get(array, i);

		is_valid = json_is_string(value) || json_is_null(value);
		request->parameters[request->nparameters++] = (ConsoleValue) {
			.is_null = json_is_null(value),
			.text = bytes_from_cstr(json_string_value(value)),
		};
	}
	return is_valid ||
		   console_fail(error, "08P01",
						"parameters must be an array of strings and nulls");
}

static void
free_json(void *root)
{
	json_decref(root);
}
