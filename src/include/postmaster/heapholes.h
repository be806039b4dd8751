/*
 * heapholes.h
 *    Keeps backends from allocating in the pages that they inherit.
 */
#ifndef POSTMASTER_HEAPHOLES_H
#define POSTMASTER_HEAPHOLES_H

/* Before the fork of a backend.  Only the first call has an effect. */
extern void heapholes_fill(void);

#endif /* POSTMASTER_HEAPHOLES_H */
