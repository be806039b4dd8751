/*
 * altercheck.h
 *    Refuses values of ALTER SYSTEM with which this member could not work.
 */
#ifndef BGWORKER_ALTERCHECK_H
#define BGWORKER_ALTERCHECK_H

#include <stdbool.h>
#include <stddef.h>

/* A GucAlterCheck (utils/guc.h). */
extern bool altercheck_run(const void *variable, char *error,
						   size_t error_size);

#endif /* BGWORKER_ALTERCHECK_H */
