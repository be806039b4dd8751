/*
 * label.c
 *    Turns the text that a module reports into a label.
 *
 * A label reaches terminals and log viewers that we do not control, so it is
 * cleaned once, before it is stored or audited.  Invisible differences are
 * removed too, because they would hide that two users have the same label.
 * Letters that merely look alike remain different.
 */
#include "server.h"

/* lib and utils */
#include "lib/utf8.h"

/* this layer and below */
#include "common/label.h"

#define REPLACEMENT BYTES_LITERAL("\xef\xbf\xbd") /* U+FFFD */

typedef struct CodeRange
{
	uint32_t first;
	uint32_t last;
} CodeRange;

/* Unicode's category Zs, and the blank pattern of Braille */
static const CodeRange spaces[] = {
	{0x20, 0x20},	  {0xa0, 0xa0},		{0x1680, 0x1680}, {0x2000, 0x200a},
	{0x202f, 0x202f}, {0x205f, 0x205f}, {0x2800, 0x2800}, {0x3000, 0x3000},
};

/* Unicode's property Default_Ignorable_Code_Point */
static const CodeRange ignorables[] = {
	{0xad, 0xad},		{0x34f, 0x34f},		{0x61c, 0x61c},
	{0x115f, 0x1160},	{0x17b4, 0x17b5},	{0x180b, 0x180f},
	{0x200b, 0x200f},	{0x202a, 0x202e},	{0x2060, 0x206f},
	{0x3164, 0x3164},	{0xfe00, 0xfe0f},	{0xfeff, 0xfeff},
	{0xffa0, 0xffa0},	{0xfff0, 0xfff8},	{0x1bca0, 0x1bca3},
	{0x1d173, 0x1d17a}, {0xe0000, 0xe0fff},
};

static bool is_among(uint32_t code, const CodeRange *ranges, size_t n);

/*
 * Malformed bytes and control characters become U+FFFD.  Invisible characters
 * are dropped, including those that change the direction of text.  A run of
 * spaces becomes one, and none remains at either end.  The label ends before
 * the first character that does not fit.
 */
Label
label_make(Bytes text)
{
	Label label = {0};
	bool needs_space = false;
	size_t n;

	for (size_t i = 0; i < text.len; i += size_max(n, 1))
	{
		const uint8_t *p = text.data + i;
		uint32_t code;
		Bytes shown;

		n = utf8_sequence(p, text.len - i);
		code = n == 0 ? 0 : utf8_code(p, n);
		if (is_among(code, ignorables, lengthof(ignorables)))
			continue;
		if (is_among(code, spaces, lengthof(spaces)))
		{
			needs_space = label.len > 0;
			continue;
		}
		shown = code < ' ' || code == 0x7f || utf8_control(p, n) != 0 ?
					REPLACEMENT :
					bytes_make(p, n);
		if (shown.len + label.len + needs_space > LABEL_MAX_BYTES)
			break;
		if (needs_space)
			label.text[label.len++] = ' ';
		needs_space = false;
		memcpy(label.text + label.len, shown.data, shown.len);
		label.len += (uint8_t) shown.len;
	}
	Assert(utf8_is_text(label_bytes(&label)));
	return label;
}

static bool
is_among(uint32_t code, const CodeRange *ranges, size_t n)
{
	for (size_t i = 0; i < n; i++)
	{
		if (code >= ranges[i].first && code <= ranges[i].last)
			return true;
	}
	return false;
}
