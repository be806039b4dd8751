#!/usr/bin/python3
"""Modules behind HBA rules: the transcript T4, revocation, and modules that crash or hang."""
import json
import os
import signal
import subprocess
import sys
import threading
import time
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'fault'))
import faults
import claviger
import webservice
from claviger import b64, error_of
from faults import auth, get, put, token_of, wait_for
from watching import Stream

TAP = claviger.Tap()
DENIED = 'etcdserver: permission denied'
FAILED = 'etcdserver: authentication failed, invalid user ID or password'
INVALID = 'etcdserver: invalid auth token'
NOT_CHECKED = 'claviger: the credentials could not be checked, try again'


def text_of(call):
    error = error_of(call)
    return error and error[1]


def path(name):
    return os.path.join(claviger._tmp, name)


def write(name, text):
    """Replace the file in one step."""
    with open(path(name) + '.new', 'w') as file:
        file.write(text)
    os.rename(path(name) + '.new', path(name))
    return path(name)


def openssl(*args, data=None):
    return subprocess.run(['openssl', *args], input=data, stdout=subprocess.PIPE, check=True).stdout


def url64(data):
    return b64(data).rstrip('=').replace('+', '-').replace('/', '_')


def make_key(name):
    """An RSA key of the issuer; returns its JWK."""
    openssl('genpkey', '-quiet', '-algorithm', 'RSA', '-out', path(name))
    modulus = openssl('rsa', '-in', path(name), '-noout', '-modulus').decode().strip().split('=')[1]
    return {'kty': 'RSA', 'kid': name, 'n': url64(bytes.fromhex(modulus)), 'e': 'AQAB'}


def sign(key, **claims):
    head = '.'.join(url64(json.dumps(part)) for part in (
        {'alg': 'RS256', 'typ': 'JWT', 'kid': key}, dict({'iss': 'corp', 'exp': int(time.time()) + 600}, **claims)))
    return head + '.' + url64(openssl('dgst', '-sha256', '-sign', path(key), data=head.encode()))


