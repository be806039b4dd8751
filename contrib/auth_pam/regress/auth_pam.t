#!/usr/bin/python3
"""Module auth_pam: logins with PAM stacks of the test's own, also broken ones
and one that hangs."""
import os
import subprocess
import unittest.mock

import claviger
from claviger import path, write
from claviger.auth.modulehost import Module

TAP = claviger.Tap()

# A PAM module that does what the password says: a number is the result that it
# returns.
PAM_MODULE = r'''
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <security/pam_modules.h>
#include <security/pam_ext.h>

int
pam_sm_authenticate(pam_handle_t *pam, int flags, int argc, const char **argv)
{
	const char *password = NULL;
	const void *address = NULL;
	char	   *code = NULL;

	if (pam_get_authtok(pam, PAM_AUTHTOK, &password, NULL) != PAM_SUCCESS || password == NULL)
		return PAM_CONV_ERR;
	if (strcmp(password, "right") == 0)
		return PAM_SUCCESS;
	if (strcmp(password, "address") == 0)
		return pam_get_item(pam, PAM_RHOST, &address) == PAM_SUCCESS && address != NULL &&
			strcmp(address, "192.0.2.7") == 0 ? PAM_SUCCESS : PAM_AUTH_ERR;
	if (strcmp(password, "rename") == 0)
		return pam_set_item(pam, PAM_USER, "renamed");
	if (strcmp(password, "code") == 0)
		return pam_prompt(pam, PAM_PROMPT_ECHO_ON, &code, "Code: ") == PAM_SUCCESS && code != NULL &&
			code[0] == '\0' ? PAM_SUCCESS : PAM_AUTH_ERR;
	if (strcmp(password, "crash") == 0)
		abort();
	if (strcmp(password, "hang") == 0)
		pause();
	pam_fail_delay(pam, 2000000000);	/* half an hour */
	return atoi(password) > 0 ? atoi(password) : PAM_AUTH_ERR;
}

int
pam_sm_setcred(pam_handle_t *pam, int flags, int argc, const char **argv)
{
	return PAM_SUCCESS;
}

int
pam_sm_acct_mgmt(pam_handle_t *pam, int flags, int argc, const char **argv)
{
	const char *user = NULL;

	return pam_get_user(pam, &user, NULL) == PAM_SUCCESS && strcmp(user, "expired") != 0 ?
		PAM_SUCCESS : PAM_ACCT_EXPIRED;
}
'''
# A user database that ignores case, as SSSD's does for Active Directory.
USER_DATABASE = r'''
#include <errno.h>
#include <pwd.h>
#include <stddef.h>
#include <strings.h>

struct passwd *
getpwnam(const char *name)
{
	static struct passwd alice = {.pw_name = "alice"};

	errno = strcasecmp(name, "broken") == 0 ? EIO : 0;
	return strcasecmp(name, "alice") == 0 ? &alice : NULL;
}
'''
# of _pam_types.h
SYSTEM_ERR, PERM_DENIED, AUTHINFO_UNAVAIL, USER_UNKNOWN, AUTHTOK_EXPIRED = (
    4,
    6,
    9,
    10,
    27,
)


def service(name, auth, account='pam_permit.so'):
    write(name, 'auth required %s\naccount required %s\n' % (auth, account))


def start(name, **options):
    return Module('auth_pam', confdir=path(''), service=name, **options)


