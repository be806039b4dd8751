/*
 * abac.c
 *    Denies access to keys by user, role, address and time.
 *
 * rules.c makes rules from a text, conditions.c and window.c decide whether a
 * rule applies.  This file watches the text, and turns the rules that apply to
 * a user into ranges of keys.
 *
 * A text that is lost, cut off or faulty must not give access to anything.  So
 * the old rules stay in force until there are new ones without a mistake, and a
 * text that does not end with a newline counts as cut off.
 */
/* system */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <claviger/file.h>

/* this module */
#include "rules.h"

#define MAX_FILE_BYTES (1024 * 1024)
/* see ClavModule.limit */
#define MAX_POLICY_BYTES 2000
/* the access, and two lengths of at most two bytes */
#define RANGE_HEAD_BYTES 5

static Rules rules;
static WatchedFile file;

static const ClavSetting settings[] = {
	{"file", CLAV_FILE, NULL, "Rules file, with one rule per line."},
	{NULL, CLAV_STRING, NULL, NULL}};

static size_t add_to_policy(const Rule *rule, ClavPolicy *policy);
static bool load(void);
static bool is_whole(const char *text, size_t bytes);

static bool
start(void)
{
	file.path = clav_setting("file");
	return load();
}

/*
 * Load the file again if it has changed.  Returns the milliseconds until the
 * next call.
 */
static int64_t
work(void)
{
	if (!file_is_new(&file))
		return FILE_LOOK_MS;
	if (load())
	{
		/* in this order, so that the message is true when it is logged */
		clav_recheck_all();
		clav_log(CLAV_INFO, "%s: %u rules are in effect", file.path,
				 rules.nrules);
	}
	else
		clav_log(CLAV_WARNING,
				 "%s: the previously loaded rules remain in effect", file.path);
	return FILE_LOOK_MS;
}

/*
 * Add the rules that apply to this client now to its policy.  If a rule cannot
 * be evaluated, the client gets no access.
 */
static ClavResult
limit(const ClavSubject *subject, ClavPolicy *policy)
{
	Client client = client_make(subject);
	size_t bytes = 0;
	const int64_t now_s = clav_time();
	const int64_t next_minute_s = (now_s / 60 + 1) * 60;
	bool will_change = false;

	for (const Rule *rule = rules.first; rule != NULL && client.fault == NULL;
		 rule = rule->next)
	{
		bool applies = rule_applies(rule, &client, now_s);

		if (applies)
			bytes += add_to_policy(rule, policy);
		if (rule_applies(rule, &client, next_minute_s) != applies)
			will_change = true;
	}
	if (client.fault == NULL && bytes > MAX_POLICY_BYTES)
		client.fault =
			"the keys in the rules for this user have more than 2000 bytes together";
	if (client.fault != NULL)
	{
		clav_log(CLAV_ERROR, "user \"%s\" is denied access: %s",
				 clav_subject_user(subject), client.fault);
		clav_policy_rule(policy, "%s", client.fault);
		/* a time zone may be installed later; the rules stay too large */
		return bytes > MAX_POLICY_BYTES ? CLAV_REFUSED : CLAV_UNAVAILABLE;
	}

	/*
	 * Windows begin and end with a minute.  The server asks again after 60 s
	 * anyway, so only the next minute matters.
	 */
	if (will_change)
		clav_policy_recheck(policy, next_minute_s - now_s);
	return CLAV_OK;
}

/* Returns how much of the policy's size this takes. */
static size_t
add_to_policy(const Rule *rule, ClavPolicy *policy)
{
	/* as in etcd's API: from the first key on, without an end */
	const char *key = rule->key == NULL ? "\0" : rule->key;
	size_t key_len = rule->key == NULL ? 1 : strlen(key);
	size_t end_len = rule->key == NULL ? 1 : 0;

	clav_policy_rule(policy, "line %u: %s", rule->line, rule->text);
	if (rule->is_prefix)
	{
		(rule->is_allowing ? clav_allow_prefix :
							 clav_deny_prefix)(policy, rule->access, key);
		end_len = key_len;
	}
	else
		(rule->is_allowing ? clav_allow : clav_deny)(policy, rule->access, key,
													 key_len, "\0", end_len);
	return RANGE_HEAD_BYTES + key_len + end_len;
}

/*
 * Replace the rules.  If this returns false after clav_log(), the old ones
 * stay.
 */
static bool
load(void)
{
	size_t bytes;
	char *text = file_read(&file, MAX_FILE_BYTES, &bytes);
	Rules new_rules;
	RulesFault fault;

	if (text == NULL || !is_whole(text, bytes))
	{
		free(text);
		return false;
	}
	if (!rules_parse(&new_rules, text, &fault))
	{
		clav_log(CLAV_ERROR, "%s, line %u, column %u: %s", file.path,
				 fault.line, fault.column, fault.reason);
		rules_free(&new_rules);
		return false;
	}
	rules_free(&rules);
	rules = new_rules;
	return true;
}

/* Returns false after clav_log(). */
static bool
is_whole(const char *text, size_t bytes)
{
	if (bytes == 0 || text[bytes - 1] != '\n')
		clav_log(
			CLAV_ERROR,
			"%s: the file does not end with a newline, so part of it may be missing",
			file.path);
	else if (strlen(text) != bytes)
		clav_log(CLAV_ERROR, "%s: the file contains a zero byte", file.path);
	else
		return true;
	return false;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "abac",
	.text = "Denies access to keys by user, role, address and time.",
	.settings = settings,
	/* a second process could still apply the previous rules */
	.max_processes = 1,
	.start = start,
	.limit = limit,
	.work = work,
};
