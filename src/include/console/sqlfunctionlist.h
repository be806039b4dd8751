/*
 * sqlfunctionlist.h
 *    Every function that a query may call: one line for each list of arguments.
 *
 *  SQL_FUNCTION(name, arguments, type)                the executor has it, as fn_NAME()
 *  SQL_CATALOGUE(name, arguments, type)               the same, but it pretends, so the query must read the catalogue
 *  SQL_SET(name, arguments, type)                     the same, and it returns an array of rows of the type
 *  SQL_RENAMED(name, arguments, type, sqlite_name)    SQLite knows it by that name; "": the grammar rewrites it
 *  SQL_AGGREGATE(name, arguments, type, sqlite_name)
 *  SQL_WINDOW(name, arguments, type)                  SQLite has it
 *  SQL_INTERNAL(name, nargs)                          the executor has it for the grammar; nargs -1: any number
 *
 * Each argument is a letter.  A capital takes no constant whose type is unknown, and + repeats the letter before it.
 *
 *  b bool       s int2       i int4          l int8        n numeric     f float8
 *  t text       y bytea      o oid           c regclass    w a name or an oid
 *  d date       x timestamp  z timestamptz   v interval
 *  a an array   e any type   p any type, as the text that a client is shown
 *  = the type that all have in common        < the same, if it has an order        m a type that min() takes
 *
 * A call takes the line with exactly its types, or else the first line that they convert to.  type PG_UNKNOWN: that
 * of the first argument.  No include guard: expanded where needed.
 */
#ifndef SQL_FUNCTION
#define SQL_FUNCTION(name, arguments, type)
#endif
#ifndef SQL_CATALOGUE
#define SQL_CATALOGUE SQL_FUNCTION
#endif
#ifndef SQL_SET
#define SQL_SET SQL_FUNCTION
#endif
#ifndef SQL_RENAMED
#define SQL_RENAMED(name, arguments, type, sqlite_name)
#endif
#ifndef SQL_AGGREGATE
#define SQL_AGGREGATE SQL_RENAMED
#endif
#ifndef SQL_WINDOW
#define SQL_WINDOW(name, arguments, type) SQL_RENAMED(name, arguments, type, #name)
#endif
#ifndef SQL_INTERNAL
#define SQL_INTERNAL(name, nargs)
#endif

/* written for operators, casts, arrays and words such as CURRENT_USER */
SQL_INTERNAL(pg_operate, 4)			/* a, '+', b, the type of the result */
SQL_INTERNAL(pg_cast, 4)			/* value, its type, the new type, position for an error */
SQL_INTERNAL(pg_limit, 1)			/* LIMIT or OFFSET; -1 for NULL */
SQL_INTERNAL(pg_extract_date, 2)
SQL_INTERNAL(pg_substring_regexp, 2)
SQL_INTERNAL(pg_regclass_in, 1)		/* 'pg_catalog.pg_class', or a number */
SQL_INTERNAL(pg_regclass_out, 1)	/* name of an oid; the number if there is none */
SQL_INTERNAL(pg_regtype_in, 1)		/* 'int4', 'integer', 'text[]' */
SQL_INTERNAL(pg_regtype_out, 1)		/* 'integer' */
SQL_INTERNAL(pg_regproc_in, 1)
SQL_INTERNAL(pg_regproc_out, 1)
SQL_INTERNAL(pg_regnamespace_in, 1)
SQL_INTERNAL(pg_regnamespace_out, 1)
SQL_INTERNAL(pg_regrole_in, 1)
SQL_INTERNAL(pg_regrole_out, 1)
SQL_INTERNAL(pg_array, -1)			/* of its arguments */
SQL_INTERNAL(pg_array_cat, 2)
SQL_INTERNAL(pg_array_sort, 3)		/* array, 1: of integers, 1: descending */
SQL_INTERNAL(pg_array_join, 2)		/* the result of string_agg() */
SQL_INTERNAL(pg_element, 2)			/* array, number from 1 */
SQL_INTERNAL(pg_json, 2)			/* '{a,1}' to '["a","1"]'; the second argument if the array is NULL */
SQL_INTERNAL(pg_current_user, 0)

