{{- if eq .Values.tls.source "chart" }}
{{- $name := include "claviger.name" . }}
{{- $hosts := include "claviger.serverHosts" . | fromJson }}
{{- $hook := dict "component" "certificates" "hook" "pre-install,pre-upgrade" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "claviger.metadata" (list . "-certificates" (set $hook "weight" -5)) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "claviger.metadata" (list . "-certificates" (set $hook "weight" -5)) | nindent 2 }}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- apiGroups: [""]
  resources: [secrets]
  verbs: [get]
  resourceNames:
  {{- range list "ca" "peer-ca" "server" "peer" "root" "backup" }}
  - {{ $name }}-{{ . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "claviger.metadata" (list . "-certificates" (set $hook "weight" -4)) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-certificates}
subjects:
- {kind: ServiceAccount, name: {{ $name }}-certificates, namespace: {{ quote .Release.Namespace }}}
---
{{- if include "claviger.restrictsEgress" . }}
# The policy of the other jobs does not exist yet when this one first runs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "claviger.metadata" (list . "-certificates" (set $hook "weight" -4)) | nindent 2 }}
spec:
  {{- include "claviger.jobPolicy" . | nindent 2 }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list . "-certificates" (set $hook "weight" -3)) | nindent 2 }}
spec:
  activeDeadlineSeconds: 600
  {{- include "claviger.job" (list . "certificates") | nindent 2 }}
        {{- include "claviger.script" (list . "issue-certificates") | nindent 8 }}
        env:
        {{- include "claviger.scriptEnv" . | nindent 8 }}
        - {name: SERVER_HOSTS, value: "DNS:{{ join ",DNS:" $hosts.dns }},IP:{{ join ",IP:" $hosts.ip }}"}
        - {name: PEER_HOSTS, value: "DNS:*.{{ include "claviger.domain" . }}"}
        - {name: ISSUE_MISSING, value: {{ quote .Values.tls.issueMissing }}}
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
        - {{ include "claviger.accountMount" . }}
      serviceAccountName: {{ $name }}-certificates
      volumes:
      - {name: tmp, emptyDir: {medium: Memory}}
      - {{ include "claviger.accountVolume" . | indent 8 | trim }}
{{- end }}
