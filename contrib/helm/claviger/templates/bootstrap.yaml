{{- /*
The members may found a cluster only until this ConfigMap exists, which is after the job below has
reached the cluster.  A pod reads it whenever its container starts, so no restart is needed.

It outlives the release, like the volumes.  If "helm install" finds it, the volumes may have been
deleted on purpose, so a second hook resets it.  A tool that only renders the chart never finds it.
*/}}
{{- $states := dict "post-install,post-upgrade" "existing" }}
{{- if and .Release.IsInstall (lookup "v1" "ConfigMap" .Release.Namespace (print (include "claviger.name" .) "-state")) }}
  {{- $_ := set $states "pre-install" "auto" }}
{{- end }}
{{- range $hook, $state := $states }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "claviger.metadata" (list $ "-state") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-weight: {{ eq $state "auto" | ternary -100 100 | quote }}
data:
  CLAVIGER_INITIAL_CLUSTER_STATE: {{ $state }}
{{- end }}
{{- if not .Values.restore.snapshot }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list . "-permissions") | nindent 2 }}
  {{- include "claviger.hook" (list "post-install,post-upgrade" 0) | nindent 2 }}
spec:
  activeDeadlineSeconds: 3600
  {{- include "claviger.job" . | nindent 2 }}
        command:
        - bash
        - -c
        # libpq needs the chain up to the root CA.  The status 2 means that there is no connection yet.
        - |
          cat /etc/claviger/root/{ca,tls}.crt >$PGSSLROOTCERT
          until clavsql "$@" -w -h {{ include "claviger.service" . }}; do
              [ $? = 2 ] || exit 1
              sleep 2
          done
        - permissions
        {{- if or .Values.permissions .Values.backup.existingClaim }}
        args: [apply, /etc/claviger/permissions/permissions.sql]
        {{- else }}
        args: [-c, SELECT name FROM members]
        {{- end }}
        env:
        - {name: PGSSLMODE, value: verify-full}
        - {name: PGSSLROOTCERT, value: /tmp/trusted.crt}
        - {name: PGSSLCERT, value: /etc/claviger/root/tls.crt}
        - {name: PGSSLKEY, value: /etc/claviger/root/tls.key}
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
        - {{ include "claviger.tlsMount" (list . "root") }}
        - {name: permissions, mountPath: /etc/claviger/permissions, readOnly: true}
      volumes:
      - {name: tmp, emptyDir: {}}
      - {{ include "claviger.tlsVolume" (list . "root") }}
      - {name: permissions, configMap: {name: {{ include "claviger.name" . }}-permissions}}
---
# A hook like its job, because a pod might otherwise get the kubelet's copy of an earlier version.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "claviger.metadata" (list . "-permissions") | nindent 2 }}
  {{- include "claviger.hook" (list "post-install,post-upgrade" -1) | nindent 2 }}
data:
  {{- $backup := empty .Values.backup.existingClaim | ternary "" "MANAGE USERS LIKE 'backup'; CREATE USER backup IN ROLE clav_snapshot; " }}
  permissions.sql: {{ print $backup (.Values.permissions | default "") | toJson }}
{{- end }}
