"""Finds the access checks and the syncs of the tables in C source, and wraps
each in a macro of mutant.h.

The rules use names and the layout that clang-format guarantees, so they need no
parser.
"""

import collections
import re

# Functions that return true, or ERR_NONE, to permit something.
PERMITS = re.compile(
    r'''
    authorize(_request|_entry|_read_since|_sender|_lease|_for)? | \w+_authorize | \w*permits\w* | (request_)?permit
  | request_recheck\w* | readpinned_check_need | admit_allows_link | policy_allows | covers_(every_)?lease
  | \w*may_(see|read_|explain|administer|audit|name|call|have_snapshot)\w* | may_submit | owner_may_write
  | service_accept | is_permitted | user_has | sessionauth_(verify|is_authentic|is_signed) | is_renewal | take_sender
  | row_access\w* | is_admin | check_(sender|own_password|lease_permissions|list|list_is_valid)
  | connauth_(is_user|was_admitted) | (connauth_)?is_admitted | valuekeys_may_read | control_is_internal
  | authorize_is_unenforced | may_waive
  | token_is_valid | token_jwt_verify | check_signature | identity_error | is_certificate_still_valid
  | hba_\w*accepts_certificate | rule_fits_origin | fits_(address|issuer) | \w*passes_rules | has_certificate_for
  | sessiontoken_confirm | may_start | user_accepts_revision | token_jwt_has_key | is_for_this_cluster | accepts_method
  | has_source | vouches_for | accept_user | audit_before_(effect|prediction)
  | origin_is_(same|own_host|allowed) | is_allowed_host''',
    re.VERBOSE,
)
# Functions that return true to refuse something.
REFUSES = re.compile(
    r'is_denied|policy_denies\w*|\w+_is_revoked|revokedtoken_contains|presents_revoked_token|connauth_needs_auth_enabled'
    r'|sessionauth_is_stale|is_withdrawn|withdrawal_has_begun|revokedcert_in_chain|readpermlog_has_revocation'
    r'|hba_is_reserved_user|hba_is_unnamed_administrator|must_wait|request_awaits_audit'
)
# Fields that hold an earlier decision.  A stored user's is_admin is data.
FIELD = re.compile(
    r'(?<![\w.>])(?!user->|root->|old->)(\w+(\.|->))+(\w*is_admin|is_auditor|sees_\w+)\b(?! [|&]?=\s)'
)
ERROR = r'ERR_(PERMISSION_DENIED|AUTH_FAILED|INVALID_AUTH_TOKEN|USER_EMPTY|TOKEN_REVOKED|LOGIN_TOO_OLD|PASSWORD_IN_GRACE)\b'
REFUSAL = re.compile(r'(?<![=!]= )(%s|"42501")' % ERROR)
NO = re.compile(r'return (false|decline)\b')
# Comparisons that are true when a token has expired.
EXPIRED = re.compile(r'expires_s <= |>= [\w.>-]*expires_s|left_ms <= 0')
# Conditions that only pass on the result of a check, or that decode its input.
NO_CHECK = re.compile(
    r'[\w.>-]*(error|code) [=!]= ERR_\w+$|!\w*(decode|cursor_get)\w*\('
)
# The calls that sync in storage/tables, and the functions there whose purpose
# includes a sync.
SYNC_CALL = re.compile(
    r'(?<![\w>])(?:(?P<system>fsync|fdatasync|file_sync_dir)|\w+_sync|run_finish)\('
)

FUNCTION = re.compile(
    r'^(?P<type>\w.*)\n(?P<name>\w+)\([^{};]*\)\n(?P<body>\{\n(?s:.*?)^\})',
    re.MULTILINE,
)
COMMENT_OR_LITERAL = re.compile(
    r'''/\*.*?\*/|"(\\.|[^"\\])*"|'(\\.|[^'\\])*\'''', re.DOTALL
)
DECIDES_NOTHING = re.compile(
    r'\t(Assert\(|static |(if \(.*\n\t+)?row_access_note_use\()[^;]*|#define (.*\\\n)*.*'
)

Site = collections.namedtuple('Site', 'name line begin end macro')


def code_of(text):
    """The text with blanks in place of everything that the rules must not
    match.  Offsets stay the same."""

    def hide(match):
        if match[0].startswith(('"', "'")):
            return match[0] if match[0] == '"42501"' else '_' * len(match[0])
        return re.sub(r'.', ' ', match[0])

    return DECIDES_NOTHING.sub(hide, COMMENT_OR_LITERAL.sub(hide, text))


def check_functions(texts):
    """{name: the macro for its calls} of the check functions that these sources
    define."""
    macros = {}
    for function in (f for text in texts for f in FUNCTION.finditer(text)):
        name, result = function['name'], function['type'].split()[-1]
        if PERMITS.fullmatch(name) and result in ('bool', 'ErrCode'):
            macros[name] = 'TRUE' if result == 'bool' else 'NO_ERROR'
        elif REFUSES.fullmatch(name) and result == 'bool':
            macros[name] = 'FALSE'
    return macros


