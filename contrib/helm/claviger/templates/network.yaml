apiVersion: v1
kind: Service
metadata:
  {{- include "claviger.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "claviger.memberLabels" . | nindent 4 }}
  ports:
  - {name: client, port: 2379}
  - {name: console, port: 2378}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "claviger.metadata" (list . "-members") | nindent 2 }}
spec:
  clusterIP: None
  # The members must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "claviger.memberLabels" . | nindent 4 }}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
  - {name: metrics, port: 2381}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "claviger.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "claviger.memberLabels" . | nindent 6 }}
  ingress:
  # 2377 is the usual port of the web console, if the settings turn it on.
  - ports: [{port: 2377}, {port: 2378}, {port: 2379}, {port: 2381}]
  - ports: [{port: 2380}]
    from:
    - podSelector:
        matchLabels:
          {{- include "claviger.memberLabels" . | nindent 10 }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "claviger.metadata" (list . "") | nindent 2 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # Both services match, but only that of the members has the port.
  selector:
    matchLabels:
      {{- include "claviger.labels" . | nindent 6 }}
  endpoints:
  - port: metrics
    interval: {{ quote .Values.serviceMonitor.interval }}
    # The alert rules expect one job for each cluster, whose name begins with "claviger".
    relabelings:
    - {action: replace, targetLabel: job, replacement: "claviger/{{ .Release.Namespace }}/{{ .Release.Name }}"}
{{- end }}