/* of the catalogue */
SQL_FUNCTION(pg_get_userbyid, "o", PG_NAME)
SQL_FUNCTION(to_regtype, "t", PG_REGTYPE)
SQL_FUNCTION(to_regclass, "t", PG_REGCLASS)
SQL_FUNCTION(pg_has_role, "wt", PG_BOOL)
SQL_FUNCTION(pg_has_role, "wwt", PG_BOOL)
SQL_FUNCTION(obj_description, "o", PG_TEXT)
SQL_FUNCTION(obj_description, "ot", PG_TEXT)
SQL_FUNCTION(col_description, "oi", PG_TEXT)
SQL_FUNCTION(pg_database_size, "w", PG_INT8)
SQL_FUNCTION(pg_size_pretty, "L", PG_TEXT)
SQL_FUNCTION(pg_size_pretty, "N", PG_TEXT)
SQL_FUNCTION(pg_encoding_to_char, "i", PG_NAME)
SQL_FUNCTION(format_type, "oi", PG_TEXT)
SQL_FUNCTION(pg_table_is_visible, "o", PG_BOOL)
SQL_CATALOGUE(pg_type_is_visible, "o", PG_BOOL)
SQL_CATALOGUE(pg_function_is_visible, "o", PG_BOOL)
SQL_CATALOGUE(pg_relation_is_publishable, "c", PG_BOOL)
SQL_CATALOGUE(has_database_privilege, "wt", PG_BOOL)
SQL_CATALOGUE(has_schema_privilege, "wt", PG_BOOL)
SQL_CATALOGUE(has_schema_privilege, "wwt", PG_BOOL)
SQL_CATALOGUE(has_table_privilege, "wt", PG_BOOL)
SQL_CATALOGUE(has_table_privilege, "wwt", PG_BOOL)
SQL_FUNCTION(shobj_description, "ot", PG_TEXT)
SQL_CATALOGUE(pg_get_expr, "to", PG_TEXT)
SQL_CATALOGUE(pg_get_expr, "tob", PG_TEXT)
SQL_FUNCTION(pg_get_partkeydef, "o", PG_TEXT)
SQL_FUNCTION(pg_get_statisticsobjdef_columns, "o", PG_TEXT)
SQL_FUNCTION(pg_get_function_result, "o", PG_TEXT)
SQL_FUNCTION(pg_get_function_arguments, "o", PG_TEXT)
SQL_FUNCTION(pg_get_functiondef, "o", PG_TEXT)
SQL_FUNCTION(pg_get_constraintdef, "o", PG_TEXT)
SQL_FUNCTION(pg_get_constraintdef, "ob", PG_TEXT)
SQL_FUNCTION(pg_get_indexdef, "o", PG_TEXT)
SQL_FUNCTION(pg_get_indexdef, "oib", PG_TEXT)
SQL_CATALOGUE(pg_get_viewdef, "w", PG_TEXT)
SQL_CATALOGUE(pg_get_viewdef, "wb", PG_TEXT)
SQL_CATALOGUE(pg_tablespace_location, "o", PG_TEXT)
SQL_CATALOGUE(pg_table_size, "c", PG_INT8)
SQL_CATALOGUE(pg_relation_size, "c", PG_INT8)
SQL_CATALOGUE(pg_total_relation_size, "c", PG_INT8)
SQL_CATALOGUE(_pg_expandarray, "a", PG_UNKNOWN)		/* its argument: only indexes have some */
SQL_CATALOGUE(set_config, "ttb", PG_TEXT)			/* its second argument */

/* of the server and the session */
SQL_FUNCTION(version, "", PG_TEXT)
SQL_FUNCTION(current_setting, "t", PG_TEXT)
SQL_FUNCTION(current_setting, "tb", PG_TEXT)
SQL_FUNCTION(current_database, "", PG_NAME)
SQL_FUNCTION(current_schema, "", PG_NAME)
SQL_FUNCTION(current_schemas, "b", PG_TEXT_ARRAY)
SQL_FUNCTION(pg_backend_pid, "", PG_INT4)
SQL_FUNCTION(pg_is_in_recovery, "", PG_BOOL)
SQL_FUNCTION(pg_is_wal_replay_paused, "", PG_BOOL)
SQL_FUNCTION(pg_postmaster_start_time, "", PG_TIMESTAMPTZ)
SQL_FUNCTION(pg_cancel_backend, "l", PG_BOOL)
SQL_FUNCTION(pg_terminate_backend, "l", PG_BOOL)
SQL_FUNCTION(pg_reload_conf, "", PG_BOOL)
SQL_FUNCTION(pg_advisory_unlock_all, "", PG_TEXT)
SQL_FUNCTION(pg_show_all_settings, "", PG_TEXT)		/* in FROM: pg_settings */

