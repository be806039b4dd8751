"""Random queries over given tables, for postgres_answers.t.

Most expressions have the types that their operators want.  Some deliberately do
not, and some name a column that is not grouped, because the console must refuse
what PostgreSQL refuses.  The answer to a query does not depend on the order in
which rows are read.
"""

import itertools
import re

# with their weights
TYPES = dict(
    text=6, int=6, num=4, float=2, bool=4, time=4, date=2, span=3, array=1
)

# {x} is an expression of the type x; [a|b] is one of the words
LITERALS = {
    'text': """'' ; 'a' ; 'Bob' ; '/' ; '/pay/a' ; ' 12 ' ; '-3' ; '1.50' ; 't'
        ; 'off' ; 'x_1%' ; 'äÖ€' ; '2027-01-04' ; 'a,b,,c' ; 'it''s' ; 'NULL'
        ; '1e2' ; '2 days' ; E'a\\nb' ; '{{a}}' ; '2027-01-04 23:30-02'""",
    'int': """0 ; 1 ; 2 ; 3 ; 4 ; 7 ; 10 ; 100 ; -1 ; -5 ; 1024 ; 2147483647
        ; -2147483648 ; 3000000000 ; 9223372036854775807 ; 32767::smallint
        ; 5::bigint ; 20971000::bigint""",
    'num': """0.1 ; 0.2 ; 0.3 ; 1.5 ; 1.50 ; 2.5 ; -2.5 ; 0.0 ; 100.0 ; 3. ; .05
        ; 1e3 ; 1.25e-3 ; 12345.678 ; 9999.9999 ; 12345678901234567890""",
    'float': """0.1::float8 ; 2.5::float8 ; -3.5::float8 ; 0::float8 ; 3::float
        ; '1e15'::float8 ; '1e300'::float8 ; '1.5e-7'::double precision""",
    'bool': "true ; false ; '[t|no|ON|0| yes ]'::boolean",
    'time': """[timestamptz|timestamptz|timestamp] '{day}{clock}'""",
    'date': "date '{day}' ; date '{day}{clock}'",
    'span': """interval '[|-|+][1|2|13|1.5|0.25|90] [day|hours|month|year|weeks|min|s|ms|mons]'
        ; interval '[1 day|-1 day|1 mon|1 year 2 months] [02:30|-00:00:01.5|3 hours|10|100:00]'
        ; interval '[24 hours|1 day|30 days|1 month|0|1h30m]'""",
    'array': """'{{[|a|a,b| a , "b c"|NULL,a|"",1|r1,r2]}}'::text[]""",
    'day': '2027-01-31 ; 2024-02-29 ; 2027-1-4 ; 2027-01-04 ; 1969-12-31',
    'clock': """[| 00:00| 23:59:59.9995|T08:15:00Z| 9:30+01| 24:00| +02]
        ; [| 12:00:00.5-0330| 1:02:03.000004 UTC| 10:00+1:30]""",
}
# at the edge of what either server can read
ODD_LITERALS = """[date|timestamptz] '[2027-02-30|01-02-03|2027-01-04 25:00|infinity|Jan 4 2027|20270104|2027-01-04 1:30.5|2027-01-04-05|2027-01-04 10:00+16|0001-01-01 00:00+01|epoch|2027-01-04 10:00+130|2027-01-04T|2027-01-0410:00]'
    ; interval '[1:30.5|1 day ago|1 day 1 day|3 02:30|2 hours 1:00|1-2|1.5 s 3 ms|P1D|1 day-2 hours|- 1 day|5.]'
    ; 'abc'::varchar(2) ; 1.25::numeric(5, 1) ; interval '1' day ; '[o|tr|2|]'::boolean ; '[NaN|inf|1e999|0x10|1e|.|1_000|+5|5.]'::[float8|numeric|int]
    ; '{{[a,|{{a}}|a"b|"a"b|a\\,b|,]}}'::text[] ; '1'::[uuid|real|json|char|name|time]"""

