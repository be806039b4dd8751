# Three members of Claviger in the namespace "claviger".  See kubernetes.md.
apiVersion: v1
kind: Service
metadata: {name: members, namespace: claviger}
spec:
  clusterIP: None
  # members must find each other before any of them is ready
  publishNotReadyAddresses: true
  selector: {app: claviger}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
---
apiVersion: v1
kind: Service
metadata: {name: claviger, namespace: claviger}
spec:
  selector: {app: claviger}
  ports:
  - {name: client, port: 2379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: claviger, namespace: claviger}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: claviger}
---
# only members reach the peer port
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: claviger, namespace: claviger}
spec:
  podSelector:
    matchLabels: {app: claviger}
  ingress:
  - ports: [{port: 2379}, {port: 2381}]
  - ports: [{port: 2380}]
    from:
    - podSelector:
        matchLabels: {app: claviger}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: claviger, namespace: claviger}
spec:
  serviceName: members
  replicas: 3
  # the first member does not become ready alone
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: claviger}
  template:
    metadata:
      labels: {app: claviger}
    spec:
      automountServiceAccountToken: false
      # the server would warn that CLAVIGER_PORT and the like are no settings
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app: claviger}
      containers:
      - name: claviger
        image: registry.example.org/claviger:1.0.0
        command: [claviger]
        args:
        - --name=$(POD)
        - --data-dir=/var/lib/claviger/data
        - --listen-client-urls=https://0.0.0.0:2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --advertise-client-urls=https://$(POD).$(DOMAIN):2379
        - --initial-advertise-peer-urls=https://$(POD).$(DOMAIN):2380
        - --initial-cluster=claviger-0=https://claviger-0.$(DOMAIN):2380,claviger-1=https://claviger-1.$(DOMAIN):2380,claviger-2=https://claviger-2.$(DOMAIN):2380
        - --cert-file=/etc/claviger/tls/server.crt
        - --key-file=/etc/claviger/tls/server.key
        - --trusted-ca-file=/etc/claviger/tls/ca.crt
        - --client-cert-auth
        - --peer-cert-file=/etc/claviger/tls/peer.crt
        - --peer-key-file=/etc/claviger/tls/peer.key
        - --peer-trusted-ca-file=/etc/claviger/tls/peer-ca.crt
        # the address of a pod changes, and DNS learns it late
        - --peer-skip-client-san-verification
        - --quota-backend-bytes=1GiB
        # leave this out if kube-apiserver is the client
        - --auto-compaction-retention=1h
        env:
        - name: POD
          valueFrom:
            fieldRef: {fieldPath: metadata.name}
        - {name: DOMAIN, value: members.claviger.svc}
        - {name: CLAVIGER_INITIAL_CLUSTER_STATE, value: new}
        ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        # 30 minutes: /livez is silent while the member loads or fetches its data
        startupProbe:
          httpGet: {path: /livez, port: metrics}
          timeoutSeconds: 10
          failureThreshold: 180
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          timeoutSeconds: 10
          failureThreshold: 8
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          timeoutSeconds: 10
        resources:
          requests: {cpu: "1", memory: 4Gi}
          limits: {memory: 4Gi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/claviger}
        - {name: tls, mountPath: /etc/claviger/tls, readOnly: true}
      volumes:
      - name: tls
        secret: {secretName: claviger-tls, defaultMode: 0440}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 10Gi}
