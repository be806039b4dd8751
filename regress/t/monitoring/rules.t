#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""promtool shows that each alert fires for one history of metrics, and never
for a similar, harmless one."""
import json
import re
import subprocess
import tempfile

import claviger
from claviger.deployment import monitoring

TAP = claviger.Tap()
MINUTES = 90
LONGER = {'UpgradeNotFinalized': 25 * 60, 'BackupOld': 27 * 60}
DAY = 86400
QUOTA = 'etcd_server_quota_backend_bytes 1000'
USED = 'etcd_mvcc_db_total_size_in_use_in_bytes '
HANDLED = 'grpc_server_handled_total{grpc_type="%s",grpc_method="%s",grpc_code="%s"} %s'
DURATION = 'etcd_server_request_duration_seconds_bucket{type="%s",le="%s"} %s'
SYNC = 'etcd_disk_wal_fsync_duration_seconds_bucket{le="%s"} %s'
PREFIX = 'claviger_prefix_%s_bytes{prefix="%s",instance="%s"} %s'
ALARM = 'etcd_debugging_server_alarms{alarm_type="%s"} %s'
STATE = 'claviger_member_state{state="%s",service="%s"} %s'
BACKUP = 'claviger_backup_last_success_time_seconds{job="node",instance="n",server_id="%s"} %s'
CRONJOB = 'kube_cronjob_status_last_successful_time{job="kube",namespace="%s",cronjob="%s"} %s'
POD = '{namespace="kv",pod="etcd-0"} 1'

# A series is "name values" or "name bad values|harmless values", with a sample
# each minute.  Values are in promtool's notation; the last one is repeated.  So
# "5" is a constant, and "0+2" grows by 2 in a minute.
CASES = [
    ('NotScraped', 'up _|0'),
    ('MemberDown', 'up 0|1 0 0 1'),
    ('MemberUnhealthy', STATE % ('set aside', 'none', '1|1 stale _')),
    (
        'MemberUnhealthy',
        STATE % ('module failing', 'partial', '1|_'),
        STATE % ('learner', 'none', '_|1'),
    ),
    (
        'MemberUnhealthy',
        STATE % ('stalled', 'none', '1 stale ' * MINUTES + '_|_'),
        STATE % ('lagging', 'none', 'stale 1 ' * MINUTES + '_|_'),
        STATE % ('damaged', 'full', '_|1'),
    ),
    (
        'Unavailable',
        'up 1',
        'etcd_server_has_leader 0',
        'etcd_server_has_leader{instance="b"} 0|1',
    ),
    (
        'Unavailable',
        'up 0|1',
        'etcd_server_has_leader _|1',
        'etcd_server_has_leader{job="claviger-2"} 1',
    ),
    (
        'NoLeader',
        'etcd_server_has_leader 0|1 0 1',
        'etcd_server_has_leader{job="etcd"} 0',
    ),
    ('PeerUnreachable', 'etcd_network_active_peers{Remote="b"} 0|1 0 0 1'),
    ('LeaderChanges', 'etcd_server_leader_changes_seen_total 0+1|1x20 2 3 4'),
    ('MemberLags', 'claviger_peer_lag_entries{Remote="b"} 6000|9000x5 100'),
    (
        'Stalled',
        'etcd_server_proposals_pending 3',
        'etcd_server_proposals_applied_total 7|7+1',
    ),
    (
        'Stalled',
        'etcd_server_proposals_failed_total 0+1|0 0 1',
        'etcd_server_proposals_applied_total 7',
    ),
    ('Restarting', 'process_cpu_seconds_total 9x80 1 2 1 2 1|9x80 1+1'),
    (
        'RequestsFail',
        HANDLED % ('unary', 'Put', 'Unavailable', '0+20|0+1'),
        HANDLED % ('unary', 'Put', 'PermissionDenied', '0+100'),
        HANDLED % ('unary', 'Lock', 'DeadlineExceeded', '0+50'),
        HANDLED % ('bidi_stream', 'Watch', 'Unavailable', '0+50'),
    ),
    (
        'RequestsSlow',
        DURATION % ('Put', 0.1, '0+90|0+100'),
        DURATION % ('Authenticate', 0.1, 0),
        *(
            DURATION % (kind, bound, '0+100')
            for kind in ('Put', 'Authenticate')
            for bound in (1, '+Inf')
        ),
    ),
    (
        'DiskSlow',
        SYNC % (0.008, '0+90|0+100'),
        SYNC % (0.256, '0+100'),
        SYNC % ('+Inf', '0+100'),
    ),
    ('QuotaHigh', QUOTA, USED + '810|790'),
    ('QuotaReached', QUOTA, USED + '991|989'),
    ('QuotaFillsSoon', QUOTA, USED + '500+2|500+1'),
    ('WritesRefused', 'claviger_no_space_refusals_total 0x87 1|5x87 0'),
    ('NoSpaceAlarm', ALARM % ('NOSPACE', '1|0'), ALARM % ('CORRUPT', 1)),
    (
        'PrefixHigh',
        PREFIX % ('used', '/a/', 'a', '81|79'),
        PREFIX % ('limit', '/a/', 'a', 100),
        PREFIX % ('used', '/a/', 'b', '81|79'),
        PREFIX % ('limit', '/a/', 'b', 100),
        PREFIX % ('used', '/b/', 'a', 500),
        PREFIX % ('limit', '/b/', 'a', 1000),
    ),
    (
        'PrefixHigh',
        PREFIX % ('used', '/a/', 'a', 90),
        PREFIX % ('limit', '/a/', 'a', '100|0'),
    ),
    ('UserAtLimit', 'claviger_limit_refusals_total 0+1|0 0 9'),
    (
        'MemoryHigh',
        'claviger_store_used_bytes 90',
        'claviger_store_retired_bytes 0|6',
        'claviger_store_response_bytes 6',
        'claviger_store_data_limit_bytes 100',
    ),
    ('MemoryFull', 'claviger_store_full 1|0 1 0'),
    (
        'DiskLow',
        'claviger_disk_free_bytes 9|11',
        'claviger_disk_size_bytes 100',
    ),
    ('DiskLow', 'claviger_disk_free_bytes 0', 'claviger_disk_size_bytes 100|0'),
    (
        'ConnectionsHigh',
        'claviger_account_connections{listener="client"} 81|79',
        'claviger_max_connections 100',
        'claviger_account_connections{listener="console"} 81',
        'claviger_login_connections{listener="client"} 21',
        'claviger_open_connections 181',
    ),
    ('UserOverShare', 'claviger_account_over_share 1|0 1 0'),
    ('ConnectionsRefused', 'claviger_connections_refused_total 0+1|5'),
    (
        'ConnectionsEvicted',
        'claviger_account_evictions_total 0+1|5',
        'claviger_connections_evicted_total 5+9',
    ),
    ('CorruptAlarm', ALARM % ('CORRUPT', '1|0'), ALARM % ('NOSPACE', 1)),
    ('MembersDiffered', 'claviger_corruption_checks_failed_total 0x60 1|1'),
    (
        'NotCompared',
        'claviger_corruption_checks_total 4|4+0.2',
        'claviger_members 3',
    ),
    (
        'NotCompared',
        'claviger_corruption_checks_total 0',
        'claviger_members 3|1',
    ),
    ('ClocksDiffer', 'claviger_peer_clock_offset_seconds{To="b"} 1.5|0.9'),
    (
        'ClocksDiffer',
        'claviger_peer_clock_offset_seconds{To="b"} -1.5|0 -3600 0',
    ),
    (
        'UpgradeNotFinalized',
        'claviger_data_format 8',
        'claviger_member_newest_data_format{member="a"} 9',
        'claviger_member_newest_data_format{member="b"} 9|8',
    ),
    (
        'UpgradeNotFinalized',
        'claviger_data_format 8|8x30 9',
        'claviger_member_newest_data_format{member="a"} 9',
    ),
    (
        'PolicyDiffers',
        'claviger_policy_difference{member="b",part="hba_file"} 1|0 1x10 0',
    ),
    ('AuthDisabled', 'claviger_auth_enabled 0|0 0 1'),
    ('LoginsFail', 'claviger_logins_failed_total 0+10|0+1'),
    (
        'IssuerKeysUnavailable',
        'claviger_module_auth_jwt_fetch_failures_total 0+5|0 0 5 10',
    ),
    ('PermissionsDenied', 'claviger_permission_denied_total 0+100|0+10'),
    ('HandshakesFail', 'claviger_tls_handshakes_failed_total 0+10|0+1'),
    ('AuditNearlyFull', 'claviger_audit_nearly_full 1|0'),
    (
        'AuditNearlyFull',
        'claviger_audit_free_bytes 300000-1000|300000-10',
    ),
    ('AuditLost', 'claviger_audit_lost_total 0x80 1|1'),
    ('TablesDamaged', 'claviger_table_read_failures_total 1|0'),
    ('MasterKeyMissing', 'claviger_master_key_available 0|0 0 1'),
    ('BackendCrashed', 'claviger_backend_crashes_total 0x60 1|1'),
    (
        'CertificateExpiresSoon',
        'claviger_certificate_expiry_time_seconds{setting="a"} %d|%d'
        % (20 * DAY, 22 * DAY),
    ),
    (
        'CertificateExpires',
        'claviger_certificate_expiry_time_seconds{setting="a"} %d' % (9 * DAY),
        'claviger_peer_certificate_expiry_time_seconds 60|%d' % (4 * DAY),
    ),
    (
        'RevocationListStale',
        'claviger_revocation_list_next_update_time_seconds 60|%d' % DAY,
    ),
    ('BackupOld', BACKUP % ('1', '60|60x1470 %d' % (DAY + 1800))),
    ('BackupOld', BACKUP % ('', '0|0x10 stale _')),
    (
        'BackupOld',
        'up' + POD,
        CRONJOB % ('kv', 'etcd-backup', '60|%d' % DAY),
        CRONJOB % ('kv', 'other-backup', 60),
        CRONJOB % ('other', 'etcd-backup', 60),
    ),
    (
        'BackupMissing',
        'etcd_server_id{server_id="1"} 1',
        BACKUP % ('1', '_|_x30 1800'),
        BACKUP % ('2', 60),
        'etcd_server_id{job="etcd",server_id="3"} 1',
    ),
    (
        'BackupMissing',
        'etcd_server_id' + POD,
        CRONJOB % ('kv', 'etcd-backup', '_|60'),
        CRONJOB % ('other', 'etcd-backup', 60),
    ),
    ('ArchiveFails', 'claviger_archive_failures_total 0+60|0 0 30'),
    ('ArchiveLags', 'claviger_archive_lag_seconds 0+60|60'),
    ('ArchiveGap', 'claviger_archive_last_gap_time_seconds 0x80 4800|0'),
]


def series(text, is_bad, minutes):
    name, own, values = re.fullmatch(r'(\w+)(\{.*\}|) (.*)', text).groups()
    labels = {
        'job': 'claviger',
        'instance': 'a',
        **dict(re.findall(r'(\w+)="(.*?)"', own)),
    }
    return {
        'series': '%s{%s}'
        % (name, ','.join('%s="%s"' % pair for pair in labels.items())),
        'values': '%sx%d' % (values.split('|')[0 if is_bad else -1], minutes),
    }


def promtool(name, *arguments):
    run = subprocess.run(
        ['promtool', *arguments], capture_output=True, text=True
    )
    TAP.ok(run.returncode == 0, name, run.stdout + run.stderr)


def check(alert, texts, is_bad):
    minutes = LONGER.get(alert, MINUTES)
    firing = 'ALERTS{alertname="Claviger%s",alertstate="firing"}' % alert
    query = {
        'expr': (
            'count(%s)' % firing
            if is_bad
            else 'count_over_time(%s[1d])' % firing
        ),
        'eval_time': '%dm' % minutes,
        'exp_samples': [{'labels': '{}', 'value': 1}] if is_bad else [],
    }
    test = {
        'interval': '1m',
        'input_series': [series(text, is_bad, minutes) for text in texts],
        'promql_expr_test': [query],
    }
    with tempfile.NamedTemporaryFile('w') as file:
        json.dump(
            {'rule_files': [monitoring.RULES_FILE], 'tests': [test]}, file
        )
        file.flush()
        promtool(
            alert + (' fires' if is_bad else ' stays quiet'),
            'test',
            'rules',
            file.name,
        )


promtool(
    'the rules are valid',
    'check',
    'rules',
    '--lint-fatal',
    monitoring.RULES_FILE,
)
TAP.equal(
    {'Claviger' + case[0] for case in CASES},
    set(monitoring.ALERTS),
    'each alert has a case',
)
for alert, *texts in CASES:
    check(alert, texts, True)
    check(alert, texts, False)
with tempfile.NamedTemporaryFile('w') as file:
    json.dump(
        {
            'rule_files': [monitoring.RULES_FILE],
            'tests': [
                {
                    'interval': '1m',
                    'input_series': [
                        series(
                            'claviger_member_state{state="stalled",service="none",reason="why",runbook="runbooks.md#a-stalled-member"} 1',
                            True,
                            5,
                        )
                    ],
                    'alert_rule_test': [
                        {
                            'eval_time': '5m',
                            'alertname': 'ClavigerMemberUnhealthy',
                            'exp_alerts': [
                                {
                                    'exp_labels': {
                                        'job': 'claviger',
                                        'instance': 'a',
                                        'severity': 'critical',
                                    },
                                    'exp_annotations': {
                                        'summary': 'a is failing its clients: why (see runbooks.md#a-stalled-member).',
                                        'runbook': 'monitoring.md#clavigermemberunhealthy',
                                    },
                                }
                            ],
                        }
                    ],
                }
            ],
        },
        file,
    )
    file.flush()
    promtool(
        'the summary of MemberUnhealthy has the reason and its runbook',
        'test',
        'rules',
        file.name,
    )
TAP.done()
