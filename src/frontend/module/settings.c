/*
 * settings.c
 *    The settings of the loaded module.
 */
#include "server.h"

/* system */
#include <strings.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this program */
#include "host.h"

#define MAX_SETTINGS 64

typedef struct Value
{
	const ClavSetting *setting;
	char *text; /* on the heap */
	int64_t number;
	bool is_given;
} Value;

static Value values[MAX_SETTINGS];
static uint32_t nvalues;

static bool take_value(Value *value, const char *text);
static bool take_int(Value *value, const char *text);
static bool parse_int(const char *text, int64_t *number);
static bool parse_bool(const char *text, int64_t *number);
static Value *find(Bytes name);
static const Value *get(const char *name);

/*
 * Check the options against the module's settings, and fill in defaults.  Logs
 * the first mistake and returns false.
 */
bool
settings_take(const ClavModule *module, Bytes list)
{
	Cursor cur = cursor_make(list);
	Bytes name;
	Bytes text;

	nvalues = 0;
	for (const ClavSetting *s = module->settings; s != NULL && s->name != NULL;
		 s++)
	{
		if (nvalues == MAX_SETTINGS)
		{
			clav_log(CLAV_ERROR, "the module has more than %d settings",
					 MAX_SETTINGS);
			return false;
		}
		values[nvalues++] = (Value) {.setting = s};
	}
	while (module_setting_next(&cur, &name, &text))
	{
		Value *value = find(name);
		char *copy;

		if (value == NULL)
		{
			clav_log(CLAV_ERROR, "unknown option \"%.*s\"", (int) name.len,
					 name.data);
			return false;
		}
		if (value->is_given)
			clav_log(
				CLAV_WARNING,
				"option \"%s\" is repeated, and only its last value is used",
				value->setting->name);
		copy = xmalloc(text.len + 1);
		memcpy(copy, text.data, text.len);
		copy[text.len] = '\0';
		value->is_given = true;
		if (!take_value(value, copy))
			return false;
	}
	for (Value *value = values; value < values + nvalues; value++)
	{
		if (value->text != NULL)
			continue;
		if (value->setting->initial == NULL)
		{
			clav_log(CLAV_ERROR, "required option \"%s\" is missing",
					 value->setting->name);
			return false;
		}
		/* an empty default of a file means that there is none */
		if (value->setting->initial[0] == '\0')
			value->text = xcalloc(1, 1);
		else if (!take_value(value, strdup(value->setting->initial)))
			return false;
	}
	return true;
}

/* Defaults are left out, because the next release may have more options. */
void
settings_describe(Buf *list)
{
	Buf option = {0};

	for (const Value *value = values; value < values + nvalues; value++)
	{
		ClavSettingType type = value->setting->type;

		if (!value->is_given)
			continue;
		option.len = 0;
		buf_printf(&option, "%s=", value->setting->name);
		if (type == CLAV_STRING)
			buf_printf(&option, "%s", value->text);
		else if (type == CLAV_INT || type == CLAV_BOOL)
			buf_printf(&option, "%" PRId64, value->number);
		module_setting_add(
			list, buf_bytes(&option),
			bytes_from_cstr(type == CLAV_FILE ? value->text : ""));
	}
	buf_free(&option);
}

void
settings_declare_conditions(void)
{
	for (const Value *value = values; value < values + nvalues; value++)
		clav_declare_condition(value->setting->name, value->text);
}

void
settings_declare_files(void)
{
	for (const Value *value = values; value < values + nvalues; value++)
	{
		if (value->setting->type == CLAV_FILE ||
			value->setting->type == CLAV_LOCAL_FILE)
			clav_need_file(value->text, CLAV_READ);
	}
}

const char *
clav_setting(const char *name)
{
	return get(name)->text;
}

int64_t
clav_setting_int(const char *name)
{
	return get(name)->number;
}

/* text is on the heap and belongs to the value from now on. */
static bool
take_value(Value *value, const char *text)
{
	const char *name = value->setting->name;

	free(value->text);
	value->text = (char *) text;
	switch (value->setting->type)
	{
		case CLAV_STRING:
		case CLAV_LOCAL_STRING:
			return true;
		case CLAV_INT:
			return take_int(value, text);
		case CLAV_BOOL:
			if (parse_bool(text, &value->number))
				return true;
			clav_log(CLAV_ERROR, "%s=%s: value must be on or off", name, text);
			return false;
		case CLAV_FILE:
		case CLAV_LOCAL_FILE:
			if (text[0] == '/' && access(text, R_OK) == 0)
				return true;
			if (text[0] != '/')
				clav_log(CLAV_ERROR, "%s=%s: value must be an absolute path",
						 name, text);
			else
				clav_log(CLAV_ERROR, "%s=%s: %s", name, text, strerror(errno));
			return false;
	}
	clav_log(CLAV_ERROR, "the option \"%s\" has an unknown type", name);
	return false;
}

/* False after clav_log(). */
static bool
take_int(Value *value, const char *text)
{
	const ClavSetting *setting = value->setting;

	if (!parse_int(text, &value->number))
		clav_log(CLAV_ERROR, "%s=%s: value must be a whole number",
				 setting->name, text);
	else if ((setting->least != 0 || setting->greatest != 0) &&
			 (value->number < setting->least ||
			  value->number > setting->greatest))
		clav_log(CLAV_ERROR,
				 "%s=%s: value must be between %" PRId64 " and %" PRId64,
				 setting->name, text, setting->least, setting->greatest);
	else
		return true;
	return false;
}

static bool
parse_int(const char *text, int64_t *number)
{
	char *end;

	errno = 0;
	*number = strtoll(text, &end, 10);
	return end != text && *end == '\0' && errno == 0;
}

static bool
parse_bool(const char *text, int64_t *number)
{
	static const char *const words[] = {"off", "on", "false", "true", "0", "1"};

	for (size_t i = 0; i < lengthof(words); i++)
	{
		if (strcasecmp(text, words[i]) == 0)
		{
			*number = i % 2;
			return true;
		}
	}
	return false;
}

static Value *
find(Bytes name)
{
	for (uint32_t i = 0; i < nvalues; i++)
	{
		if (bytes_equal_cstr(name, values[i].setting->name))
			return &values[i];
	}
	return NULL;
}

/* A module that asks for a setting outside its list has a fault. */
static const Value *
get(const char *name)
{
	const Value *value = find(bytes_from_cstr(name));

	if (value != NULL)
		return value;
	clav_log(
		CLAV_ERROR,
		"the module requested the setting \"%s\", which is not in its list",
		name);
	exit(1);
}
