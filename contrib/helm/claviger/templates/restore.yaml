{{- if .Values.restore.snapshot }}
{{- if lt (int64 .Values.restore.revision) 1 }}
{{- fail "set restore.revision to replace all data with the snapshot, or clear restore.snapshot to start the members" }}
{{- end }}
{{- $name := include "claviger.name" . }}
{{- /* Helm runs the jobs one after another.  Otherwise, they may have to take turns with the backup's volume. */}}
{{- range $i := until (int .Values.replicas) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list $ (print "-restore-" $i) (dict "component" "restore" "hook" "post-upgrade" "weight" $i)) | nindent 2 }}
spec:
  {{- include "claviger.job" (list $ "restore") | nindent 2 }}
        {{- include "claviger.script" (list $ "restore") | nindent 8 }}
        args: {{ include "claviger.restoreArgs" $ }}
        {{- include "claviger.envFrom" $.Values | nindent 8 }}
        env:
        {{- include "claviger.scriptEnv" $ | nindent 8 }}
        - {name: INDEX, value: "{{ $i }}"}
        - {name: RESTORE_ID, value: {{ include "claviger.restoreId" $ | quote }}}
        - {name: CLAVIGER_NAME, value: {{ $name }}-{{ $i }}}
        {{- include "claviger.memberEnv" $ | nindent 8 }}
        volumeMounts:
        {{- include "claviger.memberMounts" $ | nindent 8 }}
      serviceAccountName: {{ include "claviger.stateAccount" $ | quote }}
      {{- include "claviger.memberInitContainers" $ | nindent 6 }}
      volumes:
      - {name: config, configMap: {name: {{ $name }}-config}}
      - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-{{ $i }}}}
      {{- include "claviger.memberVolumes" $ | nindent 6 }}
{{- end }}
{{- end }}
