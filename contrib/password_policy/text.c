/*
 * text.c
 *    Passwords and names as characters.
 */
/* system */
#include <locale.h>
#include <string.h>
#include <wctype.h>

#include <claviger/module.h>

/* this module */
#include "text.h"

/* Switch this thread to a UTF-8 locale. */
bool
text_init(void)
{
	locale_t utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t) 0);

	if (utf8 == (locale_t) 0)
	{
		clav_log(CLAV_ERROR, "the locale C.UTF-8 is missing on this machine");
		return false;
	}
	uselocale(utf8);
	return true;
}

/*
 * Decode UTF-8; an invalid byte counts as one character.  Returns the length,
 * or TEXT_MAX_CHARS + 1 for any longer text.
 */
size_t
text_decode(const char *text, Chars out)
{
	const char *end = text + strlen(text);
	mbstate_t state = {0};
	size_t n = 0;

	while (text < end && n <= TEXT_MAX_CHARS)
	{
		size_t bytes = mbrtowc(&out[n], text, (size_t) (end - text), &state);

		/* (size_t) -1 or -2: this is no UTF-8 */
		if (bytes > (size_t) (end - text))
		{
			out[n] = (unsigned char) *text;
			bytes = 1;
			state = (mbstate_t) {0};
		}
		text += bytes;
		n++;
	}
	out[n] = L'\0';
	return n;
}

void
text_to_lower(wchar_t *text)
{
	for (; *text != L'\0'; text++)
		*text = (wchar_t) towlower((wint_t) *text);
}
