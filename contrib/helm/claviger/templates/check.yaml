{{- /*
Before an upgrade changes anything, a job checks the new settings with the new image.  Otherwise a
mistake would reach the files of all members, and stop each one at its next start.  The job also
refuses to stop members that still belong to the cluster, and tries a restore on a directory of its own.
*/}}
{{- $name := include "claviger.name" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "claviger.metadata" (list . "-check") | nindent 2 }}
  {{- include "claviger.hook" (list "pre-upgrade" 0) | nindent 2 }}
data:
  {{- include "claviger.config" . | trim | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "claviger.metadata" (list . "-check") | nindent 2 }}
  {{- include "claviger.hook" (list "pre-upgrade" 1) | nindent 2 }}
spec:
  {{- include "claviger.job" . | nindent 2 }}
        {{- if .Values.restore.snapshot }}
        command: [bash, -c, 'claviger --check && exec clav_restore "$@"', check]
        args: {{ include "claviger.restoreArgs" . }}
        {{- else }}
        command:
        - bash
        - -c
        # A cluster that does not answer may need this upgrade to be repaired.
        - |
          claviger --check || exit
          mapfile -t members < <(etcdctl member list)
          if [ ${#members[@]} -gt {{ .Values.replicas }} ]; then
              echo "the cluster has ${#members[@]} members; remove the last ones before you lower replicas" >&2
              exit 1
          fi
        {{- end }}
        env:
        - {name: CLAVIGER_NAME, value: {{ $name }}-0}
        {{- include "claviger.memberEnv" . | nindent 8 }}
        - {name: ETCDCTL_ENDPOINTS, value: "https://{{ include "claviger.service" . }}:2379"}
        - {name: ETCDCTL_CACERT, value: /etc/claviger/root/ca.crt}
        - {name: ETCDCTL_CERT, value: /etc/claviger/root/tls.crt}
        - {name: ETCDCTL_KEY, value: /etc/claviger/root/tls.key}
        - {name: ETCDCTL_DIAL_TIMEOUT, value: 10s}
        - {name: ETCDCTL_COMMAND_TIMEOUT, value: 10s}
        volumeMounts:
        - {{ include "claviger.tlsMount" (list . "root") }}
        {{- include "claviger.memberMounts" . | nindent 8 }}
      volumes:
      - {{ include "claviger.tlsVolume" (list . "root") }}
      - {name: data, emptyDir: {}}
      - {name: config, configMap: {name: {{ $name }}-check}}
      {{- include "claviger.memberVolumes" . | nindent 6 }}
