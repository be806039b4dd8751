/*
 * columntypes.h
 *    What the grammar has to know of a column, by its name alone.
 */
#ifndef CONSOLE_ENGINE_COLUMNTYPES_H
#define CONSOLE_ENGINE_COLUMNTYPES_H

/*
 * Collect the columns of all tables, and set sql_column_hook.  Once in a
 * process; later calls do nothing.
 */
extern void columntypes_prepare(void);

#endif /* CONSOLE_ENGINE_COLUMNTYPES_H */
