/*
 * secretline.c
 *    Reads a password from the first line of a file or a pipe.
 *
 * The bytes are read one by one, so that no copy stays in a buffer of the C
 * library.  A line is refused if its owner could not log in with it: etcd's API
 * carries passwords as UTF-8.  A line may end with LF or CR LF.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "lib/utf8.h"
#include "utils/mmgr.h"

/* this directory */
#include "secretline.h"

static const char *find_fault(Bytes line);

char *
secretline_read(int fd, const char **why)
{
	char *line = xmalloc(SECRETLINE_MAX_BYTES + 2);
	size_t len = 0;
	ssize_t n = 0;

	/* the longest line may be followed by CR LF */
	while (len < SECRETLINE_MAX_BYTES + 2 &&
		   (n = read(fd, line + len, 1)) == 1 && line[len] != '\n')
		len++;
	len = bytes_strip_line_end(bytes_make(line, len)).len;
	*why = n < 0 ? strerror(errno) : find_fault(bytes_make(line, len));
	if (*why != NULL)
	{
		secret_wipe(line, len);
		free(line);
		return NULL;
	}
	line[len] = '\0';
	return line;
}

char *
secretline_read_file(const char *path, const char **why)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	char *line;

	if (fd < 0)
	{
		*why = strerror(errno);
		return NULL;
	}
	line = secretline_read(fd, why);
	close(fd);
	return line;
}

/* NULL if the line can be a password. */
static const char *
find_fault(Bytes line)
{
	if (line.len == 0)
		return "the first line is empty";
	if (line.len > SECRETLINE_MAX_BYTES)
		return "the first line is too long";
	if (!utf8_is_text(line))
		return "the first line is not valid UTF-8 text";
	if (line.data[line.len - 1] == '\r')
		return "the first line ends with several carriage returns";
	return NULL;
}
