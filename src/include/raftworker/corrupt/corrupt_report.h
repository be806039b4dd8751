/*
 * corrupt_report.h
 *    Log lines that describe a mismatch between members.
 */
#ifndef RAFTWORKER_CORRUPT_CORRUPT_REPORT_H
#define RAFTWORKER_CORRUPT_CORRUPT_REPORT_H

#include "raftworker/corrupt/round.h"

/* Log an error for a member that differs or is disputed.  v has the names. */
extern void corrupt_report_mismatch(const StoreVersion *v, const Round *round,
									const RoundMember *member);

#endif /* RAFTWORKER_CORRUPT_CORRUPT_REPORT_H */
