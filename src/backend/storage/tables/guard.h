/*
 * guard.h
 *    Keeps Berkeley DB from removing tables after an error.
 */
#ifndef STORAGE_TABLES_GUARD_H
#define STORAGE_TABLES_GUARD_H

/*
 * Before the environment is opened, while nobody uses the library.
 * create: the tables are made, which may fail and be taken back.  Returns 0 or
 * an errno.
 */
extern int guard_set(bool create);

/*
 * Before tables are opened: can all of the library's log be read?  The log is
 * durable afterwards.  Returns 0 or an errno, after a message.
 */
extern int guard_read_log(const char *dir);

/*
 * From now on, the library may use only the files in dir, which must stay
 * valid. This stops a forged log also on a kernel without Landlock.
 */
extern void guard_restrict_to(const char *dir);

/* FATAL if guard_restrict_to() forbids this path. */
extern void guard_check_path(const char *path);

/* For bulk.c: the calling thread makes tables outside the environment. */
extern void guard_exempt_thread(bool on);

#endif /* STORAGE_TABLES_GUARD_H */
