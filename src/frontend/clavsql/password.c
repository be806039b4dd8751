/*
 * password.c
 *    Asks a person for a password.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <termios.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this program */
#include "interrupt.h"
#include "password.h"

#define MAX_PASSWORD_BYTES 1024

static bool read_line(int fd, char *line);

/*
 * Read a password from the terminal without echo.  The caller wipes and frees
 * it.  Returns NULL on failure.
 */
char *
password_ask(const char *prompt)
{
	char line[MAX_PASSWORD_BYTES];
	char *password = NULL;
	struct termios before;
	struct termios silent;
	int fd = open("/dev/tty", O_RDWR | O_CLOEXEC);

	if (fd < 0)
		return NULL;
	if (tcgetattr(fd, &before) != 0)
		goto close_terminal;
	/* or a Ctrl-C would leave the terminal without echo */
	interrupt_catch();
	silent = before;
	silent.c_lflag &= ~(tcflag_t) ECHO;
	silent.c_lflag |= ICANON | ISIG;
	tcsetattr(fd, TCSAFLUSH, &silent);
	dprintf(fd, "%s", prompt);
	if (read_line(fd, line))
		password = strdup(line);
	tcsetattr(fd, TCSAFLUSH, &before);
	dprintf(fd, "\n");
	secret_wipe(line, sizeof(line));
close_terminal:
	close(fd);
	return password;
}

/* Unbuffered, so that no copy stays in a buffer of the C library. */
static bool
read_line(int fd, char *line)
{
	size_t len = 0;

	while (len < MAX_PASSWORD_BYTES - 1)
	{
		if (!interrupt_wait(fd, -1))
			return false;
		if (read(fd, line + len, 1) != 1)
			break;
		if (line[len] == '\n')
		{
			line[len] = '\0';
			return true;
		}
		len++;
	}
	line[len] = '\0';
	return len > 0;
}
