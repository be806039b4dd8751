{{- /*
Before an upgrade changes anything, a job checks the new settings with the new image.  Otherwise a
mistake would reach the files of all members, and stop each one at its next start.  The job also
refuses to stop members that still belong to the cluster, and tries a restore on a directory of its own.
*/}}
{{- $hook := dict "component" "check" "hook" (empty .Values.restore.snapshot | ternary "pre-upgrade" "pre-install,pre-upgrade") }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "claviger.metadata" (list . "-check" (set $hook "weight" -2)) | nindent 2 }}
data:
  {{- include "claviger.config" . | trim | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list . "-check" (set $hook "weight" -1)) | nindent 2 }}
{{- /* The job must start even if it precedes the installation that creates its secrets. */}}
{{- $job := include "claviger.checkJob" . | fromYaml }}
{{- $pod := $job.template.spec }}
{{- range list $pod.containers $pod.initContainers (rest $pod.volumes) }}{{ include "claviger.makeOptional" . }}{{ end }}
spec:
  {{- toYaml $job | nindent 2 }}

{{- define "claviger.checkJob" }}
{{- $name := include "claviger.name" . }}
{{- $old := include "claviger.oldName" . }}
{{- include "claviger.job" (list . "check") }}
      {{- include "claviger.script" (list . "check") | nindent 6 }}
      {{- if .Values.restore.snapshot }}
      args: {{ include "claviger.restoreArgs" . }}
      {{- end }}
      {{- include "claviger.envFrom" .Values | nindent 6 }}
      env:
      {{- include "claviger.scriptEnv" . | nindent 6 }}
      {{- if not (or .Values.fullnameOverride (eq $name $old)) }}
      - {name: OLD_NAME, value: {{ quote $old }}}
      - {{ include "claviger.stateVariable" (list $old "OLD_CLUSTER_STATE" "CLAVIGER_INITIAL_CLUSTER_STATE") }}
      - {{ include "claviger.stateVariable" (list $old "OLD_RESTORE_FINISHED" "restore-finished") }}
      {{- end }}
      - {name: INSTALLED_CONFIG, valueFrom: {configMapKeyRef: {name: {{ $name }}-config, key: claviger.conf}}}
      - {name: REPLICAS, value: "{{ .Values.replicas }}"}
      - {name: RESTORE_REVISION, value: "{{ int64 .Values.restore.revision }}"}
      - {name: CLAVIGER_NAME, value: {{ $name }}-0}
      {{- include "claviger.memberEnv" . | nindent 6 }}
      - {name: ETCDCTL_ENDPOINTS, value: "https://{{ include "claviger.service" . }}:2379,{{ include "claviger.endpoints" . }}"}
      - {name: ETCDCTL_CACERT, value: /etc/claviger/root/ca.crt}
      - {name: ETCDCTL_CERT, value: /etc/claviger/root/tls.crt}
      - {name: ETCDCTL_KEY, value: /etc/claviger/root/tls.key}
      - {name: ETCDCTL_DIAL_TIMEOUT, value: 10s}
      - {name: ETCDCTL_COMMAND_TIMEOUT, value: 10s}
      volumeMounts:
      - {{ include "claviger.tlsMount" (list . "root") }}
      {{- include "claviger.memberMounts" . | nindent 6 }}
    {{- if and .Values.restore.snapshot .Values.backup.serviceAccountName }}
    serviceAccountName: {{ quote .Values.backup.serviceAccountName }}
    {{- end }}
    {{- include "claviger.memberInitContainers" . | nindent 4 }}
    volumes:
    # This volume comes first, because it is the only one that is not optional.
    - {name: config, configMap: {name: {{ $name }}-check}}
    - {{ include "claviger.tlsVolume" (list . "root") }}
    - {name: data, emptyDir: {}}
    {{- include "claviger.memberVolumes" . | nindent 4 }}
{{- end }}
