{{- if .Values.restore.snapshot }}
{{- if .Release.IsInstall }}
{{- fail "install without restore.snapshot first, so that the volumes exist (doc/kubernetes.md)" }}
{{- end }}
{{- /* So a value that is reused, or that a rollback has brought back, restores nothing. */}}
{{- if ne (int .Values.restore.revision) .Release.Revision }}
{{- fail (printf "set restore.revision=%d to replace all data with the snapshot, or clear restore.snapshot to start the members" .Release.Revision) }}
{{- end }}
{{- $name := include "claviger.name" . }}
{{- /* The jobs run one after another, because the backup's volume may fit only one node at a time. */}}
{{- range $i := until (int .Values.replicas) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list $ (print "-restore-" $i)) | nindent 2 }}
  {{- include "claviger.hook" (list "post-upgrade" $i) | nindent 2 }}
spec:
  {{- include "claviger.job" $ | nindent 2 }}
        command:
        - bash
        - -c
        # The member may still be stopping, and holds this lock until then.
        - 'lock=$CLAVIGER_DATA_DIR/claviger.pid; [ ! -f $lock ] || flock 3 3<$lock; exec clav_restore "$@"'
        - restore
        args: {{ include "claviger.restoreArgs" $ }}
        env:
        - {name: CLAVIGER_NAME, value: {{ $name }}-{{ $i }}}
        {{- include "claviger.memberEnv" $ | nindent 8 }}
        volumeMounts:
        {{- include "claviger.memberMounts" $ | nindent 8 }}
      volumes:
      - {name: config, configMap: {name: {{ $name }}-config}}
      - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-{{ $i }}}}
      {{- include "claviger.memberVolumes" $ | nindent 6 }}
{{- end }}
{{- end }}
