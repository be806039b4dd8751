/*
 * heapholes.h
 *    Keeps backends from allocating in the pages that they inherit.
 */
#ifndef POSTMASTER_HEAPHOLES_H
#define POSTMASTER_HEAPHOLES_H

/*
 * Execute this program again without glibc's tcache.  main() calls this first,
 * with its own argv.  Returns if GLIBC_TUNABLES already sets the size of the
 * cache, as it does the second time, or if the program cannot be executed
 * in the same way again, which only costs memory.
 */
extern void heapholes_disable_tcache(char **argv);

/* Before the fork of a backend.  Only the first call has an effect. */
extern void heapholes_fill(void);

#endif /* POSTMASTER_HEAPHOLES_H */
