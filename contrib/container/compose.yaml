# Three members on one machine, for a trial, with TLS and authentication.  See doc/administration/container.md.
name: claviger

x-container: &container
  image: ${CLAVIGER_IMAGE:-claviger}
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-member: &member
  <<: *container
  depends_on:
    init: {condition: service_completed_successfully}
  restart: unless-stopped
  tmpfs: [/tmp]
  mem_limit: 384m
  healthcheck:
    # "endpoint health" would fail while the store is full
    test: [CMD, etcdctl, get, health]
    interval: 5s
    start_period: 1m

x-environment: &environment
  CLAVIGER_DATA_DIR: /var/lib/claviger/data
  CLAVIGER_MODULES: auth_delay; audit_log stdout=on only=denied,auth,writes,snapshots
  ETCDCTL_ENDPOINTS: https://localhost:2379
  ETCDCTL_CACERT: /etc/claviger/cluster/admin/ca.crt
  ETCDCTL_CERT: /etc/claviger/cluster/admin/root.crt
  ETCDCTL_KEY: /etc/claviger/cluster/admin/root.key

services:
  # Generates keys, certificates and settings at the first start.
  init:
    <<: *container
    volumes: [config:/etc/claviger]
    tmpfs: [/var/lib/claviger]
    command:
    - sh
    - -c
    - >-
      [ -e /etc/claviger/cluster/admin/members ] ||
      clav_ctl init -C /etc/claviger/cluster -D /var/lib/claviger --cluster m1=m1,m2=m2,m3=m3 --auth --passwords
  m1:
    <<: *member
    environment: {<<: *environment, CLAVIGER_CONFIG_FILE: /etc/claviger/cluster/m1/claviger.conf}
    volumes: [config:/etc/claviger, m1:/var/lib/claviger]
    ports: ["127.0.0.1:12379:2379"]
  m2:
    <<: *member
    environment: {<<: *environment, CLAVIGER_CONFIG_FILE: /etc/claviger/cluster/m2/claviger.conf}
    volumes: [config:/etc/claviger, m2:/var/lib/claviger]
    ports: ["127.0.0.1:22379:2379"]
  m3:
    <<: *member
    environment: {<<: *environment, CLAVIGER_CONFIG_FILE: /etc/claviger/cluster/m3/claviger.conf}
    volumes: [config:/etc/claviger, m3:/var/lib/claviger]
    ports: ["127.0.0.1:32379:2379"]

volumes: {config: {}, m1: {}, m2: {}, m3: {}}
