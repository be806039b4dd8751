"""The queries of a dashboard, as Grafana sends them to the console."""

import datetime
import re

INTERVAL_S = 30


def replace_macros(sql):
    """As macros.go of Grafana's data source does."""
    now = datetime.datetime.now(datetime.timezone.utc)
    instant = lambda time: "'%s'" % time.strftime('%Y-%m-%dT%H:%M:%S.%fZ')
    # the longer name first
    sql = sql.replace('$__interval_ms', str(INTERVAL_S * 1000)).replace(
        '$__interval', '%ds' % INTERVAL_S
    )
    sql = re.sub(
        r'\$__timeFilter\((\w+)\)',
        lambda m: '%s BETWEEN %s AND %s'
        % (
            m[1],
            instant(now - datetime.timedelta(hours=1)),
            instant(now + datetime.timedelta(hours=1)),
        ),
        sql,
    )
    return re.sub(
        r'\$__timeGroupAlias\((\w+), (\d+)s(, 0)?\)',
        r'floor(extract(epoch from \1)/\2)*\2 AS "time"',
        sql,
    )
