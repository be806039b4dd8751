/*
 * naughty.c
 *    A module that does on demand what a module must not do; for tests.
 *
 * The user name says what: crash, end, hang, nobody, nonsense, unavailable,
 * many-roles.  Other users log in with the password "good", and get the role r,
 * as do those with the token "naughty-token-of-" and their name.  That of the
 * users once and forgotten is good only once.  The users rechecked and expiring
 * are auditors whose grants last for seconds.
 *
 * The user attack-NAME gets in if that attack of attacks.c succeeds.  The
 * password is its target.
 *
 * In the setting `modules`: nobody reads keys below a/secret/, nobody writes
 * below a/fixed/, and the user barred may do nothing.  Users with the role r
 * are allowed to read from a on, for rbac=false.  Events of the audit are
 * appended to the file `events`, as long as its directory is there.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include <claviger/module.h>

#include "attacks.h"

#define TOKEN "naughty-token-of-"
#define ATTACK "attack-"

static ClavResult
authenticate(const ClavLogin *login, ClavGrant *grant)
{
	const char *user = clav_login_user(login);
	const char *token = clav_login_token(login);
	static int times;
	static int flaky_times;
	static int fickle_times;
	static int forgotten_times;

	if (token != NULL && strncmp(token, TOKEN, strlen(TOKEN)) == 0)
	{
		clav_grant_user(grant, token + strlen(TOKEN));
		clav_grant_role(grant, "r");
		if (strcmp(token + strlen(TOKEN), "rechecked") == 0)
		{
			clav_grant_role(grant, "clav_auditor");
			clav_grant_recheck(grant, 1);
		}
		if (strcmp(token + strlen(TOKEN), "expiring") == 0)
		{
			clav_grant_role(grant, "clav_auditor");
			clav_grant_expires(grant, time(NULL) + 2);
		}
		if (strcmp(token + strlen(TOKEN), "auditor") == 0)
			clav_grant_role(grant, "clav_auditor");
		if (strcmp(token + strlen(TOKEN), "flaky") == 0)
		{
			clav_grant_expires(grant, time(NULL) + 4);
			return flaky_times++ == 0 ? CLAV_OK : CLAV_UNAVAILABLE;
		}
		if (strcmp(token + strlen(TOKEN), "fickle") == 0)
		{
			if (fickle_times++ == 0)
				clav_grant_expires(grant, time(NULL) + 4);
			else
				clav_grant_role(grant, "limited");
		}
		if (strcmp(token + strlen(TOKEN), "forgotten") == 0)
		{
			clav_grant_recheck(grant, 2);
			return forgotten_times++ == 0 ? CLAV_OK : CLAV_NOT_MINE;
		}
		if (strcmp(token + strlen(TOKEN), "once") != 0)
			return CLAV_OK;
		clav_grant_expires(grant, time(NULL) + 6);
		return times++ == 0 ? CLAV_OK : CLAV_REFUSED;
	}
	if (strncmp(user, ATTACK, strlen(ATTACK)) == 0)
	{
		clav_grant_user(grant, user);
		return attack_run(user + strlen(ATTACK), clav_login_password(login)) ?
				   CLAV_OK :
				   CLAV_REFUSED;
	}
	if (strcmp(user, "crash") == 0)
	{
		/* a sanitizer would catch the signal, and report it */
		signal(SIGSEGV, SIG_DFL);
		raise(SIGSEGV);
	}
	if (strcmp(user, "end") == 0)
		exit(0);
	while (strcmp(user, "hang") == 0)
		sleep(1);
	if (strcmp(user, "nobody") == 0)
		return CLAV_OK;
	if (strcmp(user, "nonsense") == 0)
		return (ClavResult) 77;
	if (strcmp(user, "unavailable") == 0)
		return CLAV_UNAVAILABLE;
	if (strcmp(clav_login_password(login), "good") != 0)
		return CLAV_REFUSED;
	clav_grant_user(grant, user);
	clav_grant_role(grant, "r");
	for (int i = 0; i < 10000 && strcmp(user, "many-roles") == 0; i++)
	{
		char role[] = {'r', (char) ('a' + i % 26), (char) ('a' + i / 26 % 26),
					   '\0'};

		clav_grant_role(grant, role);
	}
	clav_count("logins_total", 1);
	return CLAV_OK;
}

static ClavResult
limit(const ClavSubject *subject, ClavPolicy *policy)
{
	if (strcmp(clav_subject_user(subject), "barred") == 0)
		return CLAV_REFUSED;
	clav_deny_prefix(policy, CLAV_READ, "a/secret/");
	clav_deny_prefix(policy, CLAV_WRITE, "a/fixed/");
	if (clav_subject_has_role(subject, "r"))
		clav_allow(policy, CLAV_READ, "a", 1, "", 1);
	return CLAV_OK;
}

/* A line is a single write, because several processes append to the file. */
static ClavResult
audit(const char *event)
{
	const struct iovec line[] = {{(void *) event, strlen(event)},
								 {(void *) "\n", 1}};
	int fd;
	bool is_kept;

	if (clav_setting("events")[0] == '\0')
		return CLAV_OK;
	if (strstr(event, "slow for the audit") != NULL)
		usleep(100 * 1000);
	if (strstr(event, "refused by the audit") != NULL)
		return CLAV_UNAVAILABLE;
	fd = open(clav_setting("events"), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC,
			  0600);
	if (fd < 0)
		return CLAV_UNAVAILABLE;
	is_kept = writev(fd, line, 2) == (ssize_t) line[0].iov_len + 1;
	return close(fd) == 0 && is_kept ? CLAV_OK : CLAV_UNAVAILABLE;
}

static void
declare(void)
{
	clav_need_file(clav_setting("events"), CLAV_WRITE);
	clav_need_url(clav_setting("url"));
	if (clav_setting_int("syslog"))
		clav_need_syslog();
}

static const ClavSetting settings[] = {
	{"events", CLAV_STRING, "", "File for the events of the audit."},
	{"file", CLAV_FILE, "", "File that the sandbox lets it read."},
	{"url", CLAV_STRING, "", "URL that the sandbox lets it reach."},
	{"syslog", CLAV_BOOL, "off", "The sandbox lets it reach syslog."},
	{NULL, CLAV_STRING, NULL, NULL}};

static const ClavMetric metrics[] = {{"logins_total", "Logins that succeeded."},
									 {NULL, NULL}};

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "naughty",
	.text = "Does what a module must not do.",
	.metrics = metrics,
	.declare = declare,
	.authenticate = authenticate,
	.limit = limit,
	.audit = audit,
	.settings = settings,
};
