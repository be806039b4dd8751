/*
 * keypath.c
 *    The directories that the names of keys imply.
 *
 * Keys are plain byte strings, and each application chooses its own separator:
 * /shop/cart/1, shop:cart:1, shop.cart.1.  Every ASCII character other than a
 * letter or digit counts as one here, because a separator too many only makes a
 * directory smaller.  A separator at the start of a key ends no directory.
 *
 * Apply merges the record of use by these rules, so changing them requires a
 * new data format.  For the same reason they must not depend on the locale.
 */
#include "server.h"

/* this layer and below */
#include "common/keypath.h"

static Bytes directory_within(Bytes path, size_t len);
static bool has_digit_at(Bytes path, size_t i);

/* Remove the last component. */
Bytes
keypath_parent(Bytes path)
{
	return path.len == 0 ? path : directory_within(path, path.len - 1);
}

/* Shorten the common prefix to a separator, or else to the start of a number.
 */
Bytes
keypath_common_directory(Bytes a, Bytes b)
{
	size_t len = bytes_common_length(a, b);
	const Bytes directory = directory_within(a, len);

	if (directory.len > 0)
		return directory;
	while (len > 0 && has_digit_at(a, len - 1))
		len--;
	if (len > 1 && has_digit_at(a, len) && has_digit_at(b, len))
		return bytes_make(a.data, len);
	return BYTES_EMPTY;
}

/*
 * The name may itself contain separators, as "web-shop" does.  The same
 * separator must stand on both sides, so "/web-shop/" is not named "shop".
 */
bool
keypath_is_named(Bytes directory, Bytes name)
{
	size_t start;

	if (directory.len <= name.len ||
		!keypath_is_separator(directory.data[directory.len - 1]))
		return false;
	start = directory.len - 1 - name.len;
	return bytes_equal(bytes_make(directory.data + start, name.len), name) &&
		   (start == 0 ||
			directory.data[start - 1] == directory.data[directory.len - 1]);
}

/* Does this byte end a component of a path? */
bool
keypath_is_separator(uint8_t byte)
{
	return byte < 0x80 && !(byte >= '0' && byte <= '9') &&
		   !(byte >= 'A' && byte <= 'Z') && !(byte >= 'a' && byte <= 'z');
}

/* The longest directory in the first len bytes of the path; may be empty. */
static Bytes
directory_within(Bytes path, size_t len)
{
	Assert(len <= path.len);
	while (len > 1 && !keypath_is_separator(path.data[len - 1]))
		len--;
	return len > 1 ? bytes_make(path.data, len) : BYTES_EMPTY;
}

/* False beyond the end of the path. */
static bool
has_digit_at(Bytes path, size_t i)
{
	return i < path.len && path.data[i] >= '0' && path.data[i] <= '9';
}
