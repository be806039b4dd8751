/*
 * password.h
 *    Asks a person for a password.
 */
#ifndef CLAVSQL_PASSWORD_H
#define CLAVSQL_PASSWORD_H

/*
 * Read a password from the terminal without echo, also if stdin is a file.
 * NULL: there is no terminal, or the user pressed Ctrl-C or Ctrl-D.  The caller
 * ends the result with secret_free().
 */
extern char *password_ask(const char *prompt);

#endif /* CLAVSQL_PASSWORD_H */
