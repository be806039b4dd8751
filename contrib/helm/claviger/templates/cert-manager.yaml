{{- if eq .Values.tls.source "cert-manager" }}
{{- $name := include "claviger.name" . }}
{{- $hosts := include "claviger.serverHosts" . | fromJson }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "claviger.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- /* The members always have a CA of their own, so that no client can pass for a member. */}}
{{- range $ca := empty .Values.tls.issuerRef | ternary (list "-ca" "-peer-ca") (list "-peer-ca") }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "claviger.metadata" (list $ $ca) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}{{ $ca }}
  secretName: {{ $name }}{{ $ca }}
  secretTemplate: {{ include "claviger.createdMetadata" $ }}
  duration: 87600h
  # A new key would invalidate all certificates at once.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "claviger.metadata" (list $ $ca) | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}{{ $ca }}}
{{- end }}
{{- range $leaf := list "server" "peer" "root" "backup" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "claviger.metadata" (list $ (print "-" $leaf)) | nindent 2 }}
spec:
  commonName: {{ $leaf }}
  secretName: {{ $name }}-{{ $leaf }}
  secretTemplate: {{ include "claviger.createdMetadata" $ }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  {{- if eq $leaf "peer" }}
  issuerRef: {kind: Issuer, name: {{ $name }}-peer-ca}
  usages: [digital signature, server auth, client auth]
  dnsNames: ["*.{{ include "claviger.domain" $ }}"]
  {{- else }}
  issuerRef: {{ $.Values.tls.issuerRef | default (dict "kind" "Issuer" "name" (print $name "-ca")) | toJson }}
  {{- if eq $leaf "server" }}
  usages: [digital signature, server auth]
  dnsNames: {{ toJson $hosts.dns }}
  ipAddresses: {{ toJson $hosts.ip }}
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
