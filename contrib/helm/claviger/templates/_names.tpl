{{/* The name of the chart, which is its alias in a parent chart. */}}
{{- define "claviger.chartName" -}}
{{ .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" }}
{{- end }}

{{/*
Begins the name of every object.  The limit leaves room for the suffixes that Kubernetes adds.
An alias is appended even if the name of the release contains it, because that may contain two.
*/}}
{{- define "claviger.name" -}}
{{- $chart := include "claviger.chartName" . }}
{{- $name := printf "%s-%s" .Release.Name $chart }}
{{- if and (contains $chart .Release.Name) (or .Values.nameOverride (eq $chart "claviger" .Release.Name)) }}
  {{- $name = .Release.Name }}
{{- end }}
{{- if gt (len $name) 40 }}
  {{- $name = printf "%s-%s" (trunc 31 $name | trimAll "-.") (sha256sum $name | trunc 8) }}
{{- end }}
{{- .Values.fullnameOverride | default $name }}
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

{{/* Selects all pods of the release.  Kubernetes does not let an upgrade change these labels. */}}
{{- define "claviger.labels" -}}
app.kubernetes.io/name: {{ include "claviger.chartName" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the members, but not the pods of jobs. */}}
{{- define "claviger.memberLabels" -}}
{{ include "claviger.labels" . }}
app.kubernetes.io/component: member
{{- end }}

{{/* The union of a list of maps, any of which may be missing, as JSON.  Later maps take precedence. */}}
{{- define "claviger.union" -}}
{{- $union := dict }}
{{- range . }}
  {{- range $key, $value := . }}{{ $_ := set $union $key $value }}{{ end }}
{{- end }}
{{- toJson $union }}
{{- end }}

{{/*
The metadata of an object.  The argument is (list $ SUFFIX) or (list $ SUFFIX OPTIONS), with these options:

  component, labels, annotations
  hook, weight    Helm's phases, and the order within them.  A job that fails stays, for its log.

For Argo CD, a hook belongs to the phase Sync: in an earlier wave than the members if it precedes
them under Helm, and otherwise in the same one.  PreSync would precede everything that a parent
chart provides, and PostSync would wait for applications that are waiting for the job.
*/}}
{{- define "claviger.metadata" -}}
{{- $top := first . }}
{{- $options := append . dict | rest | rest | first }}
{{- $labels := include "claviger.labels" $top | fromYaml | merge (dict "app.kubernetes.io/managed-by" $top.Release.Service) }}
{{- with $options.component }}{{ $_ := set $labels "app.kubernetes.io/component" . }}{{ end }}
{{- $hook := dict }}
{{- with $options.hook }}
  {{- $wave := get ($top.Values.commonAnnotations | default dict) "argocd.argoproj.io/sync-wave" }}
  {{- $hook = dict
    "helm.sh/hook" .
    "helm.sh/hook-weight" (toString $options.weight)
    "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded"
    "argocd.argoproj.io/hook" "Sync"
    "argocd.argoproj.io/sync-wave" (hasPrefix "pre-" . | ternary $options.weight 0 | add $wave | toString)
    "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation,HookSucceeded" }}
{{- end -}}
name: "{{ include "claviger.name" $top }}{{ index . 1 }}"
namespace: {{ $top.Release.Namespace | quote }}
labels: {{ include "claviger.union" (list $top.Values.commonLabels $options.labels $labels) }}
annotations: {{ include "claviger.union" (list $top.Values.commonAnnotations $options.annotations $hook) }}
{{- end }}

{{/*
The labels and annotations of objects that the chart causes to be created, but does not render, as
JSON.  Argo CD would take an object with the label of the instance for its own, and prune it.
*/}}
{{- define "claviger.createdMetadata" -}}
{{- $labels := omit (.Values.commonLabels | default dict) "app.kubernetes.io/instance" }}
{{- dict "labels" $labels "annotations" (.Values.commonAnnotations | default dict) | toJson }}
{{- end }}

{{/* An annotation that changes with any value, as JSON. */}}
{{- define "claviger.valuesChecksum" -}}
{"checksum/values": "{{ toJson .Values | sha256sum }}"}
{{- end }}
