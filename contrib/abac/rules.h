/*
 * rules.h
 *    The rules, made from the text of the file.
 */
#ifndef ABAC_RULES_H
#define ABAC_RULES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <claviger/module.h>

#include "conditions.h"

#define RULE_MAX_CONDITIONS 8

typedef struct Rule
{
	struct Rule *next;
	unsigned line;	  /* from 1 */
	bool is_allowing; /* else it denies */
	ClavAccess access;
	const char *key; /* NULL: all keys */
	bool is_prefix;
	Condition conditions[RULE_MAX_CONDITIONS]; /* all must hold */
	unsigned nconditions;
	char text[]; /* as in the file, without a comment */
} Rule;

typedef struct Rules
{
	char *text; /* the rules point into it */
	Rule *first;
	unsigned nrules;
} Rules;

/* The first mistake in a text. */
typedef struct RulesFault
{
	unsigned line;
	unsigned column; /* in characters */
	char reason[256];
} RulesFault;

/*
 * Make rules from a text on the heap, which belongs to them from now on.  If
 * this returns false, *fault is set, and the rules must be freed as well.
 */
extern bool rules_parse(Rules *rules, char *text, RulesFault *fault);
extern void rules_free(Rules *rules);

/* If this cannot be decided, client->fault is set. */
extern bool rule_applies(const Rule *rule, Client *client, int64_t time_s);

#endif /* ABAC_RULES_H */