def closing(code, at):
    """The offset of the bracket that closes the one at this offset."""
    depth = 0
    for i in range(at, len(code)):
        depth += (code[i] in '({') - (code[i] in ')}')
        if depth == 0:
            return i
    raise ValueError('unbalanced brackets: ' + code[at : at + 80])


def operands(code, begin, end, operator):
    """The spans of the operands of && or ||, or the whole span if that is not
    its outermost operator."""
    spans, start, i = [], begin, begin
    while i < end:
        if code[i] in '({':
            i = closing(code, i)
        elif code.startswith(operator, i):
            spans.append((start, i))
            start = i + 2
        elif code.startswith(('?', '||'), i):
            return [(begin, end)]
        i += 1
    return spans + [(start, end)]


def expressions(body, checks):
    """(begin, end, macro) of calls of checks, of stored decisions, and of
    required permissions."""
    for call in re.finditer(r'\b(\w+)\(', body):
        if call[1] in checks:
            begin = len(re.sub(r'(\w+->)+$', '', body[: call.start()]))
            yield begin, closing(body, call.end() - 1) + 1, checks[call[1]]
    for field in FIELD.finditer(body):
        yield *field.span(), 'TRUE'
    for need in re.finditer(
        r'(case|[=!<>]=|[<>])?\s*\b(NEED_(?!NOBODY)\w+)', body
    ):
        if not need[1]:
            yield *need.span(2), 'WEAKER'


def conditions(body, is_predicate):
    """(begin, end, macro) of each reason for a refusal.  In a predicate,
    returning false is a refusal."""
    for keyword in re.finditer(r'\bif \(', body):
        end = closing(body, keyword.end() - 1)
        rest = body[end + 1 :].lstrip()
        branch = rest[: closing(rest, 0) if rest[0] == '{' else rest.index(';')]
        refuses = (
            REFUSAL.search(branch)
            and not re.search(r'\bif \(|\?', branch)
            or is_predicate
            and NO.match(branch)
        )
        yield from (
            (*span, 'FALSE')
            for span in operands(body, keyword.end(), end, '||')
            if refuses or EXPIRED.search(body, *span)
        )
    results = [
        r'allowed_if\(([^;]*)\);',
        r'return ([^;?]*)\?\s*ERR_NONE :\s*' + ERROR,
    ]
    if is_predicate:
        results.append(r'return (?!\w+;|decline)([^;]*);')
    for result in (
        match for pattern in results for match in re.finditer(pattern, body)
    ):
        yield from (
            (*span, 'TRUE') for span in operands(body, *result.span(1), '&&')
        )
    # refusals that are a function's default, or one of two results
    for error in re.finditer(
        r'(?:\n\treturn|, [^;?]*\? ERR_NONE :) (%s)' % ERROR, body
    ):
        yield *error.span(1), 'NO_ERROR'
    for compare in re.finditer(r'CRYPTO_memcmp\([^;&|]*\)\s*(==|!=)\s*0', body):
        yield *compare.span(), 'TRUE' if compare[1] == '==' else 'FALSE'


def access_checks(function, checks):
    """(begin, end, macro) of the access checks in the body of a function."""
    body = function['body']
    spans = list(expressions(body, checks))
    for begin, end, macro in conditions(
        body, checks.get(function['name']) == 'TRUE'
    ):
        # a condition that contains a site is disabled through that site
        if not NO_CHECK.match(body[begin:end].strip()) and not any(
            begin <= other[0] < end for other in spans
        ):
            spans.append((begin, end, macro))
    return spans


def syncs(body):
    """(begin, end, macro) of each call that syncs."""
    for call in SYNC_CALL.finditer(body):
        yield call.start(), closing(body, call.end() - 1) + 1, (
            'SYNC' if call['system'] else 'SYNCING'
        )


def find(path, text, checks):
    """The sites of a file.  Their names contain no line number, so they outlast
    changes elsewhere."""
    sites, seen = [], collections.Counter()
    is_tables = path.startswith('storage/tables/')
    if path.startswith('storage/') and not is_tables:
        return sites  # its timeouts and digests only look like those of tokens
    for function in FUNCTION.finditer(code_of(text)):
        offset = function.start('body')
        spans = (
            syncs(function['body'])
            if is_tables
            else access_checks(function, checks)
        )
        for begin, end, macro in sorted(spans):
            words = re.sub(
                r'(\w)\(([^()]|\([^()]*\))*\)',
                r'\1()',
                ' '.join(text[offset + begin : offset + end].split()),
            )
            name = '%s: %s: %s' % (path, function['name'], words)
            seen[name] += 1
            sites.append(
                Site(
                    name + (' #%d' % seen[name] if seen[name] > 1 else ''),
                    text.count('\n', 0, offset + begin) + 1,
                    offset + begin,
                    offset + end,
                    macro,
                )
            )
    return sites


def instrument(text, sites, ids):
    """The text with its sites wrapped.  ids: {name of a site: number}."""
    insertions = [
        (site.begin, ' MUTANT_%s(%d, ' % (site.macro, ids[site.name]))
        for site in sites
    ]
    for at, insertion in sorted(
        insertions + [(site.end, ')') for site in sites], reverse=True
    ):
        text = text[:at] + insertion + text[at:]
    return '#include "mutant.h"\n#line 1\n' + text if sites else text