FORMS = {
    'text': """{text} || {text} ; {text} || {any} ; {any}::[text|varchar]
        ; [lower|upper|btrim|ltrim|rtrim|quote_literal]({text})
        ; [left|right|substr]({text}, {small}) ; substr({text}, {small}, {small})
        ; substring({text} FROM {small} FOR {small})
        ; substring({text} FROM {regexp}) ; concat({any}, {any})
        ; split_part({text}, [{text}|'/'], {small}) ; replace({text}, {text}, {text})
        ; trim([both|leading|trailing] {text} FROM {text}) ; ({array})[{small}]
        ; array_to_string({array}, {text}) ; pg_size_pretty([{int}::bigint|{num}])
        ; encode({text}::bytea, '[hex|base64]')
        ; convert_from(decode(encode({text}::bytea, 'base64'), 'base64'), 'UTF8')
        ; ARRAY[{same}, {same}]::text""",
    'int': """{int} [+|-|*|/|%|&] {int} ; {int} [+|-|*|/|%] {small} ; - {int}
        ; {any}::[int|bigint|smallint] ; [{num}|{float}]::[int|bigint]
        ; {bool}::int ; [length|octet_length]({text}) ; abs({int}) ; mod({int}, {int})
        ; position({text} IN {text}) ; {date} - {date} ; cardinality({array})
        ; array_length({array}, 1) ; (ARRAY[{int}, {int}])[{small}]""",
    'num': """{num} [+|-|*|/|%] [{num}|{int}] ; {int} [+|*|/] {num} ; - {num}
        ; [{int}|{float}|{any}]::numeric
        ; [round|trunc|floor|ceil|abs|sign]({num}) ; [round|trunc]([{num}|{int}], {small})
        ; extract([epoch|year|month|day|hour|minute|second|dow|doy|quarter|isodow|week|isoyear] FROM [{time}|{time}|{date}|{span}])""",
    'float': """{float} [+|-|*|/] [{float}|{int}|{num}] ; - {float} ; {int} ^ {small}
        ; [{int}|{num}|{any}]::float8 ; power({float}, {small})
        ; [round|trunc|floor|ceiling|abs|sign|sqrt|ln|exp|log]([{float}|{int}])""",
    'bool': """{same} [=|<>|<|<=|>|>=] {same} ; {same} [=|<|>=] {same}
        ; {number} [=|<|>] {number} ; [{time}|{date}] [=|<|>] [{time}|{date}]
        ; {bool} [AND|OR] {bool} ; NOT {bool} ; {any} IS [|NOT] NULL
        ; {bool} IS [|NOT] [TRUE|FALSE] ; {same} IS [|NOT] DISTINCT FROM {same}
        ; {same} [|NOT] BETWEEN {same} AND {same} ; {same} [|NOT] IN ({same}, {same})
        ; {number} IN ({number}, {number}) ; {any}::boolean
        ; {text} [|NOT] [LIKE|ILIKE] [{text}|'/pay/%'|'%A_'|'_'|'%\\_%'|'%\\']
        ; {text} [~|!~|~*] {regexp} ; starts_with({text}, {text})
        ; {text} [= ANY|<> ALL] ({array}) ; {int} = ANY ([ARRAY[{int}, {int}]|'{{1, 2}}'])
        ; {text}::bytea = ANY (ARRAY[{text}::bytea, '\\x61'])
        ; {same} [|NOT] IN ({rows}) ; [|NOT] EXISTS ({rows})""",
    'time': """[{time}|{date}] [+|-] {span} ; {span} + {time} ; {time} - {int}
        ; [{date}|{time}|{any}]::[timestamptz|timestamp] ; to_timestamp({number})
        ; date_trunc('[year|quarter|month|week|day|hour|minute|second]', [{time}|{date}])""",
    'date': "{time}::date ; {any}::date ; date({time}) ; {date} [+|-] {small}",
    'span': """{time} - [{time}|{date}] ; {span} [+|-] {span} ; - {span}
        ; {span} [*|/] [{small}|{num}] ; {small} * {span} ; {text}::interval""",
    'array': """ARRAY[{text}, {text}] ; string_to_array({text}, [{text}|'/'|','])
        ; {array} || [{array}|{text}] ; ARRAY[{same}]::text[]""",
}
# for each type; {it} is that type
COMMON_FORMS = """[coalesce|nullif|greatest|least]({it}, {it})
    ; CASE WHEN {bool} THEN {it} [|ELSE {it}] END
    ; CASE {same} WHEN {same} THEN {it} ELSE {it} END ; ({one})"""

