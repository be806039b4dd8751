/*
 * window.c
 *    A time window that comes back each week, such as Mon-Fri 08:00-18:00
 *    Europe/Berlin.
 *
 * The window is compared with what a clock on the wall shows in that zone.  So
 * nothing has to be computed for daylight-saving time: the C library does that.
 */
/* system */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/* this module */
#include "window.h"

#define ZONES "/usr/share/zoneinfo/"
#define MAX_ZONE_CHARS 64
#define ZONE_CHARS \
	"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_+-/"
#define DAY_CHARS 3
#define DAY_MIN (24 * 60)

static bool take_day(const char **text, int *day);
static bool take_time(const char **text, int *minutes);
static bool take_two_digits(const char **text, int *number);
static bool is_zone(const char *zone);
static bool get_local_time(const char *zone, int64_t time_s, struct tm *local);

/*
 * Parse days such as Mon-Fri or Mon,Wed.  Returns NULL, or the text of an
 * error.
 */
const char *
window_set_days(Window *window, const char *word)
{
	static const char fault[] = "expected days such as Mon-Fri or Mon,Wed,Fri";

	window->days = 0;
	for (;;)
	{
		int first;
		int last;

		if (!take_day(&word, &first))
			return fault;
		last = first;
		if (*word == '-')
		{
			word++;
			if (!take_day(&word, &last))
				return fault;
		}
		/* Sat-Mon goes over the end of the week */
		for (int day = first; day != last; day = (day + 1) % 7)
			window->days |= 1U << day;
		window->days |= 1U << last;
		if (*word == '\0')
			return NULL;
		if (*word++ != ',')
			return fault;
	}
}

const char *
window_set_times(Window *window, const char *word)
{
	if (!take_time(&word, &window->begin_min) || *word++ != '-' ||
		!take_time(&word, &window->end_min) || *word != '\0' ||
		window->begin_min == DAY_MIN)
		return "expected times such as 08:00-18:00, between 00:00 and 24:00";
	if (window->begin_min == window->end_min)
		return "the window has the same start and end; use 00:00-24:00 for a whole day";
	return NULL;
}

const char *
window_set_zone(Window *window, const char *word)
{
	window->zone = word;
	return is_zone(word) ? NULL :
						   "there is no such time zone in " ZONES
						   "; use a name such as Europe/Berlin or UTC";
}

/*
 * Set *is_inside.  A window that passes midnight belongs to the day on which it
 * begins.  Returns false if the local time is unknown.
 */
bool
window_contains(const Window *window, int64_t time_s, bool *is_inside)
{
	struct tm local;
	int minutes;
	bool begins_today;
	bool began_yesterday;

	if (!get_local_time(window->zone, time_s, &local))
		return false;
	minutes = local.tm_hour * 60 + local.tm_min;
	begins_today = (window->days >> local.tm_wday & 1) != 0;
	began_yesterday = (window->days >> (local.tm_wday + 6) % 7 & 1) != 0;
	if (window->begin_min < window->end_min)
		*is_inside = begins_today && minutes >= window->begin_min &&
					 minutes < window->end_min;
	else
		*is_inside = (begins_today && minutes >= window->begin_min) ||
					 (began_yesterday && minutes < window->end_min);
	return true;
}

/* ---- words ---- */

static bool
take_day(const char **text, int *day)
{
	static const char names[][DAY_CHARS + 1] = {"Sun", "Mon", "Tue", "Wed",
												"Thu", "Fri", "Sat"};

	for (*day = 0; *day < 7; (*day)++)
	{
		if (strncmp(*text, names[*day], DAY_CHARS) == 0)
		{
			*text += DAY_CHARS;
			return true;
		}
	}
	return false;
}

static bool
take_time(const char **text, int *minutes)
{
	int hour;
	int minute;

	if (!take_two_digits(text, &hour) || *(*text)++ != ':' ||
		!take_two_digits(text, &minute))
		return false;
	*minutes = hour * 60 + minute;
	return minute < 60 && *minutes <= DAY_MIN;
}

static bool
take_two_digits(const char **text, int *number)
{
	const char *digits = *text;

	if (strspn(digits, "0123456789") < 2)
		return false;
	*number = (digits[0] - '0') * 10 + digits[1] - '0';
	*text += 2;
	return true;
}

/* ---- zones ---- */

/* Does the system have a time zone file of this name? */
static bool
is_zone(const char *zone)
{
	char path[sizeof(ZONES) + MAX_ZONE_CHARS];
	char magic[4];
	FILE *file;
	bool is_good;

	/* without dots, the name cannot lead out of the directory */
	if (zone[0] == '\0' || zone[strspn(zone, ZONE_CHARS)] != '\0' ||
		strlen(zone) > MAX_ZONE_CHARS)
		return false;
	snprintf(path, sizeof(path), ZONES "%s", zone);
	file = fopen(path, "re");
	if (file == NULL)
		return false;
	is_good = fread(magic, sizeof(magic), 1, file) == 1 &&
			  memcmp(magic, "TZif", 4) == 0;
	fclose(file);
	return is_good;
}

/*
 * The C library knows one zone at a time, that of the variable TZ.  This
 * process has one thread and nothing else in it needs a local time.
 */
static bool
get_local_time(const char *zone, int64_t time_s, struct tm *local)
{
	char setting[1 + sizeof(ZONES) + MAX_ZONE_CHARS];
	time_t time = (time_t) time_s;

	/* for an unknown zone, the C library would silently take UTC */
	if (!is_zone(zone))
		return false;
	snprintf(setting, sizeof(setting), ":" ZONES "%s", zone);
	if (setenv("TZ", setting, 1) != 0)
		return false;
	tzset();
	return localtime_r(&time, local) != NULL;
}
