{{/* Begins the name of every object.  The limit leaves room for the suffixes that Kubernetes adds. */}}
{{- define "claviger.name" -}}
{{ contains "claviger" .Release.Name | ternary .Release.Name (print .Release.Name "-claviger") | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* The host name of the service for clients. */}}
{{- define "claviger.service" -}}
{{ include "claviger.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The domain in which each member has the name of its pod. */}}
{{- define "claviger.domain" -}}
{{ include "claviger.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The client URLs of all members, with commas. */}}
{{- define "claviger.endpoints" -}}
{{- range $i := until (int .Values.replicas) -}}
{{ if $i }},{{ end }}https://{{ include "claviger.name" $ }}-{{ $i }}.{{ include "claviger.domain" $ }}:2379
{{- end }}
{{- end }}

{{/* The names and addresses in the certificate of the client port, as the JSON object {dns, ip}. */}}
{{- define "claviger.serverHosts" -}}
{{- $name := include "claviger.name" . }}
{{- $hosts := dict "dns" (list "localhost") "ip" (list "127.0.0.1") }}
{{- $all := .Values.tls.extraHosts }}
{{- range $service := list $name (printf "*.%s-members" $name) }}
  {{- $qualified := printf "%s.%s" $service $.Release.Namespace }}
  {{- $all = concat $all (list $service $qualified (print $qualified ".svc") (print $qualified ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- range $all }}
  {{- $kind := regexMatch "^[0-9.]+$|:" . | ternary "ip" "dns" }}
  {{- $_ := set $hosts $kind (append (get $hosts $kind) .) }}
{{- end }}
{{- toJson $hosts }}
{{- end }}

{{- define "claviger.labels" -}}
app.kubernetes.io/name: claviger
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the members, but not the pods of jobs. */}}
{{- define "claviger.memberLabels" -}}
{{ include "claviger.labels" . }}
app.kubernetes.io/component: member
{{- end }}

{{/* The metadata of an object; the argument is (list $ SUFFIX). */}}
{{- define "claviger.metadata" -}}
{{- $top := first . -}}
name: {{ include "claviger.name" $top }}{{ last . }}
namespace: {{ $top.Release.Namespace | quote }}
labels:
  {{- include "claviger.labels" $top | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $top.Release.Service }}
{{- end }}

{{/* Makes an object a hook; the argument is (list PHASES WEIGHT).  A job that fails stays, for its log. */}}
{{- define "claviger.hook" -}}
annotations:
  helm.sh/hook: {{ first . }}
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
