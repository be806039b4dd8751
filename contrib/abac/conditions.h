/*
 * conditions.h
 *    Conditions of a rule on the user, the client's address and the time.
 */
#ifndef ABAC_CONDITIONS_H
#define ABAC_CONDITIONS_H

#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>

#include <claviger/module.h>

#include "window.h"

#define MAX_PATTERN_BYTES 256

typedef enum ConditionKind
{
	CONDITION_USER,
	CONDITION_USER_PATTERN,
	CONDITION_ROLE,
	CONDITION_LOCAL, /* the client uses the Unix socket */
	CONDITION_NETWORK,
	CONDITION_TIME
} ConditionKind;

typedef struct Condition
{
	ConditionKind kind;
	bool is_negated;
	union
	{
		const char *name; /* of the user or role */
		char pattern[MAX_PATTERN_BYTES + 1];
		struct
		{
			struct in6_addr address; /* IPv4 as ::ffff:192.0.2.7 */
			unsigned bits;
		} network;
		Window window;
	};
} Condition;

/* The client for which the rules are evaluated. */
typedef struct Client
{
	const ClavSubject *subject;
	bool is_local;
	struct in6_addr address; /* unless is_local; IPv4 as ::ffff:192.0.2.7 */
	const char
		*fault; /* why a condition could not be decided; NULL: all could */
} Client;

/*
 * Each makes a condition from a word, which the condition borrows.  Returns
 * an error message if the word is invalid, else NULL.
 */
extern const char *condition_set_pattern(Condition *condition,
										 const char *word);
extern const char *condition_set_address(Condition *condition,
										 const char *word);

/* client->fault is set if the address is malformed. */
extern Client client_make(const ClavSubject *subject);

/*
 * Does the condition hold at this time?  If that cannot be decided,
 * client->fault is set.
 */
extern bool condition_holds(const Condition *condition, Client *client,
							int64_t time_s);

#endif /* ABAC_CONDITIONS_H */
