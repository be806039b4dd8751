/*
 * check.h
 *    What the files of clav_check share.
 */
#ifndef CHECK_H
#define CHECK_H

#include "storage/cow/store.h"

/* The numbers are the exit statuses; 2 is for wrong usage. */
typedef enum CheckOutcome
{
	OUTCOME_VALID = 0,
	OUTCOME_REFUSED = 1, /* a server does not start */
	OUTCOME_UNKNOWN = 3, /* the check could not be made */
	OUTCOME_FLAWED = 4	 /* a server loads it, but something is wrong */
} CheckOutcome;

/*
 * copy.c: copy the data into a new directory below scratch_dir, and make that
 * the working directory.  Root becomes the owner of the data.  A failure is
 * FATAL.
 */
extern void copy_and_enter(const char *data_dir, const char *scratch_dir);

/*
 * examine.c: examine the copy in the working directory.  This may end the
 * process, so *result always holds the outcome that applies if it ends at that
 * moment.
 */
extern void examine_copy(volatile CheckOutcome *result);

/* invariants.c: logs what is wrong, and returns the number of flaws. */
extern uint64_t invariants_check(const StoreVersion *v, uint64_t own_id);

#endif /* CHECK_H */
