/*
 * proctitle.h
 *    The command line that ps shows for a process: "claviger: NAME ACTIVITY".
 */
#ifndef LIB_PROCTITLE_H
#define LIB_PROCTITLE_H

/* Padded with zeros, so that one copy of a fixed size replaces any other. */
typedef struct ProcActivity
{
	char text[24];
} ProcActivity;

/*
 * First in main().  Replaces the strings of argv and of the environment by
 * copies.  Without this call the other functions do nothing.
 */
extern void proctitle_init(int argc, char **argv);

/* Replace the whole title.  The caller passes printable characters only. */
extern void proctitle_set(const char *name);

/* Replace the text directly behind the name.  Cheap enough for each request. */
extern void proctitle_set_activity(const ProcActivity *activity);

#endif /* LIB_PROCTITLE_H */
