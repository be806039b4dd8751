/*
 * changetext.h
 *    A change of users, roles or credentials as an SQL statement.
 */
#ifndef CONSOLE_CHANGETEXT_H
#define CONSOLE_CHANGETEXT_H

#include "authstore/authchange.h"

/* The statement without its semicolon, in mcx.  The change may contain any
 * bytes. */
extern const char *changetext_statement(MemContext *mcx,
										const AuthChange *change);
extern const char *changetext_clause(MemContext *mcx,
									 const AuthAttrChange *change);

#endif /* CONSOLE_CHANGETEXT_H */
