{{- /* After "helm upgrade --reuse-values", the values that an earlier chart lacked are missing, not default. */}}

{{/* The metadata of a pod; the argument is (list $ COMPONENT ANNOTATIONS). */}}
{{- define "claviger.podMetadata" -}}
{{- $values := (first .).Values }}
{{- $job := eq (index . 1) "member" | ternary dict $values }}
{{- $own := include "claviger.labels" (first .) | fromYaml | merge (dict "app.kubernetes.io/component" (index . 1)) }}
{{- $default := dict "kubectl.kubernetes.io/default-container" "claviger" -}}
labels: {{ include "claviger.union" (list $values.commonLabels $values.podLabels $job.jobPodLabels $own) }}
annotations: {{ include "claviger.union" (list $default $values.podAnnotations $job.jobPodAnnotations (last .)) }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "claviger.pod" -}}
automountServiceAccountToken: false
# Otherwise the server would take CLAVIGER_PORT and similar variables for misspelt settings.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
priorityClassName: {{ quote .Values.priorityClassName }}
{{- with .Values.runtimeClassName }}
runtimeClassName: {{ quote . }}
{{- end }}
{{- with .Values.schedulerName }}
schedulerName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The fields that all of the chart's containers share, except the name. */}}
{{- define "claviger.container" -}}
{{- $image := .Values.image }}
{{- $version := $image.digest | empty | ternary (print ":" ($image.tag | default .Chart.AppVersion)) (print "@" $image.digest) }}
{{- $restricted := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: "{{ required "set image.repository (doc/administration/kubernetes.md)" $image.repository }}{{ $version }}"
imagePullPolicy: {{ $image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ include "claviger.union" (list $restricted .Values.containerSecurityContext) }}
{{- end }}

{{/*
The spec of a job, up to the fields of its only container; the argument is (list $ COMPONENT).
The checksum makes "kubectl apply" reject a job that exists, instead of leaving new values unapplied.
*/}}
{{- define "claviger.job" -}}
{{- $top := first . -}}
backoffLimit: 1
template:
  metadata:
    {{- include "claviger.podMetadata" (append . (include "claviger.valuesChecksum" $top | fromJson)) | nindent 4 }}
  spec:
    restartPolicy: Never
    {{- include "claviger.pod" $top | nindent 4 }}
    {{- /* Rules that keep the members apart would keep a job away from their volumes. */}}
    affinity: {{ pick ($top.Values.affinity | default dict) "nodeAffinity" | toJson }}
    containers:
    - name: claviger
      {{- include "claviger.container" $top | nindent 6 }}
      resources: {{ toJson $top.Values.jobResources }}
{{- end }}

{{/* A string as an item of "command" or "args", where Kubernetes expands $(...) and turns $$ into $. */}}
{{- define "claviger.literal" -}}
{{ replace "$" "$$" . | toJson }}
{{- end }}

{{/* The command that runs scripts in files/; the argument is (list $ FILE ...).  It needs claviger.scriptEnv. */}}
{{- define "claviger.script" -}}
{{- $files := (first .).Files }}
{{- $text := $files.Get "files/functions" }}
{{- range rest . }}{{ $text = printf "%s\n%s" $text ($files.Get (print "files/" .)) }}{{ end -}}
command:
- bash
- -c
- |
  {{- $text | replace "$" "$$" | trim | nindent 2 }}
- {{ last . }}
{{- end }}

{{- define "claviger.scriptEnv" -}}
{{- $name := include "claviger.name" . -}}
- {name: NAME, value: {{ quote $name }}}
- {name: METADATA, value: {{ include "claviger.createdMetadata" . | include "claviger.literal" }}}
- {{ include "claviger.stateVariable" (list $name "CLUSTER_STATE" "CLAVIGER_INITIAL_CLUSTER_STATE") }}
- {{ include "claviger.stateVariable" (list $name "RESTORE_STARTED" "restore-started") }}
- {{ include "claviger.stateVariable" (list $name "RESTORE_INCOMPLETE" "restore-incomplete") }}
- {{ include "claviger.stateVariable" (list $name "RESTORE_EXPIRED" "restore-expired") }}
- {name: RESTORE_REVISION, value: "{{ int64 .Values.restore.revision }}"}
- {name: REPLICAS, value: "{{ .Values.replicas }}"}
{{- end }}

{{/* A variable that is set if the ConfigMap NAME-state has the key; the argument is (list NAME VARIABLE KEY). */}}
{{- define "claviger.stateVariable" -}}
{name: {{ index . 1 }}, valueFrom: {configMapKeyRef: {name: {{ first . }}-state, key: {{ last . }}, optional: true}}}
{{- end }}

{{/* A list as items of a sequence, each on a new line with this indentation; the argument is (list LIST COLUMNS). */}}
{{- define "claviger.items" -}}
{{- range first . }}{{ toJson . | print "- " | nindent (last $) }}{{ end }}
{{- end }}

{{/* The field envFrom for extraEnvVarsCM and extraEnvVarsSecret of the given values. */}}
{{- define "claviger.envFrom" -}}
envFrom: [
  {{- with .extraEnvVarsCM }}{configMapRef: {name: {{ quote . }}}}, {{ end }}
  {{- with .extraEnvVarsSecret }}{secretRef: {name: {{ quote . }}}}{{ end -}}
]
{{- end }}

{{/* Makes the secrets and ConfigMaps optional that a list of volumes or variables uses.  Changes its argument. */}}
{{- define "claviger.makeOptional" -}}
{{- range $item := . }}
  {{- range $key := list "secret" "configMap" "secretRef" "configMapRef" "secretKeyRef" "configMapKeyRef" }}
    {{- with get $item $key }}{{ $_ := set . "optional" true }}{{ end }}
  {{- end }}
  {{- with $item.projected }}{{ include "claviger.makeOptional" .sources }}{{ end }}
  {{- with $item.valueFrom }}{{ include "claviger.makeOptional" (list .) }}{{ end }}
  {{- include "claviger.makeOptional" $item.env }}
  {{- include "claviger.makeOptional" $item.envFrom }}
{{- end }}
{{- end }}

{{/* The volume of a TLS secret, and its mount; the argument is (list $ SUFFIX). */}}
{{- define "claviger.tlsVolume" -}}
{name: {{ last . }}, secret: {secretName: {{ include "claviger.name" (first .) }}-{{ last . }}, defaultMode: 288}}
{{- end }}
{{- define "claviger.tlsMount" -}}
{name: {{ last . }}, mountPath: /etc/claviger/{{ last . }}, readOnly: true}
{{- end }}

{{/* Gives a pod the credentials of its service account, without automountServiceAccountToken. */}}
{{- define "claviger.accountVolume" -}}
name: account
projected:
  sources:
  - serviceAccountToken: {path: token}
  - configMap: {name: kube-root-ca.crt}
  - downwardAPI:
      items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
{{- end }}
{{- define "claviger.accountMount" -}}
{name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
{{- end }}

{{/*
What the server and clav_restore need to act as a member: its environment, which must follow
CLAVIGER_NAME, its mounts, and all its volumes but "data" and "config".  During a restore no member
runs, and these include the snapshots and the credentials for the API server.
*/}}
{{- define "claviger.memberEnv" -}}
- {name: CLAVIGER_CONFIG_FILE, value: /etc/claviger/config/claviger.conf}
- {name: CLAVIGER_INITIAL_ADVERTISE_PEER_URLS, value: "https://$(CLAVIGER_NAME).{{ include "claviger.domain" . }}:2380"}
- {name: CLAVIGER_ADVERTISE_CLIENT_URLS, value: "https://$(CLAVIGER_NAME).{{ include "claviger.domain" . }}:2379"}
- {name: CLAVIGER_DATA_DIR, value: /var/lib/claviger/data}
{{- include "claviger.items" (list .Values.extraEnvVars 0) }}
{{- end }}

{{- define "claviger.memberMounts" -}}
- {name: data, mountPath: /var/lib/claviger}
- {name: tmp, mountPath: /tmp}
- {name: config, mountPath: /etc/claviger/config, readOnly: true}
- {{ include "claviger.tlsMount" (list . "server") }}
- {{ include "claviger.tlsMount" (list . "peer") }}
{{- if .Values.encryption.existingSecret }}
- {name: encryption, mountPath: /etc/claviger/encryption, readOnly: true}
{{- end }}
{{- if or .Values.serviceAccountLogin.enabled .Values.restore.snapshot }}
- {{ include "claviger.accountMount" . }}
{{- end }}
{{- if .Values.restore.snapshot }}
- {name: snapshots, mountPath: /var/backups/claviger, readOnly: true}
{{- end }}
{{- include "claviger.items" (list .Values.extraVolumeMounts 0) }}
{{- end }}

{{- define "claviger.memberVolumes" -}}
- {name: tmp, emptyDir: {}}
- {{ include "claviger.tlsVolume" (list . "server") }}
- {{ include "claviger.tlsVolume" (list . "peer") }}
{{- with .Values.encryption.existingSecret }}
- {name: encryption, secret: {secretName: {{ quote . }}, defaultMode: 288}}
{{- end }}
{{- if or .Values.serviceAccountLogin.enabled .Values.restore.snapshot }}
- {{ include "claviger.accountVolume" . | indent 2 | trim }}
{{- end }}
{{- $extra := .Values.extraVolumes | default list }}
{{- if and .Values.restore.snapshot .Values.backup.downloadCommand }}
- {name: snapshots, emptyDir: {}}
  {{- $extra = concat $extra (.Values.backup.extraVolumes | default list) | uniq }}
{{- else if .Values.restore.snapshot }}
- {name: snapshots, persistentVolumeClaim: {claimName: {{ required "restore.snapshot needs backup.existingClaim or backup.downloadCommand" .Values.backup.existingClaim | quote }}}}
{{- end }}
{{- include "claviger.items" (list $extra 0) }}
{{- end }}

{{/*
The service account of a job that acts as a member, if the values provide one.  An account that the
chart creates does not qualify, because the check may run before it exists.
*/}}
{{- define "claviger.memberJobAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- if and .Values.restore.snapshot .Values.backup.serviceAccountName }}
  {{- .Values.backup.serviceAccountName }}
{{- else if not (dig "create" true $account) }}
  {{- $account.name | default (include "claviger.name" .) }}
{{- end }}
{{- end }}

{{/* The init containers of a pod that acts as a member.  Only the download sees the credentials of the backup. */}}
{{- define "claviger.memberInitContainers" -}}
initContainers:
{{- include "claviger.items" (list .Values.initContainers 0) }}
{{- if and .Values.restore.snapshot .Values.backup.downloadCommand }}
- name: download
  {{- include "claviger.container" . | nindent 2 }}
  resources: {{ toJson .Values.jobResources }}
  command: [bash, -e, -o, pipefail, -c, {{ include "claviger.literal" .Values.backup.downloadCommand }}, download-command]
  args: [{{ include "claviger.literal" .Values.restore.snapshot }}, /var/backups/claviger/downloaded]
  {{- include "claviger.envFrom" .Values.backup | nindent 2 }}
  env: {{ .Values.backup.extraEnvVars | default list | toJson }}
  volumeMounts:
  - {name: snapshots, mountPath: /var/backups/claviger}
  - {name: tmp, mountPath: /tmp}
  {{- include "claviger.items" (list .Values.backup.extraVolumeMounts 2) }}
{{- end }}
{{- end }}

{{/* The arguments of clav_restore.  A new token gives the cluster a new id, even from the same snapshot. */}}
{{- define "claviger.restoreArgs" -}}
{{- $file := empty .Values.backup.downloadCommand | ternary (printf "%s/%s" (include "claviger.name" .) .Values.restore.snapshot) "downloaded" }}
{{- $token := print "--initial-cluster-token=restore-" (int64 .Values.restore.revision) }}
{{- concat (list (print "/var/backups/claviger/" $file) "--replace" $token) .Values.restore.options | toJson }}
{{- end }}

{{/* Identifies a restore.  The number of members is part of the restored data. */}}
{{- define "claviger.restoreId" -}}
{{ list .Values.restore.snapshot (int64 .Values.restore.revision) .Values.restore.options (int .Values.replicas) | toJson | sha256sum }}
{{- end }}
