{{- /*
The jobs keep what no rendering can know in the ConfigMap NAME-state, which is not rendered itself:

  CLAVIGER_INITIAL_CLUSTER_STATE  "existing" once the cluster has responded; the members may found
                                  a cluster only before that
  restore-started                 restore.revision of the last restore that has touched a volume
  restored-N                      the ID of the restore that the volume of member N contains
  restore-incomplete              an error message, from the first change to a volume until all
                                  volumes contain the same restore; no member starts meanwhile
  restore-expired                 the highest restore.revision that can no longer confirm a restore

A pod reads it whenever its container starts, so no restart is needed.
*/}}
{{- $name := include "claviger.name" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "claviger.metadata" (list . "-state") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "claviger.metadata" (list . "-state") | nindent 2 }}
rules:
- {apiGroups: [""], resources: [configmaps], verbs: [get], resourceNames: [{{ $name }}-config]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ $name }}]}
# "delete" is for clusters that require it of anyone who sets an owner.
- {apiGroups: [""], resources: [configmaps], verbs: [create, patch, delete], resourceNames: [{{ $name }}-state]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "claviger.metadata" (list . "-state") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-state}
subjects:
- {kind: ServiceAccount, name: {{ include "claviger.stateAccount" . | quote }}, namespace: {{ quote .Release.Namespace }}}
{{- if not .Values.restore.snapshot }}
{{- $hook := dict "component" "permissions" "hook" "post-install,post-upgrade" }}
{{- $backup := include "claviger.hasBackup" . | empty | ternary "" "MANAGE USERS LIKE 'backup'; CREATE USER backup IN ROLE clav_snapshot; " }}
{{- $permissions := print $backup (.Values.permissions | default "") }}
---
# A hook like its job, because a pod might otherwise get the kubelet's copy of an earlier version.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "claviger.metadata" (list . "-permissions" (set $hook "weight" -1)) | nindent 2 }}
data:
  permissions.sql: {{ toJson $permissions }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list . "-permissions" (set $hook "weight" 0)) | nindent 2 }}
spec:
  activeDeadlineSeconds: 3600
  {{- include "claviger.job" (list . "permissions") | nindent 2 }}
        {{- include "claviger.script" (list . "apply-permissions") | nindent 8 }}
        {{- if $permissions }}
        args: [apply, /etc/claviger/permissions/permissions.sql]
        {{- end }}
        env:
        {{- include "claviger.scriptEnv" . | nindent 8 }}
        - name: HOSTS
          {{- if eq .Values.service.type "ClusterIP" }}
          value: {{ include "claviger.service" . }}
          {{- else }}
          value: {{ include "claviger.endpoints" . | replace "https://" "" | replace ":2379" "" | replace "," " " }}
          {{- end }}
        - {name: PGCONNECT_TIMEOUT, value: "30"}
        - {name: PGSSLMODE, value: verify-full}
        - {name: PGSSLROOTCERT, value: /tmp/trusted.crt}
        - {name: PGSSLCERT, value: /etc/claviger/root/tls.crt}
        - {name: PGSSLKEY, value: /etc/claviger/root/tls.key}
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
        - {{ include "claviger.tlsMount" (list . "root") }}
        - {{ include "claviger.accountMount" . }}
        - {name: permissions, mountPath: /etc/claviger/permissions, readOnly: true}
      serviceAccountName: {{ include "claviger.stateAccount" . | quote }}
      volumes:
      - {name: tmp, emptyDir: {}}
      - {{ include "claviger.tlsVolume" (list . "root") }}
      - {{ include "claviger.accountVolume" . | indent 8 | trim }}
      - {name: permissions, configMap: {name: {{ $name }}-permissions}}
{{- end }}

{{- /* The service account that may write the state. */}}
{{- define "claviger.stateAccount" -}}
{{ and .Values.restore.snapshot (include "claviger.memberJobAccount" .) | default (print (include "claviger.name" .) "-state") }}
{{- end }}
