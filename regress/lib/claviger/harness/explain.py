"""Runs a test so that a failed ok() or assert shows the values in its
condition.

    python3 explain.py TEST [ARGUMENT ...]

regress/run-one starts each Python test this way.  If this check fails,

    TAP.ok(len(rows) == 3 and 'ready' in server.log_text(), 'the server starts')

the output shows rows, len(rows) and, if the condition got that far, the text of
the log.  As in pytest, the syntax tree of the test is changed before it is
compiled: each part of a condition is wrapped in a call that remembers its
value.  Nothing is evaluated twice or in another order.  A part within a lambda
or a comprehension shows its last value.

This file does not import the package, because a test may have to set variables
before gRPC is loaded.
"""

import ast
import collections
import faulthandler
import os
import signal
import sys
import types

MAX_VALUE_LENGTH = 600
PARTS = (
    ast.Name,
    ast.Attribute,
    ast.Subscript,
    ast.Call,
    ast.BinOp,
    ast.ListComp,
    ast.SetComp,
    ast.DictComp,
)

# {position of a check that is being evaluated: {source of a part: its value}}
values = collections.defaultdict(dict)


def remember(check, source, value):
    values[check][source] = value
    return value


def conclude(check, result):
    """Print the values of a check if its result is false, and forget them."""
    found = values.pop(check, {})
    if not result:
        for source, value in list(found.items()):
            if is_informative(value):
                line = '#     %s = %s' % (source, shorten(value))
                print(line, file=sys.stderr, flush=True)
    return result


def is_informative(value):
    """Functions, modules and objects without a repr() of their own are not."""
    return not (
        callable(value)
        or isinstance(value, (types.ModuleType, types.GeneratorType))
        or type(value).__repr__ is object.__repr__
    )


def shorten(value):
    """One line with the beginning and the end of a value."""
    text, half = ' '.join(repr(value).splitlines()), MAX_VALUE_LENGTH // 2
    if len(text) <= MAX_VALUE_LENGTH:
        return text
    return text[:half] + ' ... ' + text[-half:]


def wrap(node, function, *constants):
    """The expression function(*constants, node)."""
    name = ast.Name('_explain_' + function.__name__, ast.Load())
    call = ast.Call(name, [*map(ast.Constant, constants), node], [])
    return ast.copy_location(call, node)


class Condition(ast.NodeTransformer):
    """Wraps the parts of one condition in remember()."""

    def __init__(self, check):
        self.check = check

    def visit(self, node):
        is_read = isinstance(getattr(node, 'ctx', ast.Load()), ast.Load)
        if not isinstance(node, PARTS) or not is_read:
            return self.generic_visit(node)
        source = ast.unparse(node)
        return wrap(self.generic_visit(node), remember, self.check, source)


class Checks(ast.NodeTransformer):
    """Finds the conditions of a test, and wraps each check in conclude()."""

    def visit_Assert(self, node):
        check = node.lineno, node.col_offset
        node.test = wrap(Condition(check).visit(node.test), conclude, check)
        return node

    def visit_Call(self, node):
        self.generic_visit(node)
        if getattr(node.func, 'attr', None) != 'ok' or not node.args:
            return node
        check = node.lineno, node.col_offset
        node.args[0] = Condition(check).visit(node.args[0])
        return wrap(node, conclude, check)


def main():
    # a test that reaches its time limit shows where it hangs
    faulthandler.register(signal.SIGTERM, chain=True)
    del sys.argv[0]
    path = os.path.abspath(sys.argv[0])
    with open(path, 'rb') as file:
        tree = Checks().visit(ast.parse(file.read(), path))
    # the test sees what it would see as the main program
    sys.path[0] = os.path.dirname(path)
    test = sys.modules['__main__'] = types.ModuleType('__main__')
    test.__file__ = path
    test._explain_remember, test._explain_conclude = remember, conclude
    exec(compile(ast.fix_missing_locations(tree), path, 'exec'), vars(test))


if __name__ == '__main__':
    main()
