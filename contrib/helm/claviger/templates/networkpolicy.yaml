{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled }}
{{- $members := dict "podSelector" (dict "matchLabels" (include "claviger.memberLabels" . | fromYaml)) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "claviger.metadata" (list . "") | nindent 2 }}
spec:
  podSelector: {{ toJson $members.podSelector }}
  ingress:
  - ports: [{port: 2380}]
    from: [{{ toJson $members }}]
  # 2377 is the usual port of the web console, if the settings turn it on.
  - ports: [{port: 2377}, {port: 2378}, {port: 2379}, {port: 2381}{{ if .Values.service.proxyProtocolFrom }}, {port: 2479}{{ end }}]
    {{- if not (dig "allowExternal" true $policy) }}
    from:
    - podSelector: {matchLabels: {{ include "claviger.labels" . | fromYaml | toJson }}}
    - podSelector: {matchLabels: { {{- include "claviger.name" . }}-client: "true"}}
    {{- if or $policy.ingressNSMatchLabels $policy.ingressNSPodMatchLabels }}
    - podSelector: {matchLabels: {{ $policy.ingressNSPodMatchLabels | default dict | toJson }}}
      {{- with $policy.ingressNSMatchLabels }}
      namespaceSelector: {matchLabels: {{ toJson . }}}
      {{- end }}
    {{- end }}
    {{- end }}
  {{- with .Values.service.proxyProtocolFrom }}
  - ports: [{port: 2479}]
    from:
    {{- range . }}
    - ipBlock: {cidr: {{ quote . }}}
    {{- end }}
  {{- end }}
  {{- include "claviger.items" (list $policy.extraIngress 2) }}
  {{- if include "claviger.restrictsEgress" . }}
  policyTypes: [Ingress, Egress]
  egress:
  - ports: [{port: 2380}]
    to: [{{ toJson $members }}]
  {{- include "claviger.commonEgress" (list . .Values.serviceAccountLogin.enabled) | nindent 2 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "claviger.metadata" (list . "-jobs") | nindent 2 }}
spec:
  {{- include "claviger.jobPolicy" . | nindent 2 }}
  {{- else }}
  policyTypes: [Ingress]
  {{- end }}
{{- end }}

{{- define "claviger.restrictsEgress" -}}
{{ if and .Values.networkPolicy.enabled (not (dig "allowExternalEgress" true .Values.networkPolicy)) }}true{{ end }}
{{- end }}

{{- /* The rules for DNS, the API server and extraEgress; the argument is (list $ NEEDS_API_SERVER). */}}
{{- define "claviger.commonEgress" -}}
{{- $policy := (first .).Values.networkPolicy -}}
- ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
{{- if last . }}
# No selector matches the API server, and its address differs among clusters.
- ports: [{port: 443}, {port: 6443}]
{{- end }}
{{- include "claviger.items" (list $policy.extraEgress 0) }}
{{- end }}

{{- define "claviger.jobPolicy" -}}
podSelector:
  matchLabels: {{ include "claviger.labels" . | fromYaml | toJson }}
  matchExpressions: [{key: app.kubernetes.io/component, operator: NotIn, values: [member]}]
policyTypes: [Ingress, Egress]
egress:
- ports: [{port: 2378}, {port: 2379}, {port: 2479}]
  to: [{podSelector: {matchLabels: {{ include "claviger.memberLabels" . | fromYaml | toJson }}}}]
{{ include "claviger.commonEgress" (list . true) }}
{{- end }}