def etcdctl(server, *args):
    run = subprocess.run(['etcdctl', '--endpoints', server.endpoint, *args], env=claviger.etcdctl_environment(),
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return run.stdout.strip()


def start(rules, args=()):
    """A server with the users of faults.set_up_auth(), and then with these rules."""
    server = claviger.Server(args=claviger.CHEAP_LOGINS + list(args)).start()
    faults.set_up_auth(server)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    put(root, b'ak', b'value')
    root.close()
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write(rules)
    subprocess.run([os.path.join(claviger.BINDIR, 'clav_ctl'), 'reload', '-D', server.data], check=True,
                   stdout=subprocess.DEVNULL)
    return server


def transcript_t4():
    keys = {name: make_key(name) for name in ('one', 'two')}
    jwks = write('jwks', json.dumps({'keys': list(keys.values())}))
    server = start('host root all password\n'
                   'host all  all auth_jwt jwks_file=%s issuer=corp roles_claim=roles leeway=0\n'
                   'host all  all password\n' % jwks)
    good = sign('one', sub='eve', roles=['r'])
    write('t', good)
    TAP.equal(etcdctl(server, '--user', 'token:' + good, 'get', 'ak'), 'ak\nvalue', 'T4: --user="token:$(cat t)"')
    TAP.equal(etcdctl(server, '--user', good, '--password', 'x', 'get', 'ak'), 'ak\nvalue', 'T4: --user="$(cat t)"')
    client = claviger.Client(server, token=good)
    TAP.equal(get(client, b'ak').kvs[0].value, b'value', 'T4: a raw token in the metadata')
    TAP.equal(text_of(lambda: put(client, b'b', b'x')), DENIED, 'the roles of the grant decide')
    TAP.equal(text_of(lambda: put(client, b'ak', b'x')), None, 'also in the log, for a user who is not stored')
    TAP.equal(text_of(lambda: auth(client, 'UserList')), DENIED, 'and the user is no administrator')
    TAP.equal(text_of(lambda: token_of(server, 'alice', 'alice')), None, 'a password is "not mine": the next rule decides')
    for what, bad in (('altered', good[:-8] + 'AAAAAAAA'), ('of another issuer', sign('one', sub='eve', iss='other', roles=['r'])),
                      ('expired', sign('one', sub='eve', roles=['r'], exp=1000)), ('garbage', 'x.y.z')):
        TAP.equal(text_of(lambda: get(claviger.Client(server, token=bad), b'ak')), INVALID, 'refused: ' + what)
        TAP.equal(text_of(lambda: token_of(server, 'token', bad)), FAILED, 'as a password, too: ' + what)
    big = sign('two', sub='eve', roles=['r'], ballast='x' * 24000)
    TAP.ok(32000 < len(big) <= 32768, 'a token of %d bytes' % len(big))
    TAP.equal([text_of(lambda: get(claviger.Client(server, token=big), b'ak')), text_of(lambda: token_of(server, 'token', big)),
               text_of(lambda: token_of(server, big, 'x'))], [None, None, None], 'works in each form')
    TAP.equal(etcdctl(server, '--user', 'token:' + big, 'get', 'ak'), 'ak\nx', 'also with etcdctl')
    root = sign('one', sub='root', roles=['root'])
    TAP.equal([text_of(lambda: auth(claviger.Client(server, token=root), 'UserList')),
               text_of(lambda: token_of(server, 'token', root)), text_of(lambda: token_of(server, root, 'x'))],
              [INVALID, FAILED, FAILED], 'no token makes somebody root, about whom another rule decides')
    revocation(server, keys, good)
    server.kill9()


def two_issuers():
    """Rules for everybody, one after the other."""
    rule = 'host all all auth_jwt jwks_file=%s issuer=%s roles_claim=roles\n'
    server = start('host root all password\n' + ''.join(
        rule % (write('jwks-' + name, json.dumps({'keys': [make_key(name)]})), name) for name in ('three', 'four')))
    for name in ('three', 'four'):
        token = sign(name, iss=name, sub='eve', roles=['r'])
        TAP.equal([text_of(lambda: get(claviger.Client(server, token=token), b'ak')), text_of(lambda: token_of(server, 'token', token))],
                  [None, None], 'a token of issuer ' + name)
    server.kill9()


def rules_change():
    """The rule of a module goes: while it is asked, and after it has let somebody in."""
    both = 'host root all password\nhost all all naughty\n'
    server = start(both, ['--modules', 'naughty'])
    eve = claviger.Client(server, token=token_of(server, 'eve', 'good'))
    slow = claviger.Client(server, token='naughty-token-of-slow')
    TAP.equal([text_of(lambda: put(eve, b'a1', b'x')), text_of(lambda: put(slow, b'a1', b'x'))], [None, None],
              'a login and a token of a module')
    once = claviger.Client(server, token='naughty-token-of-once')
    watch = Stream(once)
    TAP.ok(watch.create(key=b'a').created, 'a token that is good once')
    TAP.ok(wait_for(lambda: text_of(lambda: get(once, b'a')) == INVALID, 10) and watch.ended(1),
           'when a request is refused, the watch ends, too')
    again = claviger.Client(server, token='naughty-token-of-slow')
    found = []
    thread = threading.Thread(target=lambda: found.append(text_of(lambda: put(again, b'a1', b'x'))))
    thread.start()
    time.sleep(0.3)
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write('host all all password\n')
    subprocess.run([os.path.join(claviger.BINDIR, 'clav_ctl'), 'reload', '-D', server.data], check=True, stdout=subprocess.DEVNULL)
    thread.join()
    TAP.equal(found, [INVALID], 'a token whose rule goes while modules look at it')
    TAP.ok(wait_for(lambda: [text_of(lambda: put(c, b'a1', b'x')) for c in (eve, slow)] == [INVALID] * 2, 2),
           'password is for stored users: whom a module has let in loses access')
    server.kill9()


def revocation(server, keys, good):
    """A key goes: its tokens end, with their watches, in less than a second."""
    streams = [Stream(claviger.Client(server, token=token)) for token in (good, sign('two', sub='eve', roles=['r']))]
    TAP.ok(all(s.create(key=b'ak').created for s in streams), 'two watches, with tokens of two keys')
    logins = [claviger.Client(server, token=token_of(server, *login)) for login in (('token', good), (good, 'x'))]
    watches = [Stream(client) for client in logins]
    TAP.ok(all(w.create(key=b'ak').created for w in watches), 'and two after a login with the token, as etcdctl does it')
    write('jwks', json.dumps({'keys': [keys['two']]}))
    begun = time.monotonic()
    ended = streams[0].ended(5)
    TAP.ok(ended and time.monotonic() - begun < 1 * claviger.SLOW, 'the watch of the removed key ends within a second',
           '%r after %.3f s' % (ended, time.monotonic() - begun))
    print('# revoked after %.0f ms' % ((time.monotonic() - begun) * 1000))
    TAP.equal(text_of(lambda: get(claviger.Client(server, token=good), b'ak')), INVALID, 'its token is invalid')
    TAP.ok(all(w.ended(5) for w in watches), 'the watches of the logins end, too')
    TAP.equal([text_of(lambda: get(client, b'ak')) for client in logins], [INVALID] * 2, 'and their tokens are invalid')
    TAP.equal(streams[1].ended(0.3), None, 'the other goes on')
    end = int(time.time()) + 2
    short = Stream(claviger.Client(server, token=sign('two', sub='eve', roles=['r'], exp=end)))
    TAP.ok(short.create(key=b'ak').created, 'a token that ends in 2 s')
    TAP.ok(short.ended(4), 'its watch ends with it')
    print('# ended %.0f ms after its time' % ((time.time() - end) * 1000))


def revocation_at_url():
    """With the default options, the URL is read at the start and for an unknown key, however many clients come."""
    keys = [make_key('five')]
    webservice.make_certificates()
    service = webservice.Service(lambda handler, body: (200, json.dumps({'keys': keys})))
    server = start('host root all password\nhost all all auth_jwt jwks_url=%s ca_file=%s roles_claim=roles\n' %
                   (service.url, webservice.path('ca.pem')))
    token = sign('five', sub='eve', roles=['r'])
    watch = Stream(claviger.Client(server, token=token))
    TAP.ok(not watch.create(key=b'ak').canceled, 'a watch with a key from a URL')
    fetches = lambda: claviger.metric(server, 'claviger_module_auth_jwt_fetches_total')
    # requests that wait for a stopped process would get further processes
    (process,) = subprocess.run(['pgrep', '-P', str(claviger.auxiliary(server, 'authentica'))], stdout=subprocess.PIPE).stdout.split()
    os.kill(int(process), signal.SIGSTOP)
    found = []
    threads = [threading.Thread(target=lambda: found.append(faults.token_works(server, token))) for _ in range(4)]
    for thread in threads:
        thread.start()
    wait_for(lambda: found, 0.5 / claviger.SLOW)
    os.kill(int(process), signal.SIGCONT)
    for thread in threads:
        thread.join()
    TAP.equal([found, fetches()], [[True] * 4, 1], 'clients that come together cause no further request')
    keys[:] = [make_key('six')]
    TAP.ok(faults.token_works(server, sign('six', sub='eve', roles=['r'])), 'a new key is fetched with its first token')
    TAP.ok(watch.ended(10), 'and the watch ends, because the URL no longer has its key')
    server.kill9()
    service.stop()


def naughty_modules():
    server = start('host root all password\nhost all all naughty\n', ['--module-timeout', '1000'])
    log_in = lambda user, password='good': text_of(lambda: token_of(server, user, password))
    counter = lambda: b'\nclaviger_module_naughty_logins_total 0\n' in urllib.request.urlopen(server.url + '/metrics').read()
    TAP.ok(claviger.wait_until(counter), 'the counter of a module exists before its first event')
    TAP.equal([log_in('eve'), log_in('eve', 'bad')], [None, FAILED], 'a module that gives roles')
    client = claviger.Client(server, token=token_of(server, 'eve', 'good'))
    TAP.equal([text_of(lambda: put(client, b'a1', b'x')), text_of(lambda: put(client, b'z', b'x'))], [None, DENIED],
              'the token of a login has them')
    for user in ('crash', 'end', 'nobody', 'nonsense', 'unavailable'):
        TAP.equal([log_in(user), log_in('eve')], [NOT_CHECKED, None], '%s: fails that login only' % user)
    TAP.equal([log_in('many-roles'), log_in('eve')], [FAILED, None], 'more roles than fit into an answer are refused')
    begun = time.monotonic()
    TAP.equal(log_in('hang'), NOT_CHECKED, 'hang: fails after module_timeout')
    TAP.ok(time.monotonic() - begun < 3 * claviger.SLOW, 'which is 1 s', '%.1f s' % (time.monotonic() - begun))
    TAP.equal(log_in('eve'), None, 'and others log in')
    TAP.ok(claviger.metric(server, 'claviger_module_naughty_logins_total') >= 9, '/metrics has the counter of the module')
    log = open(server.log).read()
    TAP.ok('terminated by signal 11' in log and 'not respond in time' in log, 'the log says what happened', log[-1500:])
    TAP.equal(text_of(lambda: token_of(server, 'root', 'root')), None, 'root has a password')
    authenticator = claviger.auxiliary(server, 'authentica')
    os.kill(authenticator, 9)
    TAP.ok(wait_for(lambda: log_in('eve') is None), 'a new authenticator starts the module again')
    TAP.equal(text_of(lambda: put(client, b'a1', b'x')), None, 'tokens of modules survive it')
    modules = lambda *which: set(subprocess.run(['pgrep', *which, '-f', '^claviger: module naughty'],
                                                stdout=subprocess.PIPE).stdout.split())
    # other tests use this module, too
    own = wait_for(lambda: modules('-P', str(claviger.auxiliary(server, 'authentica'))))
    TAP.ok(own, 'processes of the module run')
    TAP.equal(server.stop(), 0, 'stops in order')
    TAP.ok(wait_for(lambda: not own & modules()), 'and leaves none of them')


def long_token_as_name():
    """The time of a search grows with the length, and the client is not authenticated yet."""
    server = start('host root all password\nhost /^naughty.*z all reject\nhost all all naughty\n')
    log_in = lambda user: text_of(lambda: token_of(server, 'naughty-token-of-' + user, 'x'))
    TAP.equal(log_in('a' * 1000 + 'z'), FAILED, 'rules see the beginning of a token in the place of the name')
    TAP.equal(log_in('a' * 1010 + 'z'), None, 'but no more than a name can have')
    server.stop()
    server = start('host root all password\nhost /(a|aa)+x|z$ all reject\nhost all all naughty\n')
    TAP.equal(log_in('aaay'), None, 'a short search ends, and the next rule decides')
    TAP.equal(log_in('a' * 60 + 'z'), FAILED, 'a search that reaches its limit does not skip a rule that rejects')
    server.stop()


def main():
    transcript_t4()
    two_issuers()
    revocation_at_url()
    rules_change()
    naughty_modules()
    long_token_as_name()
    TAP.done()


main()
