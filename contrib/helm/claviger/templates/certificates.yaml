{{- if eq .Values.tls.source "chart" }}
{{- $name := include "claviger.name" . }}
{{- $hosts := include "claviger.serverHosts" . | fromJson }}
{{- $before := "pre-install,pre-upgrade" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "claviger.metadata" (list . "-certificates") | nindent 2 }}
  {{- include "claviger.hook" (list $before -3) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "claviger.metadata" (list . "-certificates") | nindent 2 }}
  {{- include "claviger.hook" (list $before -3) | nindent 2 }}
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
  {{- include "claviger.metadata" (list . "-certificates") | nindent 2 }}
  {{- include "claviger.hook" (list $before -2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-certificates}
subjects:
- {kind: ServiceAccount, name: {{ $name }}-certificates, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list . "-certificates") | nindent 2 }}
  {{- include "claviger.hook" (list $before -1) | nindent 2 }}
spec:
  {{- include "claviger.job" . | nindent 2 }}
        command:
        - bash
        - -c
        # Kubernetes would expand $(...), and turns $$ back into $.
        - |
          {{- .Files.Get "files/issue-certificates" | replace "$" "$$" | nindent 10 }}
        envFrom:
        - configMapRef: {name: {{ $name }}-state, optional: true}
        env:
        - {name: NAME, value: {{ $name }}}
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
