/*
 * names.c
 *    User names as parts of LDAP names and filters.
 *
 * A user name comes from the client.  Unescaped, the name "*" would match each
 * entry, and "x,ou=admins" would name an entry in another part of the
 * directory.
 *
 * In distinguished names (RFC 4514) and in filters (RFC 4515) a backslash and
 * two hexadecimal digits stand for any byte.  So one way of escaping is right
 * for both.
 */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <ldap.h>

#include "names.h"

/* ASCII characters that mean nothing special in a name or a filter */
#define PLAIN \
	"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_@"

static void put_escaped(FILE *out, const char *text);

/*
 * Replace $username and $dn with their escaped values.  The caller frees the
 * result; NULL means out of memory.
 */
char *
names_fill(const char *template, const char *username, const char *dn)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);
	bool is_whole;

	if (out == NULL)
		return NULL;
	while (*template != '\0')
	{
		if (strncmp(template, "$username", strlen("$username")) == 0)
		{
			put_escaped(out, username);
			template += strlen("$username");
		}
		else if (strncmp(template, "$dn", strlen("$dn")) == 0)
		{
			put_escaped(out, dn);
			template += strlen("$dn");
		}
		else
			putc(*template ++, out);
	}
	is_whole = !ferror(out);
	if (fclose(out) == 0 && is_whole)
		return text;
	free(text);
	return NULL;
}

char *
names_first_value(const char *dn)
{
	LDAPDN parts = NULL;
	char *text = NULL;

	if (ldap_str2dn(dn, &parts, LDAP_DN_FORMAT_LDAPV3) == LDAP_SUCCESS &&
		parts != NULL)
	{
		const struct berval *value = &parts[0][0]->la_value;

		if (value->bv_len > 0 &&
			memchr(value->bv_val, '\0', value->bv_len) == NULL)
			text = strndup(value->bv_val, value->bv_len);
	}
	ldap_dnfree(parts);
	return text;
}

/*
 * Bytes beyond ASCII belong to characters of UTF-8, which mean nothing special.
 */
static void
put_escaped(FILE *out, const char *text)
{
	for (; *text != '\0'; text++)
	{
		unsigned char c = (unsigned char) *text;

		if (c >= 0x80 || strchr(PLAIN, c) != NULL)
			putc(c, out);
		else
			fprintf(out, "\\%02x", c);
	}
}
