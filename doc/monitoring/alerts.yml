# Alert rules for Prometheus.  monitoring.md explains each alert, and runbooks.md
# has the procedures for emergencies.
#
# Each cluster is one job whose name begins with "claviger".  The rules select
# by that name wherever etcd or other programs have a metric of the same name.
groups:
  - name: claviger-availability
    rules:
      - alert: ClavigerNotScraped
        expr: absent(up{job=~"claviger.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no job whose name begins with claviger."
          runbook: monitoring.md#clavigernotscraped

      - alert: ClavigerMemberDown
        expr: up{job=~"claviger.*"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding."
          runbook: monitoring.md#clavigermemberdown

      # The excluded states are normal or have their own alerts.  The reason is not
      # a label of the alert, because each new reason would restart the minute.
      - alert: ClavigerMemberUnhealthy
        expr: |
          count by (job, instance) (claviger_member_state{state!~"learner|no leader|alarm|memory full|nearly full"}
            unless claviger_member_state{service="full"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} is failing its clients
            {{- range printf "claviger_member_state{job=%q, instance=%q}" $labels.job $labels.instance | query -}}
            : {{ .Labels.reason }} (see {{ .Labels.runbook }}){{ end }}.
          runbook: monitoring.md#clavigermemberunhealthy

      - alert: ClavigerUnavailable
        expr: |
          count by (job) (up{job=~"claviger.*"})
          unless on (job) etcd_server_has_leader{job=~"claviger.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No reachable member of {{ $labels.job }} has a leader."
          runbook: runbooks.md#a-lost-quorum

      - alert: ClavigerNoLeader
        expr: etcd_server_has_leader{job=~"claviger.*"} == 0 unless claviger_member_set_aside == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no leader."
          runbook: monitoring.md#clavigernoleader

      - alert: ClavigerPeerUnreachable
        expr: etcd_network_active_peers{job=~"claviger.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach member {{ $labels.Remote }}."
          runbook: monitoring.md#clavigerpeerunreachable

      - alert: ClavigerLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job=~"claviger.*"}[15m]) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees frequent elections."
          runbook: monitoring.md#clavigerleaderchanges

      - alert: ClavigerMemberLags
        expr: max by (job, Remote) (claviger_peer_lag_entries) > 5000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.Remote }} is {{ $value }} entries behind."
          runbook: monitoring.md#clavigermemberlags

      - alert: ClavigerStalled
        expr: |
          (etcd_server_proposals_pending{job=~"claviger.*"} > 0
            or increase(etcd_server_proposals_failed_total{job=~"claviger.*"}[2m]) > 0)
          and changes(etcd_server_proposals_applied_total{job=~"claviger.*"}[2m]) == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has pending writes but is not applying any."
          runbook: monitoring.md#clavigerstalled

      - alert: ClavigerRestarting
        expr: resets(process_cpu_seconds_total{job=~"claviger.*"}[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "The raft worker of {{ $labels.instance }} keeps restarting."
          runbook: monitoring.md#clavigerrestarting

      - alert: ClavigerRequestsFail
        expr: |
          sum by (job, instance) (rate(grpc_server_handled_total{job=~"claviger.*", grpc_type="unary",
            grpc_method!~"Lock|Campaign|Leader|Proclaim", grpc_code=~"Unknown|Unavailable|DeadlineExceeded|Internal|DataLoss"}[5m]))
          / sum by (job, instance) (rate(grpc_server_handled_total{job=~"claviger.*", grpc_type="unary"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is failing {{ $value | humanizePercentage }} of its requests."
          runbook: monitoring.md#clavigerrequestsfail

      - alert: ClavigerRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, type, le) (rate(
            etcd_server_request_duration_seconds_bucket{job=~"claviger.*", type=~"Range|Put|DeleteRange|Txn"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.type }} is slow on {{ $labels.instance }}."
          runbook: monitoring.md#clavigerrequestsslow

      - alert: ClavigerDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"claviger.*"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Log syncs take {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          runbook: monitoring.md#clavigerdiskslow

  - name: claviger-capacity
    rules:
      - record: claviger:quota_used:ratio
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~"claviger.*"}
          / etcd_server_quota_backend_bytes{job=~"claviger.*"}

      - alert: ClavigerQuotaHigh
        expr: claviger:quota_used:ratio > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota."
          runbook: runbooks.md#a-full-quota

      - alert: ClavigerQuotaReached
        expr: claviger:quota_used:ratio > 0.99
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has reached its quota."
          runbook: runbooks.md#a-full-quota

      - alert: ClavigerQuotaFillsSoon
        expr: |
          predict_linear(claviger:quota_used:ratio[2h], 4 * 3600) > 1
          and claviger:quota_used:ratio > 0.5
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will reach its quota within four hours."
          runbook: runbooks.md#a-full-quota

      - alert: ClavigerWritesRefused
        expr: increase(claviger_no_space_refusals_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes for lack of space."
          runbook: monitoring.md#clavigerwritesrefused

      - alert: ClavigerNoSpaceAlarm
        expr: max by (job) (etcd_debugging_server_alarms{job=~"claviger.*", alarm_type="NOSPACE"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has raised the NOSPACE alarm."
          runbook: runbooks.md#a-full-quota

      - alert: ClavigerPrefixHigh
        expr: max by (job, prefix) (claviger_prefix_used_bytes / (claviger_prefix_limit_bytes > 0)) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The prefix '{{ $labels.prefix }}' of {{ $labels.job }} is at {{ $value | humanizePercentage }} of its storage limit."
          runbook: runbooks.md#a-full-prefix

      - alert: ClavigerUserAtLimit
        expr: increase(claviger_limit_refusals_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A user of {{ $labels.instance }} keeps hitting a limit on bytes or leases."
          runbook: monitoring.md#clavigeruseratlimit

      - alert: ClavigerMemoryHigh
        expr: |
          (claviger_store_used_bytes - claviger_store_retired_bytes - claviger_store_response_bytes)
          / claviger_store_data_limit_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory for data."
          runbook: monitoring.md#clavigermemoryhigh

      - alert: ClavigerMemoryFull
        expr: claviger_store_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes for lack of memory."
          runbook: monitoring.md#clavigermemoryfull

      - alert: ClavigerDiskLow
        expr: claviger_disk_free_bytes / claviger_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left."
          runbook: runbooks.md#a-full-disk

      - alert: ClavigerConnectionsHigh
        expr: claviger_account_connections{listener="client"} / ignoring (listener) claviger_max_connections > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of max_connections."
          runbook: monitoring.md#clavigerconnectionshigh

      - alert: ClavigerUserOverShare
        expr: claviger_account_over_share == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A user of {{ $labels.instance }} holds more than its share, and can lose connections to any other user."
          runbook: monitoring.md#clavigeruserovershare

      - alert: ClavigerConnectionsRefused
        expr: increase(claviger_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is refusing connections."
          runbook: monitoring.md#clavigerconnectionsrefused

      - alert: ClavigerConnectionsEvicted
        expr: increase(claviger_account_evictions_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is closing connections of users who are beyond their share."
          runbook: monitoring.md#clavigerconnectionsevicted

  - name: claviger-integrity
    rules:
      - alert: ClavigerCorruptAlarm
        expr: max by (job) (etcd_debugging_server_alarms{job=~"claviger.*", alarm_type="CORRUPT"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has raised the CORRUPT alarm."
          runbook: monitoring.md#clavigercorruptalarm

      - alert: ClavigerMembersDiffered
        expr: max by (job) (increase(claviger_corruption_checks_failed_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Members of {{ $labels.job }} were found to have different data."
          runbook: monitoring.md#clavigermembersdiffered

      - alert: ClavigerNotCompared
        expr: increase(claviger_corruption_checks_total[1h]) == 0 and claviger_members > 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not being compared with the other members."
          runbook: monitoring.md#clavigernotcompared

      - alert: ClavigerClocksDiffer
        expr: abs(claviger_peer_clock_offset_seconds) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and member {{ $labels.To }} differ by {{ $value | humanizeDuration }}."
          runbook: monitoring.md#clavigerclocksdiffer

      - alert: ClavigerUpgradeNotFinalized
        expr: min by (job) (claviger_member_newest_data_format) > on (job) max by (job) (claviger_data_format)
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "All members of {{ $labels.job }} support a newer data format than the one in force."
          runbook: monitoring.md#clavigerupgradenotfinalized

  - name: claviger-security
    rules:
      - alert: ClavigerPolicyDiffers
        expr: max by (job, part) (claviger_policy_difference) == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The members of {{ $labels.job }} differ in {{ $labels.part }}."
          runbook: monitoring.md#clavigerpolicydiffers

      - alert: ClavigerAuthDisabled
        expr: min by (job) (claviger_auth_enabled) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Authentication is off in {{ $labels.job }}."
          runbook: monitoring.md#clavigerauthdisabled

      - alert: ClavigerLoginsFail
        expr: rate(claviger_logins_failed_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Logins keep failing on {{ $labels.instance }}."
          runbook: monitoring.md#clavigerloginsfail

      - alert: ClavigerIssuerKeysUnavailable
        expr: increase(claviger_module_auth_jwt_fetch_failures_total[6m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read the keys of a token issuer."
          runbook: monitoring.md#clavigerissuerkeysunavailable

      - alert: ClavigerPermissionsDenied
        expr: rate(claviger_permission_denied_total[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps denying requests."
          runbook: monitoring.md#clavigerpermissionsdenied

      - alert: ClavigerHandshakesFail
        expr: rate(claviger_tls_handshakes_failed_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes keep failing on {{ $labels.instance }}."
          runbook: monitoring.md#clavigerhandshakesfail

      # No "for", because a flood can use up a user's share within minutes.
      - alert: ClavigerAuditNearlyFull
        expr: |
          claviger_audit_nearly_full == 1
          or predict_linear(claviger_audit_free_bytes[30m], 4 * 3600) < 0
            and claviger_audit_free_bytes offset 30m
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} is running out of space."
          runbook: monitoring.md#clavigerauditnearlyfull

      - alert: ClavigerAuditLost
        expr: increase(claviger_audit_lost_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost audit events."
          runbook: monitoring.md#clavigerauditlost

      - alert: ClavigerMasterKeyMissing
        expr: claviger_master_key_available == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot find its master key. Do not restart it."
          runbook: runbooks.md#a-lost-master-key

      - alert: ClavigerTablesDamaged
        expr: claviger_table_read_failures_total > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read a file of its tables. Do not restart it."
          runbook: runbooks.md#a-damaged-file

      - alert: ClavigerBackendCrashed
        expr: increase(claviger_backend_crashes_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A backend of {{ $labels.instance }} has crashed."
          runbook: monitoring.md#clavigerbackendcrashed

      - alert: ClavigerCertificateExpiresSoon
        expr: (claviger_certificate_expiry_time_seconds or claviger_peer_certificate_expiry_time_seconds) - time() < 21 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} has less than three weeks left."
          runbook: monitoring.md#clavigercertificateexpiressoon

      - alert: ClavigerCertificateExpires
        expr: (claviger_certificate_expiry_time_seconds or claviger_peer_certificate_expiry_time_seconds) - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} has less than three days left, or has expired."
          runbook: monitoring.md#clavigercertificateexpires

      - alert: ClavigerRevocationListStale
        expr: claviger_revocation_list_next_update_time_seconds < time()
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A revocation list of {{ $labels.instance }} is overdue."
          runbook: monitoring.md#clavigerrevocationliststale

  # clav_backup reports through node_exporter, and the chart's CronJob through
  # kube-state-metrics.  The pod NAME-0 belongs to the CronJob NAME-backup.
  - name: claviger-backups
    rules:
      - alert: ClavigerBackupOld
        expr: |
          time() - claviger_backup_last_success_time_seconds > 26 * 3600
          or time() - kube_cronjob_status_last_successful_time > 26 * 3600
            and on (namespace, cronjob) label_replace(up{job=~"claviger.*"}, "cronjob", "$1-backup", "pod", "(.*)-[0-9]+")
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.cronjob }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }}
            has no backup from the last 26 hours.
          runbook: monitoring.md#clavigerbackupold

      - alert: ClavigerBackupMissing
        expr: |
          label_replace(etcd_server_id{job=~"claviger.*"}, "cronjob", "$1-backup", "pod", "(.*)-[0-9]+")
          unless on (server_id) claviger_backup_last_success_time_seconds
          unless on (namespace, cronjob) kube_cronjob_status_last_successful_time
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No successful backup of {{ $labels.instance }} has been reported."
          runbook: monitoring.md#clavigerbackupmissing

  - name: claviger-archive
    rules:
      - alert: ClavigerArchiveFails
        expr: increase(claviger_archive_failures_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its archive."
          runbook: monitoring.md#clavigerarchivefails

      - alert: ClavigerArchiveLags
        expr: claviger_archive_lag_seconds > 1800
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind."
          runbook: monitoring.md#clavigerarchivelags

      - alert: ClavigerArchiveGap
        expr: time() - (claviger_archive_last_gap_time_seconds > 0) < 3600
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} has a new gap."
          runbook: monitoring.md#clavigerarchivegap
