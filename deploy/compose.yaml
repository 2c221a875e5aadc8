# A three-member cluster on one machine, for trying cfgstore: docker compose up. It builds the image from Dockerfile,
# unless CFGSTORE_IMAGE names one with cfgstored and cfgctl in /usr/bin. ../docs/containers.md has the details. In
# production, run each member on its own machine, with TLS and users as in guide.md.
x-member: &member
  image: ${CFGSTORE_IMAGE:-cfgstore:latest}
  restart: on-failure
  stop_grace_period: 60s
  # Each container keeps its mirror in its own /dev/shm, which needs space for two copies of the store.
  shm_size: 512m
  healthcheck:
    # A member is healthy if it serves linearizable reads and has no alarm.
    test: ["CMD", "/usr/bin/cfgctl", "--endpoints", "unix:///var/lib/cfgstore/cfgstore.sock", "endpoint", "health"]
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 30s

x-environment: &environment
  ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380
  ETCD_INITIAL_CLUSTER_STATE: new
  ETCD_INITIAL_CLUSTER_TOKEN: compose
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_AUTO_COMPACTION_RETENTION: 24h

services:
  a:
    <<: *member
    # The other members use the same image. Three builds would compete for its name.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [CFGSTORE_COMMIT]
    hostname: a
    command: ["/usr/bin/cfgstored", "--data-dir", "/var/lib/cfgstore", "--name", "a", "--initial-advertise-peer-urls", "http://a:2380", "--advertise-client-urls", "http://a:2379"]
    environment: *environment
    ports: ["127.0.0.1:2379:2379"]
    # In the short form, Compose would take "a:" for a drive of Windows.
    volumes: [{type: volume, source: a, target: /var/lib/cfgstore}]
  b:
    <<: *member
    hostname: b
    command: ["/usr/bin/cfgstored", "--data-dir", "/var/lib/cfgstore", "--name", "b", "--initial-advertise-peer-urls", "http://b:2380", "--advertise-client-urls", "http://b:2379"]
    environment: *environment
    ports: ["127.0.0.1:22379:2379"]
    volumes: [{type: volume, source: b, target: /var/lib/cfgstore}]
  c:
    <<: *member
    hostname: c
    command: ["/usr/bin/cfgstored", "--data-dir", "/var/lib/cfgstore", "--name", "c", "--initial-advertise-peer-urls", "http://c:2380", "--advertise-client-urls", "http://c:2379"]
    environment: *environment
    ports: ["127.0.0.1:32379:2379"]
    volumes: [{type: volume, source: c, target: /var/lib/cfgstore}]

volumes:
  a:
  b:
  c:
