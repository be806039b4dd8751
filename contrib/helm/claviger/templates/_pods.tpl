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
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "claviger.container" -}}
name: claviger
image: "{{ required "set image.repository (doc/kubernetes.md)" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The spec of a job, up to the fields of its only container. */}}
{{- define "claviger.job" -}}
backoffLimit: 1
template:
  metadata:
    labels:
      {{- include "claviger.labels" . | nindent 6 }}
      {{- with .Values.podLabels }}{{ toYaml . | nindent 6 }}{{ end }}
    annotations: {{ toJson .Values.podAnnotations }}
  spec:
    restartPolicy: Never
    {{- include "claviger.pod" . | nindent 4 }}
    containers:
    - {{ include "claviger.container" . | indent 6 | trim }}
      resources: {{ toJson .Values.jobResources }}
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
runs, and these include the snapshots.
*/}}
{{- define "claviger.memberEnv" -}}
- {name: CLAVIGER_CONFIG_FILE, value: /etc/claviger/config/claviger.conf}
- {name: CLAVIGER_INITIAL_ADVERTISE_PEER_URLS, value: "https://$(CLAVIGER_NAME).{{ include "claviger.domain" . }}:2380"}
- {name: CLAVIGER_ADVERTISE_CLIENT_URLS, value: "https://$(CLAVIGER_NAME).{{ include "claviger.domain" . }}:2379"}
- {name: CLAVIGER_DATA_DIR, value: /var/lib/claviger/data}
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
{{- if .Values.serviceAccountLogin.enabled }}
- {{ include "claviger.accountMount" . }}
{{- end }}
{{- if .Values.restore.snapshot }}
- {name: snapshots, mountPath: /var/backups/claviger, readOnly: true}
{{- end }}
{{- range .Values.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "claviger.memberVolumes" -}}
- {name: tmp, emptyDir: {}}
- {{ include "claviger.tlsVolume" (list . "server") }}
- {{ include "claviger.tlsVolume" (list . "peer") }}
{{- with .Values.encryption.existingSecret }}
- {name: encryption, secret: {secretName: {{ quote . }}, defaultMode: 288}}
{{- end }}
{{- if .Values.serviceAccountLogin.enabled }}
- {{ include "claviger.accountVolume" . | indent 2 | trim }}
{{- end }}
{{- if .Values.restore.snapshot }}
- {name: snapshots, persistentVolumeClaim: {claimName: {{ required "restore.snapshot needs backup.existingClaim" .Values.backup.existingClaim | quote }}}}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The arguments of clav_restore.  A new token gives the cluster a new id, even from the same snapshot. */}}
{{- define "claviger.restoreArgs" -}}
{{- $file := printf "/var/backups/claviger/%s/%s" (include "claviger.name" .) .Values.restore.snapshot }}
{{- concat (list $file "--replace" (print "--initial-cluster-token=restore-" .Release.Revision)) .Values.restore.options | toJson }}
{{- end }}
