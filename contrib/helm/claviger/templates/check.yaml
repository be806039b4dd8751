{{- /*
Before an upgrade changes anything, a job checks the new settings with the new image.  Otherwise a
mistake would reach the files of all members, and stop each one at its next start.  The job also
refuses to stop members that still belong to the cluster, and tries a restore on a directory of its own.
*/}}
{{- $hook := dict "component" "check" "hook" "pre-upgrade" }}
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
  activeDeadlineSeconds: {{ empty .Values.restore.snapshot | ternary 600 3600 }}
  {{- toYaml $job | nindent 2 }}
---
# An installation gets only the first part of the check, in a pod that needs nothing but the image.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list . "-install" (dict "component" "install" "hook" "pre-install" "weight" -4)) | nindent 2 }}
spec:
  activeDeadlineSeconds: 600
  {{- include "claviger.job" (list . "install") | nindent 2 }}
        {{- include "claviger.script" (list . "check-release") | nindent 8 }}
        {{- if .Values.restore.snapshot }}
        args: [restore]
        {{- end }}
        env:
        {{- include "claviger.releaseEnv" . | nindent 8 }}

{{- /* The environment of files/check-release. */}}
{{- define "claviger.releaseEnv" }}
{{- $name := include "claviger.name" . }}
{{- include "claviger.scriptEnv" . }}
- {name: INSTALLED_CONFIG, valueFrom: {configMapKeyRef: {name: {{ $name }}-config, key: claviger.conf, optional: true}}}
{{- end }}

{{- define "claviger.checkJob" }}
{{- $name := include "claviger.name" . }}
{{- include "claviger.job" (list . "check") }}
      {{- include "claviger.script" (list . "check-release" "check") | nindent 6 }}
      {{- if .Values.restore.snapshot }}
      args: {{ include "claviger.restoreArgs" . }}
      {{- end }}
      {{- include "claviger.envFrom" .Values | nindent 6 }}
      env:
      {{- include "claviger.releaseEnv" . | nindent 6 }}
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
    {{- with include "claviger.memberJobAccount" . }}
    serviceAccountName: {{ quote . }}
    {{- end }}
    {{- include "claviger.memberInitContainers" . | nindent 4 }}
    volumes:
    # This volume comes first, because it is the only one that is not optional.
    - {name: config, configMap: {name: {{ $name }}-check}}
    - {{ include "claviger.tlsVolume" (list . "root") }}
    - {name: data, emptyDir: {}}
    {{- include "claviger.memberVolumes" . | nindent 4 }}
{{- end }}
