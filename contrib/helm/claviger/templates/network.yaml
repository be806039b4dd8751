{{- $service := .Values.service }}
{{- $isExternal := ne $service.type "ClusterIP" }}
{{- $trafficPolicy := $service.externalTrafficPolicy }}
{{- /* With "Cluster", headers would come from the nodes' addresses, which anyone can borrow through the node port. */}}
{{- if and $isExternal $service.proxyProtocolFrom }}
  {{- if eq ($trafficPolicy | default "") "Cluster" }}
    {{- fail "service.proxyProtocolFrom needs service.externalTrafficPolicy=Local" }}
  {{- end }}
  {{- $trafficPolicy = "Local" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "claviger.metadata" (list . "" (pick $service "labels" "annotations")) | nindent 2 }}
spec:
  type: {{ $service.type }}
  {{- if and $isExternal $trafficPolicy }}
  externalTrafficPolicy: {{ $trafficPolicy }}
  {{- end }}
  {{- if eq $service.type "LoadBalancer" }}
  {{- range $key, $value := pick $service "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "claviger.memberLabels" . | nindent 4 }}
  ports:
  - name: client
    port: 2379
    targetPort: {{ empty $service.proxyProtocolFrom | ternary 2379 "proxy" }}
    {{- with and $isExternal (dig "nodePorts" "client" "" $service) }}
    nodePort: {{ int . }}
    {{- end }}
  {{- if not $isExternal }}
  - {name: console, port: 2378}
  {{- end }}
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
  - {name: console, port: 2378}
  - {name: peer, port: 2380}
  - {name: metrics, port: 2381}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "claviger.metadata" (list . "" (pick .Values.serviceMonitor "labels")) | nindent 2 }}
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
    {{- $chart := include "claviger.chartName" . }}
    - {action: replace, targetLabel: job, replacement: "claviger/{{ .Release.Namespace }}/{{ .Release.Name }}{{ if ne $chart "claviger" }}/{{ $chart }}{{ end }}"}
{{- end }}
