/*
 * keypath.c
 *    The directories that the names of keys imply.
 *
 * Keys are plain byte strings, and each application chooses its own separator:
 * /shop/cart/1, shop:cart:1, shop.cart.1.  In a path that contains a slash,
 * only slashes separate names, so that a date or an address stays whole.  In
 * any other path, every ASCII character other than a letter or digit does.  A
 * separator at the start of a key ends no directory.
 *
 * Apply merges the usage record with keypath_common_directory(), so changing
 * its result requires a new data format, and it must not depend on the locale.
 */
#include "server.h"

/* this layer and below */
#include "common/keypath.h"

/* Does this byte end a name? */
typedef bool (*Separator)(uint8_t byte);

static Separator separator_of(Bytes path);
static bool is_slash(uint8_t byte);
static bool is_punctuation(uint8_t byte);
static Bytes directory_within(Bytes path, size_t len, Separator is_separator);
static bool has_digit_at(Bytes path, size_t i);

/* Cut the path after its last separator. */
Bytes
keypath_directory(Bytes path)
{
	return directory_within(path, path.len, separator_of(path));
}

/* Remove the last name of a directory, which is not empty. */
Bytes
keypath_parent(Bytes directory)
{
	Assert(directory.len > 0);
	return directory_within(directory, directory.len - 1,
							separator_of(directory));
}

/* The result is empty at the end of the path, and between two separators. */
Bytes
keypath_entry(Bytes path, size_t offset)
{
	const Separator is_separator = separator_of(path);
	size_t end = offset;

	Assert(offset <= path.len);
	while (end < path.len && !is_separator(path.data[end]))
		end++;
	return bytes_make(path.data + offset, end - offset);
}

/*
 * The name may itself contain separators, as "web-shop" does.  The same
 * separator must stand on both sides, so "/web-shop/" is not named "shop".
 */
bool
keypath_is_named(Bytes directory, Bytes name)
{
	size_t start;

	if (directory.len <= name.len)
		return false;
	start = directory.len - 1 - name.len;
	return bytes_equal(bytes_make(directory.data + start, name.len), name) &&
		   (start == 0 ||
			directory.data[start - 1] == directory.data[directory.len - 1]);
}

/* Shorten the common prefix to a separator, or to the start of a number. */
Bytes
keypath_common_directory(Bytes a, Bytes b)
{
	size_t len = bytes_common_length(a, b);
	const Bytes directory = directory_within(a, len, is_punctuation);

	if (directory.len > 0)
		return directory;
	while (len > 0 && has_digit_at(a, len - 1))
		len--;
	if (len > 1 && has_digit_at(a, len) && has_digit_at(b, len))
		return bytes_make(a.data, len);
	return BYTES_EMPTY;
}

/* The bytes that separate names in this path. */
static Separator
separator_of(Bytes path)
{
	return bytes_find(path, '/') != NULL ? is_slash : is_punctuation;
}

static bool
is_slash(uint8_t byte)
{
	return byte == '/';
}

static bool
is_punctuation(uint8_t byte)
{
	return byte < 0x80 && !(byte >= '0' && byte <= '9') &&
		   !(byte >= 'A' && byte <= 'Z') && !(byte >= 'a' && byte <= 'z');
}

/* The longest directory in the first len bytes of the path; may be empty. */
static Bytes
directory_within(Bytes path, size_t len, Separator is_separator)
{
	Assert(len <= path.len);
	while (len > 1 && !is_separator(path.data[len - 1]))
		len--;
	return len > 1 ? bytes_make(path.data, len) : BYTES_EMPTY;
}

/* False beyond the end of the path. */
static bool
has_digit_at(Bytes path, size_t i)
{
	return i < path.len && path.data[i] >= '0' && path.data[i] <= '9';
}