# Queries with only these seldom fail, so they can be deep.  They look for the
# faults of SQLite's planner.
PLAIN_FORMS = {
    'text': "'a' ; '/pay/a' ; coalesce({text}, 'r1') ; ({one})",
    'int': "1 ; 2 ; {int} + 1 ; coalesce({int}, 0) ; ({one})",
    'bool': """{same} [=|=|<|<>] {same} ; {bool} [AND|OR] {bool} ; NOT {bool}
        ; {same} IS [|NOT] NULL ; {text} LIKE '[/p|r|a]%' ; [true|false]
        ; {same} [|NOT] IN ({rows}) ; [|NOT] EXISTS ({rows}) ; ({one})""",
}

AGGREGATES = {
    'int': "count([*|{any}|DISTINCT {any}]) ; [min|max]({int}) ; sum({small})",
    'num': "[sum|avg]([{int}|{num}|DISTINCT {int}]) ; [min|max]({num})",
    'float': "[min|max]({float})",
    'text': "[min|max]({text}) ; string_agg(DISTINCT {text}, ',')",
    'bool': "[bool_and|bool_or|max]({bool})",
    'time': "[min|max]({time})",
    'date': "[min|max]({date})",
    'span': "[min|max|sum|avg]({span})",
    'array': "array_agg(DISTINCT {text})",
}
REGEXP_PARTS = r"""a b / . .* [a-z]+ [^/]* \d+ \w (.) ([a-z]*) (a|ab) ^ $ \b \y x?
    .*? [[:upper:]] (?:pa)+ \. {2} (?i) ++ \s [\d_] ä""".split()
# with their weights
LIMITS = {
    '': 20,
    ' LIMIT 3': 10,
    ' LIMIT 2 OFFSET 1': 10,
    ' LIMIT NULL': 5,
    ' OFFSET 1 + 1': 5,
    ' LIMIT 1 - 2': 1,
}


