{{- $name := include "claviger.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "claviger.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ if .Values.restore.snapshot }}0{{ else }}{{ .Values.replicas }}{{ end }}
  # The first member does not become ready alone.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "claviger.memberLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "claviger.memberLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # A change of settings or rules restarts the members, one at a time.  The list of
        # members is left out, because only a member without data reads it.
        checksum/config: {{ regexReplaceAll "initial_cluster = .*" (include "claviger.config" .) "" | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "claviger.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "claviger.memberLabels" . | fromYaml)) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $apart }}}]
          {{- end }}
      containers:
      - {{ include "claviger.container" . | indent 8 | trim }}
        command: [claviger]
        envFrom:
        - configMapRef: {name: {{ $name }}-state, optional: true}
        env:
        - {name: CLAVIGER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- include "claviger.memberEnv" . | nindent 8 }}
        - {name: ETCDCTL_ENDPOINTS, value: "unix:///tmp/claviger.sock"}
        ports:
        - {name: console, containerPort: 2378}
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        # The port is closed while a member waits for the others, or loads or fetches its data.
        startupProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 2
          timeoutSeconds: 10
          failureThreshold: 900
        # The server itself replaces a stalled process within a minute.
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          timeoutSeconds: 10
          failureThreshold: 8
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 3
          timeoutSeconds: 10
        lifecycle:
          # Let the service stop sending new connections first.
          preStop:
            exec: {command: [sleep, "5"]}
        resources: {{ toJson .Values.resources }}
        volumeMounts:
        {{- include "claviger.memberMounts" . | nindent 8 }}
      volumes:
      - {name: config, configMap: {name: {{ $name }}-config}}
      {{- include "claviger.memberVolumes" . | nindent 6 }}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.persistence.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests: {storage: {{ quote .Values.persistence.size }}}
---
# It needs no role: every service account may read the public keys of the API server.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "claviger.metadata" (list . "") | nindent 2 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "claviger.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "claviger.memberLabels" . | nindent 6 }}
