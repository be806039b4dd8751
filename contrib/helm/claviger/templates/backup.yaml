{{- define "claviger.hasBackup" -}}
{{ if or .Values.backup.existingClaim .Values.backup.uploadCommand }}true{{ end }}
{{- end }}

{{- if include "claviger.hasBackup" . }}
{{- $backup := .Values.backup }}
{{- $metadata := include "claviger.metadata" (list . "-backup" (dict "component" "backup")) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- $metadata | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  suspend: {{ not (empty .Values.restore.snapshot) }}
  jobTemplate:
    metadata: {{ pick (fromYaml $metadata) "labels" "annotations" | toJson }}
    spec:
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: 3600
      {{- include "claviger.job" (list . "backup") | nindent 6 }}
            command:
            - clav_backup
            - --keep={{ $backup.keep }}
            {{- with $backup.uploadCommand }}
            - {{ print "--upload-command=" . | include "claviger.literal" }}
            {{- end }}
            - /var/backups/claviger/{{ include "claviger.name" . }}
            {{- include "claviger.envFrom" $backup | nindent 12 }}
            env:
            - {name: ETCDCTL_ENDPOINTS, value: {{ include "claviger.endpoints" . | quote }}}
            - {name: ETCDCTL_CACERT, value: /etc/claviger/backup/ca.crt}
            - {name: ETCDCTL_CERT, value: /etc/claviger/backup/tls.crt}
            - {name: ETCDCTL_KEY, value: /etc/claviger/backup/tls.key}
            {{- include "claviger.items" (list $backup.extraEnvVars 12) }}
            volumeMounts:
            - {name: snapshots, mountPath: /var/backups/claviger}
            - {name: tmp, mountPath: /tmp}
            - {{ include "claviger.tlsMount" (list . "backup") }}
            {{- include "claviger.items" (list $backup.extraVolumeMounts 12) }}
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          volumes:
          {{- with $backup.existingClaim }}
          - {name: snapshots, persistentVolumeClaim: {claimName: {{ quote . }}}}
          {{- else }}
          - {name: snapshots, emptyDir: {}}
          {{- end }}
          - {name: tmp, emptyDir: {}}
          - {{ include "claviger.tlsVolume" (list . "backup") }}
          {{- include "claviger.items" (list $backup.extraVolumes 10) }}
{{- end }}
