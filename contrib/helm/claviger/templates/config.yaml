apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "claviger.metadata" (list . "-config") | nindent 2 }}
data:
  {{- include "claviger.config" . | trim | nindent 2 }}
