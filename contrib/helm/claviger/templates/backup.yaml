{{- with .Values.backup.existingClaim }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "claviger.metadata" (list $ "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $.Values.backup.schedule }}
  concurrencyPolicy: Forbid
  suspend: {{ not (empty $.Values.restore.snapshot) }}
  jobTemplate:
    spec:
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: 3600
      {{- include "claviger.job" $ | nindent 6 }}
            command: [clav_backup, --keep={{ $.Values.backup.keep }}, /var/backups/claviger/{{ include "claviger.name" $ }}]
            env:
            - {name: ETCDCTL_ENDPOINTS, value: {{ include "claviger.endpoints" $ | quote }}}
            - {name: ETCDCTL_CACERT, value: /etc/claviger/backup/ca.crt}
            - {name: ETCDCTL_CERT, value: /etc/claviger/backup/tls.crt}
            - {name: ETCDCTL_KEY, value: /etc/claviger/backup/tls.key}
            volumeMounts:
            - {name: snapshots, mountPath: /var/backups/claviger}
            - {name: tmp, mountPath: /tmp}
            - {{ include "claviger.tlsMount" (list $ "backup") }}
          volumes:
          - {name: snapshots, persistentVolumeClaim: {claimName: {{ quote . }}}}
          - {name: tmp, emptyDir: {}}
          - {{ include "claviger.tlsVolume" (list $ "backup") }}
{{- end }}
