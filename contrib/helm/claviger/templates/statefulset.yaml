{{- $name := include "claviger.name" . }}
{{- $account := .Values.serviceAccount | default dict }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- $restore := empty .Values.restore.snapshot | ternary dict (dict "restore-id" (include "claviger.restoreId" .)) }}
  {{- include "claviger.metadata" (list . "" (dict "annotations" $restore)) | nindent 2 }}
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
      {{- /*
      A change of settings or rules restarts the members, one at a time.  The list of
      members is left out, because only a member without data reads it.
      */}}
      {{- $checksum := regexReplaceAll "initial_cluster = .*" (include "claviger.config" .) "" | sha256sum }}
      {{- include "claviger.podMetadata" (list . "member" (dict "checksum/config" $checksum)) | nindent 6 }}
    spec:
      {{- include "claviger.pod" . | nindent 6 }}
      serviceAccountName: {{ $account.name | default $name | quote }}
      topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "claviger.memberLabels" . | fromYaml)) }}
      {{- $spread := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $apart)) }}
      {{- if eq .Values.antiAffinity "required" }}
        {{- $spread = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart) }}
      {{- end }}
      affinity: {{ include "claviger.union" (list (dict "podAntiAffinity" $spread) .Values.affinity) }}
      {{- if and .Values.initContainers (not .Values.restore.snapshot) }}
      {{- include "claviger.memberInitContainers" . | nindent 6 }}
      {{- end }}
      containers:
      - name: claviger
        {{- include "claviger.container" . | nindent 8 }}
        # A rollback, or a tool that ignores the check, may start the members in the middle of a restore.
        # Once a member has run, its volume no longer contains just the restored snapshot.
        command:
        - bash
        - -ec
        - |
          [ -z "$RESTORE_INCOMPLETE" ] || { echo "$RESTORE_INCOMPLETE" >&2; exit 1; }
          rm -f /var/lib/claviger/restored
          exec claviger
        {{- include "claviger.envFrom" .Values | nindent 8 }}
        env:
        - {{ include "claviger.stateVariable" (list $name "CLAVIGER_INITIAL_CLUSTER_STATE" "CLAVIGER_INITIAL_CLUSTER_STATE") }}
        - {{ include "claviger.stateVariable" (list $name "RESTORE_INCOMPLETE" "restore-incomplete") }}
        - {name: CLAVIGER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- include "claviger.memberEnv" . | nindent 8 }}
        - {name: ETCDCTL_ENDPOINTS, value: "unix:///tmp/claviger.sock"}
        ports:
        - {name: console, containerPort: 2378}
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        {{- if .Values.service.proxyProtocolFrom }}
        - {name: proxy, containerPort: 2479}
        {{- end }}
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
      {{- include "claviger.items" (list .Values.sidecars 6) }}
      volumes:
      - {name: config, configMap: {name: {{ $name }}-config}}
      {{- include "claviger.memberVolumes" . | nindent 6 }}
  {{- /* Kubernetes does not let an upgrade change these, so they do not get commonLabels. */}}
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
{{- if dig "create" true $account }}
---
# It needs no role: every service account may read the public keys of the API server.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata := include "claviger.metadata" (list . "" (pick $account "annotations")) | fromYaml }}
  {{- set $metadata "name" ($account.name | default $name) | toYaml | nindent 2 }}
{{- end }}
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