/* sets; pg_get_keywords() has at least the word abort */
SQL_SET(unnest, "a", PG_UNKNOWN)
SQL_SET(generate_series, "Ii", PG_INT4)
SQL_SET(generate_series, "Ll", PG_INT8)
SQL_SET(generate_series, "Iii", PG_INT4)
SQL_SET(generate_series, "Lll", PG_INT8)
SQL_SET(pg_get_keywords, "", PG_TEXT)
SQL_SET(pg_timezone_names, "", PG_TEXT)

/* arrays */
SQL_FUNCTION(array_to_string, "at", PG_TEXT)
SQL_FUNCTION(string_to_array, "tt", PG_TEXT_ARRAY)
SQL_RENAMED(array_upper, "ai", PG_INT4, "array_length")
SQL_FUNCTION(array_lower, "ai", PG_INT4)
SQL_FUNCTION(array_length, "ai", PG_INT4)
SQL_FUNCTION(cardinality, "a", PG_INT4)
SQL_CATALOGUE(parse_ident, "t", PG_TEXT_ARRAY)

/* texts */
SQL_CATALOGUE(quote_ident, "t", PG_TEXT)
SQL_FUNCTION(quote_literal, "t", PG_TEXT)
SQL_FUNCTION(left, "ti", PG_TEXT)
SQL_FUNCTION(right, "ti", PG_TEXT)
SQL_FUNCTION(substr, "ti", PG_TEXT)
SQL_FUNCTION(substr, "tii", PG_TEXT)
SQL_RENAMED(substring, "tt", PG_TEXT, "pg_substring_regexp")
SQL_RENAMED(substring, "ti", PG_TEXT, "substr")
SQL_RENAMED(substring, "tIi", PG_TEXT, "substr")
SQL_RENAMED(substring, "tiI", PG_TEXT, "substr")
SQL_FUNCTION(split_part, "tti", PG_TEXT)
SQL_FUNCTION(starts_with, "tt", PG_BOOL)
SQL_FUNCTION(strpos, "tt", PG_INT4)
SQL_FUNCTION(replace, "ttt", PG_TEXT)
SQL_FUNCTION(btrim, "t", PG_TEXT)
SQL_FUNCTION(btrim, "tt", PG_TEXT)
SQL_FUNCTION(ltrim, "t", PG_TEXT)
SQL_FUNCTION(ltrim, "tt", PG_TEXT)
SQL_FUNCTION(rtrim, "t", PG_TEXT)
SQL_FUNCTION(rtrim, "tt", PG_TEXT)
SQL_FUNCTION(concat, "p+", PG_TEXT)
SQL_RENAMED(lower, "t", PG_TEXT, "lower")
SQL_RENAMED(upper, "t", PG_TEXT, "upper")
SQL_RENAMED(length, "t", PG_INT4, "length")
SQL_RENAMED(length, "y", PG_INT4, "octet_length")
SQL_RENAMED(char_length, "t", PG_INT4, "length")
SQL_FUNCTION(octet_length, "t", PG_INT4)
SQL_FUNCTION(octet_length, "y", PG_INT4)
SQL_FUNCTION(convert_from, "yt", PG_TEXT)
SQL_FUNCTION(encode, "yt", PG_TEXT)
SQL_FUNCTION(decode, "tt", PG_BYTEA)

/* times */
SQL_FUNCTION(now, "", PG_TIMESTAMPTZ)
SQL_FUNCTION(to_timestamp, "f", PG_TIMESTAMPTZ)		/* seconds since 1970 */
SQL_FUNCTION(to_timestamp, "n", PG_TIMESTAMPTZ)
SQL_FUNCTION(extract, "tZ", PG_NUMERIC)
SQL_FUNCTION(extract, "tV", PG_NUMERIC)
SQL_RENAMED(extract, "tD", PG_NUMERIC, "pg_extract_date")
SQL_FUNCTION(date_trunc, "tZ", PG_TIMESTAMPTZ)
SQL_FUNCTION(date_trunc, "tX", PG_TIMESTAMP)
SQL_RENAMED(date, "e", PG_DATE, "")

