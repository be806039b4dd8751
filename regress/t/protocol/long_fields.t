#!/usr/bin/python3
# build: asan
"""Each text and each string of bytes, in each call with a single answer, is
sent far too long.  Any answer will do, but there must be one, and no process
may die."""
import itertools
import os
import re

import grpc

import claviger
from claviger import error_of, token_of
from claviger.auth import access
from claviger.client.rpc import RPCS

TAP = claviger.Tap()
# beyond a name, nearly a mailbox, beyond it, a packet for a module, and all
# mailboxes of a slot
SIZES = (1025, 30000, 40000, 70000, 400000)
# a transaction, its operation, and the request in it
MAX_DEPTH = 3
NO_ANSWER = (
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.INTERNAL,
)
DEATH = re.compile(
    r'.*(?:Assertion|by signal|PANIC|FATAL|killing its process|impossible length).*'
)
serials = itertools.count()


def is_text(field):
    return field.type in (field.TYPE_STRING, field.TYPE_BYTES)


def paths_in(descriptor, depth=1):
    """Each text of a message, as the list of the fields that lead to it."""
    for field in descriptor.fields:
        if is_text(field):
            yield [field]
        elif field.message_type and depth < MAX_DEPTH:
            yield from (
                [field] + rest
                for rest in paths_in(field.message_type, depth + 1)
            )


def set_text(message, field, size):
    """No text is sent twice, so that no lock waits for an earlier one."""
    text = str(next(serials)).ljust(size, 'x')
    value = text.encode() if field.type == field.TYPE_BYTES else text
    if field.label == field.LABEL_REPEATED:
        getattr(message, field.name).append(value)
    else:
        setattr(message, field.name, value)


def request_with(request_class, path, size):
    """The texts beside the long one are short, because a call may stop early at
    an empty one."""
    request = message = request_class()
    for field in path[:-1]:
        message = getattr(message, field.name)
        if field.label == field.LABEL_REPEATED:
            message = message.add()
    for field in filter(is_text, message.DESCRIPTOR.fields):
        if field is not path[-1] and not field.containing_oneof:
            set_text(message, field, 1)
    set_text(message, path[-1], size)
    return request


def unary_calls():
    """(method, class of its request), from the server's own list."""
    return [
        (rpc.path, rpc.request)
        for rpc in RPCS.values()
        if rpc.kind == 'RPC_UNARY'
    ]


def sweep(client):
    """The number of calls, and those without an answer."""
    ncalls, unanswered = 0, []
    for method, request_class in unary_calls():
        for path, size in itertools.product(
            paths_in(request_class.DESCRIPTOR), SIZES
        ):
            error = error_of(
                lambda: client.call(
                    method, request_with(request_class, path, size)
                )
            )
            ncalls += 1
            if error and error[0] in NO_ANSWER:
                unanswered.append(
                    (
                        method,
                        '.'.join(field.name for field in path),
                        size,
                        error[1][:80],
                    )
                )
    return ncalls, unanswered


def main():
    audit = claviger.path('audit')
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS + ['--modules', 'audit_log file=' + audit]
    ).start()
    access.set_up_auth(server)
    for who in (None, 'alice', 'root'):
        position = os.path.getsize(server.log)
        ncalls, unanswered = sweep(
            claviger.Client(server, token=who and token_of(server, who, who))
        )
        TAP.ok(
            ncalls > 200 and not unanswered,
            '%s: each of %d calls with an oversized field is answered'
            % (who or 'anonymous', ncalls),
            unanswered,
        )
        TAP.equal(
            DEATH.findall(server.log_since(position)),
            [],
            'no process dies from oversized fields',
        )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
