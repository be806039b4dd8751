apiVersion: v1
kind: ConfigMap
metadata:
  {{- /* Argo CD does not compare hooks, so it would not notice a change that affects only a job. */}}
  {{- include "claviger.metadata" (list . "-config" (dict "annotations" (include "claviger.valuesChecksum" . | fromJson))) | nindent 2 }}
data:
  {{- include "claviger.config" . | trim | nindent 2 }}