/* numbers */
SQL_RENAMED(abs, "f", PG_FLOAT8, "pg_abs")
SQL_RENAMED(abs, "n", PG_NUMERIC, "pg_abs")
SQL_RENAMED(abs, "s", PG_INT2, "abs")
SQL_RENAMED(abs, "i", PG_INT4, "abs")
SQL_RENAMED(abs, "l", PG_INT8, "abs")
SQL_INTERNAL(pg_abs, 1)
SQL_RENAMED(mod, "ee", PG_UNKNOWN, "")
SQL_FUNCTION(sign, "f", PG_FLOAT8)
SQL_FUNCTION(sign, "n", PG_NUMERIC)
SQL_FUNCTION(ceil, "f", PG_FLOAT8)
SQL_FUNCTION(ceil, "n", PG_NUMERIC)
SQL_RENAMED(ceiling, "f", PG_FLOAT8, "ceil")
SQL_RENAMED(ceiling, "n", PG_NUMERIC, "ceil")
SQL_FUNCTION(floor, "f", PG_FLOAT8)
SQL_FUNCTION(floor, "n", PG_NUMERIC)
SQL_FUNCTION(round, "f", PG_FLOAT8)
SQL_FUNCTION(round, "n", PG_NUMERIC)
SQL_FUNCTION(round, "ni", PG_NUMERIC)
SQL_FUNCTION(trunc, "F", PG_FLOAT8)
SQL_FUNCTION(trunc, "N", PG_NUMERIC)
SQL_FUNCTION(trunc, "ni", PG_NUMERIC)
SQL_FUNCTION(sqrt, "f", PG_FLOAT8)
SQL_FUNCTION(exp, "f", PG_FLOAT8)
SQL_FUNCTION(ln, "f", PG_FLOAT8)
SQL_FUNCTION(log, "f", PG_FLOAT8)
SQL_FUNCTION(power, "ff", PG_FLOAT8)

/* of any type */
SQL_RENAMED(coalesce, "=+", PG_UNKNOWN, "coalesce")
SQL_RENAMED(nullif, "==", PG_UNKNOWN, "nullif")
SQL_FUNCTION(greatest, "<+", PG_UNKNOWN)
SQL_FUNCTION(least, "<+", PG_UNKNOWN)

/* over rows; functiontable.c has the aggregates that SQLite lacks */
SQL_AGGREGATE(count, "", PG_INT8, "count")
SQL_AGGREGATE(count, "e", PG_INT8, "count")
SQL_AGGREGATE(sum, "I", PG_INT8, "sum")
SQL_AGGREGATE(sum, "N", PG_NUMERIC, "pg_sum")
SQL_AGGREGATE(sum, "F", PG_FLOAT8, "pg_sum")
SQL_AGGREGATE(sum, "V", PG_INTERVAL, "pg_sum")
SQL_AGGREGATE(avg, "N", PG_NUMERIC, "pg_avg")
SQL_AGGREGATE(avg, "F", PG_FLOAT8, "pg_avg")
SQL_AGGREGATE(avg, "V", PG_INTERVAL, "pg_avg")
SQL_AGGREGATE(min, "m", PG_UNKNOWN, "min")
SQL_AGGREGATE(max, "m", PG_UNKNOWN, "max")
SQL_AGGREGATE(bool_and, "b", PG_BOOL, "min")
SQL_AGGREGATE(bool_or, "b", PG_BOOL, "max")
SQL_AGGREGATE(array_agg, "E", PG_UNKNOWN, "array_agg")
SQL_AGGREGATE(string_agg, "tt", PG_TEXT, "array_agg")
SQL_WINDOW(row_number, "", PG_INT8)
SQL_WINDOW(rank, "", PG_INT8)
SQL_WINDOW(dense_rank, "", PG_INT8)
SQL_WINDOW(lag, "E", PG_UNKNOWN)
SQL_WINDOW(lead, "E", PG_UNKNOWN)
SQL_WINDOW(first_value, "E", PG_UNKNOWN)
SQL_WINDOW(last_value, "E", PG_UNKNOWN)

#undef SQL_FUNCTION
#undef SQL_CATALOGUE
#undef SQL_SET
#undef SQL_RENAMED
#undef SQL_AGGREGATE
#undef SQL_WINDOW
#undef SQL_INTERNAL
