/*
 * heapholes.h
 *    Keeps backends from allocating in the pages that they inherit.
 */
#ifndef POSTMASTER_HEAPHOLES_H
#define POSTMASTER_HEAPHOLES_H

/* Before the fork of a backend.  Does nothing if the holes are filled. */
extern void heapholes_fill(void);

/* Before the postmaster replaces much of its data, as at a reload. */
extern void heapholes_release(void);

#endif /* POSTMASTER_HEAPHOLES_H */
