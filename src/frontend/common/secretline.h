/*
 * secretline.h
 *    Reads a password from the first line of a file or a pipe.
 */
#ifndef FRONTEND_COMMON_SECRETLINE_H
#define FRONTEND_COMMON_SECRETLINE_H

/* a token may be given instead of a password */
#define SECRETLINE_MAX_BYTES 32768

/*
 * Read one line, and no byte behind it.  Returns the line without its line end;
 * the caller ends it with secret_free().  *why is NULL then.
 *
 * Returns NULL if the line cannot be read, is empty or too long, is not UTF-8
 * without zero bytes, or ends with several carriage returns.  *why then has the
 * reason, which quotes nothing of the line.
 */
extern char *secretline_read(int fd, const char **why);

/* The same for the first line of a file. */
extern char *secretline_read_file(const char *path, const char **why);

#endif /* FRONTEND_COMMON_SECRETLINE_H */
