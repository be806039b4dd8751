/*
 * expiry.c
 *    Until when the certificates and revocation lists in force are valid.
 *
 * An expired certificate is served, as by etcd, because a server that does not
 * start would be worse.  So the log warns before the end, even if the server
 * has been running for months.
 *
 * The postmaster writes the shared copy, under a seqlock.
 */
#include "server.h"

/* system */
#include <time.h>

/* lib and utils */
#include "lib/seqlock.h"
#include "utils/elog.h"

/* this layer and below */
#include "net/tls/expiry.h"
#include "storage/ipc/control.h"

#define DAY_S (24 * 3600)
#define READ_TRIES 1000

/* warn this long before the end */
static const int64_t limits_s[] = {30 * DAY_S, 7 * DAY_S, DAY_S, 0};

typedef struct SharedValidity
{
	Seqlock lock;
	CertExpiry validity;
} SharedValidity;

static SharedValidity *shared;

static void warn_of_begin(const ValidityDate *date);
static void warn_of_end(const ValidityDate *date, int64_t left_s);
static void validity_format_time(char *out, size_t size, int64_t time_s);

void
expiry_add(CertExpiry *validity, const ValidityDate *date)
{
	Assert(validity->n <= VALIDITY_MAX);
	for (uint32_t i = 0; i < validity->n; i++)
	{
		ValidityDate *other = &validity->dates[i];

		if (strcmp(other->setting, date->setting) != 0 ||
			strcmp(other->subject, date->subject) != 0 ||
			strcmp(other->serial, date->serial) != 0)
			continue;
		if (date->until_s < other->until_s)
			*other = *date;
		return;
	}
	if (validity->n < VALIDITY_MAX)
		validity->dates[validity->n++] = *date;
}

void
expiry_warn(CertExpiry *validity, int64_t now_s)
{
	for (uint32_t i = 0; i < validity->n; i++)
	{
		ValidityDate *date = &validity->dates[i];
		int64_t left_s = date->until_s - now_s;
		uint8_t passed = 0;

		while (passed < lengthof(limits_s) && left_s <= limits_s[passed])
			passed++;
		/*
		 * a revocation list is valid for a few days only, so warn only when it
		 * has ended
		 */
		if (date->is_list && passed < lengthof(limits_s))
			passed = 0;
		if (passed > date->warned)
			warn_of_end(date, left_s);
		date->warned = passed;
		if (date->from_s > now_s && !date->is_early)
			warn_of_begin(date);
		date->is_early = date->from_s > now_s;
	}
}

void
expiry_publish(const CertExpiry *validity)
{
	seqlock_write_begin(&shared->lock);
	shared->validity = *validity;
	seqlock_write_end(&shared->lock);
}

void
expiry_read(CertExpiry *validity)
{
	Assert(shared != NULL);
	for (int i = 0; i < READ_TRIES; i++)
	{
		uint64_t sequence = seqlock_read_begin(&shared->lock);

		*validity = shared->validity;
		if (seqlock_read_end(&shared->lock, sequence))
			return;
	}
	validity->n = 0;
}

/* ---- subsystemlist.h ---- */

size_t
expiry_shmem_size(const ControlSizes *sizes)
{
	return sizeof(SharedValidity);
}

void
expiry_shmem_init(void *memory, const ControlSizes *sizes)
{
	shared = memory;
}

/* ---- static ---- */

static void
warn_of_begin(const ValidityDate *date)
{
	char from[64];

	validity_format_time(from, sizeof(from), date->from_s);
	elog_write(LOG_LEVEL_WARNING, NULL, "Check the clock of this machine.",
			   "%s: \"%s\" is not valid before %s", date->setting,
			   date->subject, from);
}

/* Log that a certificate or a revocation list ends soon or has ended. */
static void
warn_of_end(const ValidityDate *date, int64_t left_s)
{
	static const char renew[] =
		"Replace the file; new connections will use its new contents.";
	char until[64];

	validity_format_time(until, sizeof(until), date->until_s);
	if (date->is_list)
		elog_write(
			LOG_LEVEL_WARNING, NULL, renew,
			"%s: the revocation list of \"%s\" was due to be replaced by %s; it remains in effect",
			date->setting, date->subject, until);
	else if (left_s <= 0)
		elog_write(
			LOG_LEVEL_ERROR, NULL, renew,
			"%s: the certificate \"%s\" (serial %s) has expired: it was valid until %s",
			date->setting, date->subject, date->serial, until);
	else
		elog_write(
			LOG_LEVEL_WARNING, NULL, renew,
			"%s: the certificate \"%s\" (serial %s) expires in less than %d day%s, at %s",
			date->setting, date->subject, date->serial,
			(int) (left_s / DAY_S) + 1, left_s < DAY_S ? "" : "s", until);
}

/* "2026-12-31 23:59:59 UTC" */
static void
validity_format_time(char *out, size_t size, int64_t time_s)
{
	time_t time = (time_t) time_s;
	struct tm tm;

	if (gmtime_r(&time, &tm) == NULL ||
		strftime(out, size, "%Y-%m-%d %H:%M:%S UTC", &tm) == 0)
		snprintf(out, size, "an unreadable date");
}
