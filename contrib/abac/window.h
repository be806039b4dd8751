/*
 * window.h
 *    A time window that comes back each week, such as Mon-Fri 08:00-18:00
 *    Europe/Berlin.
 */
#ifndef ABAC_WINDOW_H
#define ABAC_WINDOW_H

#include <stdbool.h>
#include <stdint.h>

typedef struct Window
{
	unsigned days; /* the window begins on these; bit 0: Sunday */
	int begin_min; /* since midnight */
	int end_min;   /* not after begin_min: the window ends on the next day */
	const char *zone;
} Window;

/*
 * Each sets its part of the window.  Returns what is wrong with the word, or
 * NULL.
 */
extern const char *window_set_days(Window *window, const char *word);
extern const char *window_set_times(Window *window, const char *word);
/* The window borrows the word. */
extern const char *window_set_zone(Window *window, const char *word);

/*
 * Is this time (seconds since 1970) inside?  Returns false if the zone is not
 * known any more.
 */
extern bool window_contains(const Window *window, int64_t time_s,
							bool *is_inside);

#endif /* ABAC_WINDOW_H */