def test_logins(module):
    def result(password, user='alice', **login):
        return module.login(user=user, password=password, **login).result

    report = module.login(user='alice', password='right')
    TAP.equal(
        (report.result, report.user, report.is_stored),
        ('ok', 'alice', True),
        'a correct password logs in as a stored user',
    )
    TAP.equal(
        result('wrong'),
        'refused',
        'a wrong password is rejected without the delay that PAM requests',
    )
    TAP.equal(result(''), 'refused', 'an empty password is rejected')
    TAP.equal(
        result('x' * 512),
        'refused',
        'a password that is too long for PAM is rejected',
    )
    TAP.equal(
        result('right', 'expired'), 'refused', 'an expired account is rejected'
    )
    TAP.equal(
        [
            result(str(code))
            for code in (PERM_DENIED, USER_UNKNOWN, AUTHTOK_EXPIRED)
        ],
        ['refused'] * 3,
        'PERM_DENIED, USER_UNKNOWN and AUTHTOK_EXPIRED reject the login',
    )
    TAP.equal(module.log, '', 'the module does not log rejected logins')
    for code, log in (SYSTEM_ERR, 'System error'), (
        AUTHINFO_UNAVAIL,
        'cannot retrieve authentication info',
    ):
        report = result(str(code))
        TAP.ok(
            report == 'unavailable' and log in module.log,
            'a PAM failure is logged and reported as unavailable: ' + log,
            report + ' ' + module.log,
        )
    TAP.equal(
        [
            result('address'),
            result('address', address='192.0.2.8'),
            result('address', address='local'),
        ],
        ['ok', 'refused', 'refused'],
        'PAM knows the address of the client',
    )
    TAP.equal(
        module.login(user='alice', password='rename').user,
        'renamed',
        'PAM can change the user name',
    )
    TAP.equal(
        result('code'),
        'ok',
        'the password is not given to a prompt for something else',
    )
    TAP.equal(
        [result('right', 'x' * 257), module.login(token='right').result],
        ['not mine'] * 2,
        'tokens are not passed to PAM',
    )


def test_roles():
    module = start('good', role='reader,writer')
    report = module.login(user='alice', password='right')
    TAP.equal(
        (report.result, report.is_stored, report.roles),
        ('ok', False, ['reader', 'writer']),
        'with the option role, the user gets these roles and need not be stored',
    )
    report = module.login(user='alice', password='wrong')
    TAP.equal(
        (report.result, report.roles),
        ('refused', []),
        'a wrong password gets no roles',
    )
    module.stop()


def test_spellings():
    subprocess.run(
        [
            'gcc',
            '-shared',
            '-fPIC',
            '-o',
            path('users.so'),
            write('users.c', USER_DATABASE),
        ],
        check=True,
    )
    options = os.environ.get('ASAN_OPTIONS', '') + ':verify_asan_link_order=0'
    with unittest.mock.patch.dict(
        os.environ, LD_PRELOAD=path('users.so'), ASAN_OPTIONS=options
    ):
        module = start('good')
    reports = [
        module.login(*login)
        for login in (
            ('ALICE', 'right'),
            ('Alice', 'wrong'),
            ('Bob', 'right'),
            ('broken', 'right'),
        )
    ]
    TAP.equal(
        [(report.result, report.user) for report in reports],
        [
            ('ok', 'alice'),
            ('refused', 'alice'),
            ('ok', 'Bob'),
            ('unavailable', ''),
        ],
        "a user name is reported as the system's user database spells it",
    )
    module.stop()


def test_broken():
    for name, want, log in ('deny', 'refused', ''), (
        'missing',
        'unavailable',
        'Module is unknown',
    ):
        service(name, 'pam_%s.so' % name)
        module = start(name)
        report = module.login(user='alice', password='right').result
        TAP.ok(
            report == want and log in module.log,
            'a stack with pam_%s.so has the result "%s"' % (name, want),
            report + ' ' + module.log,
        )
        module.stop()
    module = start('none')
    TAP.ok(
        not module.started
        and 'could not start the service "none"' in module.log,
        'the module does not start with an unknown service',
        module.log,
    )
    module.stop()


def test_hanging():
    module = start('good')
    try:
        report = module.login(user='alice', password='hang', seconds=1).result
    except TimeoutError:
        report = 'none'
    TAP.equal(report, 'none', 'a stack that hangs gives no reply')
    module.process.kill()  # as the server does
    module.stop()
    module = start('good')
    try:
        report = module.login(user='alice', password='crash').result
    except EOFError:
        report = 'none'
    TAP.equal(
        report,
        'none',
        'a stack that crashes terminates the module without a reply',
    )
    module.stop()


def main():
    library = path('pam_test.so')
    subprocess.run(
        [
            'gcc',
            '-shared',
            '-fPIC',
            '-o',
            library,
            write('pam_test.c', PAM_MODULE),
            '-lpam',
        ],
        check=True,
    )
    service('good', library, library)
    module = start('good')
    test_logins(module)
    module.stop()
    test_roles()
    test_spellings()
    test_broken()
    test_hanging()
    TAP.done()


main()