class Generator:
    def __init__(self, random, tables):
        """tables: for each name, its columns as pairs of a name and a type"""
        self.random = random
        self.tables = tables
        self.numbers = itertools.count()

    def statement(self):
        """A query, and whether it orders all its rows."""
        self.named = {}
        self.budget = 4  # of subqueries
        self.is_plain = self.chance(0.3)
        types = self.types(self.random.choice((1, 1, 2, 3)))
        if not self.is_plain and self.chance(0.5):
            return 'SELECT ' + self.expression(types[0], [], 3), False
        head = self.with_clause() if self.chance(0.2) else ''
        text = head + self.query(types, [])
        if self.chance(0.5):
            return text, False
        return text + self.tail(len(types)), True

    def chance(self, probability):
        return self.random.random() < probability

    def types(self, n):
        if self.is_plain:
            return self.random.choices(list(PLAIN_FORMS), k=n)
        return self.random.choices(list(TYPES), TYPES.values(), k=n)

    def name(self, letter):
        return '%s%d' % (letter, next(self.numbers))

    # ---- expressions; columns is a list of pairs of a text and a type ----

    def expression(self, kind, columns, depth):
        if self.is_plain and kind in PLAIN_FORMS:
            return self.plain_expression(kind, columns, depth)
        if self.chance(0.01):
            kind = self.types(1)[0]
        if depth > 0 and self.chance(0.7):
            forms = COMMON_FORMS if self.chance(0.15) else FORMS[kind]
            text = self.fill(forms, kind, columns, depth - 1)
            return text if self.chance(0.05) else '(%s)' % text
        fitting = [text for text, its in columns if its == kind]
        if fitting and self.chance(0.75):
            return self.random.choice(fitting)
        if self.chance(0.04):
            return 'NULL'
        if self.chance(0.01):
            return self.fill(ODD_LITERALS, kind, [], 0)
        text = self.fill(LITERALS[kind], kind, [], 0)
        # a string whose type must follow from its place
        if self.chance(0.08):
            quoted = re.search("'.*'", text)
            return quoted[0] if quoted else "'%s'" % text.split(':')[0]
        return '(%s)' % text if text[0] == '-' else text

    def plain_expression(self, kind, columns, depth):
        if depth > 0 and self.chance(0.8 if kind == 'bool' else 0.3):
            return '(%s)' % self.fill(
                PLAIN_FORMS[kind], kind, columns, depth - 1
            )
        constant = {'text': "'a'::text", 'int': '2::int', 'bool': 'false'}[kind]
        fitting = [text for text, its in columns if its == kind]
        return self.random.choice(fitting + [constant])

    def fill(self, forms, kind, columns, depth):
        """Choose one of the forms, and replace its [a|b] and {type}."""
        form = self.random.choice(forms.split(';')).strip()
        choice = r'\[((?:[^][]|\[[^][|]*\])*\|(?:[^][]|\[[^][|]*\])*)\]'
        form = re.sub(
            choice, lambda m: self.random.choice(m[1].split('|')), form
        )
        same = self.types(1)[0]

        def part(match):
            word = match[1]
            if word is None:
                return match[0][0]
            if word in ('day', 'clock'):
                return self.fill(LITERALS[word], kind, [], 0)
            if word == 'regexp':
                parts = self.random.choices(
                    REGEXP_PARTS, k=self.random.randint(1, 3)
                )
                return "'%s'" % ''.join(parts)
            if word == 'small' and self.chance(0.8):
                return '(%d)' % self.random.randint(-2, 5)
            if word == 'rows':
                return self.subquery([same], columns)
            if word == 'one':
                tail = ' ORDER BY 1 LIMIT 1' if self.chance(0.7) else ''
                return self.subquery([kind], columns) + tail
            wanted = {
                'it': kind,
                'same': same,
                'small': 'int',
                'any': self.types(1)[0],
                'number': self.random.choice(('int', 'num', 'float')),
            }
            return self.expression(wanted.get(word, word), columns, depth)

        return re.sub(r'\{\{|\}\}|\{(\w+)\}', part, form)

    def aggregate(self, kind, columns):
        text = self.fill(AGGREGATES[kind], kind, columns, 1)
        if self.chance(0.15):
            text += ' FILTER (WHERE %s)' % self.expression('bool', columns, 1)
        return text

    def window(self, kind, columns):
        """Peers get the same value, so their order does not matter."""
        call = self.aggregate(kind, columns)
        if kind == 'int' and self.chance(0.5):
            call = self.random.choice(('rank()', 'dense_rank()'))
        keys = [self.random.choice(columns)[0] for _ in range(2)]
        partition, order = self.chance(0.5), self.chance(0.7)
        return '%s OVER (%s %s)' % (
            call,
            'PARTITION BY ' + keys[0] if partition else '',
            'ORDER BY ' + keys[1] + self.direction() if order else '',
        )

    # ---- queries; outer is the columns of the queries around ----

    def subquery(self, types, outer):
        self.budget -= 1
        if self.budget >= 0:
            return self.query(types, outer)
        return 'SELECT ' + ', '.join(
            self.expression(t, outer, 0) for t in types
        )

    def query(self, types, outer):
        if self.chance(0.2 if outer else 0.06):
            depth = self.random.randint(0, 1)
            return 'VALUES ' + ', '.join(
                '(%s)'
                % ', '.join(self.expression(t, outer, depth) for t in types)
                for _ in range(self.random.randint(1, 4))
            )
        text = self.select(types, outer)
        while self.chance(0.12):
            other = [
                self.random.choice(('int', 'num')) if t == 'int' else t
                for t in types
            ]
            text += ' %s %s' % (
                self.random.choice(
                    ('UNION', 'UNION ALL', 'EXCEPT', 'INTERSECT')
                ),
                self.select(other, outer),
            )
        return text

    def select(self, types, outer):
        source, own = self.from_clause(outer)
        columns = own + outer
        rest = ' FROM ' + source
        if self.chance(0.5):
            rest += ' WHERE ' + self.expression('bool', columns, 2)
        if self.chance(0.3):
            keys = [
                self.group_key(own) for _ in range(self.random.randint(0, 2))
            ]
            if keys:
                rest += ' GROUP BY ' + ', '.join(text for text, _ in keys)
            columns = keys + [(self.aggregate(t, own), t) for t in types]
            if self.chance(0.2):  # probably not grouped
                columns.append(self.random.choice(own))
            if self.chance(0.2):
                rest += ' HAVING ' + self.expression('bool', columns, 1)
        outputs = [
            self.window(t, columns)
            if self.chance(0.06)
            else self.expression(t, columns, self.random.randint(0, 2))
            for t in types
        ]
        return 'SELECT %s%s%s' % (
            'DISTINCT ' if self.chance(0.1) else '',
            ', '.join(outputs),
            rest,
        )

    def group_key(self, columns):
        if self.chance(0.6):
            return self.random.choice(columns)
        (kind,) = self.types(1)
        text = self.expression(kind, columns, 1)
        # PostgreSQL would not find the key a OR b in (a OR b) OR c.
        return ('(%s IS TRUE)' if kind == 'bool' else '(%s)') % text, kind

    def from_clause(self, outer):
        """Its text and its columns"""
        text, columns = self.table(outer)
        for _ in range(
            self.random.choice((0, 1, 2) if self.is_plain else (0, 0, 0, 1, 2))
        ):
            right, more = self.table(outer)
            join = self.random.choice(
                (',', 'CROSS JOIN', 'JOIN', 'JOIN')
                + ('LEFT JOIN', 'LEFT JOIN', 'RIGHT JOIN')
            )
            text += ' %s %s' % (join, right)
            name, kind = self.random.choice(more)
            bare = name.split('.')[-1]
            partners = [column for column, its in columns if its == kind]
            if join in (',', 'CROSS JOIN'):
                pass
            elif self.chance(0.3):
                text += ' ON ' + self.expression(
                    'bool', columns + more, self.random.randint(0, 2)
                )
            elif any(column.endswith('.' + bare) for column in partners):
                text += ' USING (%s)' % bare
                more = more + [(bare, kind)] * 4
            elif partners:
                text += ' ON %s = %s' % (self.random.choice(partners), name)
            else:
                text += ' ON true'
            columns = columns + more
        arrays = [column for column, kind in columns if kind == 'array']
        if arrays and self.chance(0.3):
            alias = self.name('u')
            text += ', unnest(%s) %s' % (self.random.choice(arrays), alias)
            columns = columns + [(alias, 'text')] * 3
        return text, columns

    def table(self, outer):
        alias = self.name('t')
        if self.chance(0.08):
            text = 'generate_series(%d, 3) %s(a)' % (
                self.random.randint(-1, 4),
                alias,
            )
            columns = [('a', 'int')]
        elif self.chance(0.45 if self.is_plain else 0.3):
            inner, columns = self.derived(outer)
            text = '(%s) %s(a, b)' % (inner, alias)
        else:
            tables = (
                self.named if self.named and self.chance(0.7) else self.tables
            )
            name = self.random.choice(sorted(tables))
            text, columns = '%s %s' % (name, alias), tables[name]
        prefix = '' if self.chance(0.05) else alias + '.'
        return text, [(prefix + column, kind) for column, kind in columns]

    def derived(self, outer):
        """A query whose columns are to be called a and b, and these columns"""
        types = self.types(2)
        text = self.subquery(types, outer)
        if self.chance(0.15):
            text += self.tail(2)
        return text, list(zip('ab', types))

    def with_clause(self):
        # may hide a table
        name = self.random.choice(('w', 'w', 'keys'))
        text, columns = self.derived([])
        if self.chance(0.3):
            kind = columns[1][1]
            text = 'SELECT 1, %s %s SELECT a + 1, %s FROM w WHERE a < 4' % (
                self.expression(kind, [], 1),
                self.random.choice(('UNION', 'UNION ALL')),
                self.expression(kind, [('a', 'int'), ('b', kind)], 1),
            )
            self.named = {'w': [('a', 'int'), ('b', kind)]}
            return 'WITH RECURSIVE w(a, b) AS (%s) ' % text
        self.named = {name: columns}
        return 'WITH %s(a, b) AS (%s) ' % (name, text)

    def direction(self):
        return self.random.choice(
            ('', '', ' DESC', ' NULLS FIRST', ' DESC NULLS LAST')
        )

    def tail(self, ncolumns):
        """ORDER BY all columns, and perhaps LIMIT"""
        order = self.random.sample(range(1, ncolumns + 1), ncolumns)
        return (
            ' ORDER BY '
            + ', '.join(str(i) + self.direction() for i in order)
            + self.random.choices(list(LIMITS), LIMITS.values())[0]
        )
