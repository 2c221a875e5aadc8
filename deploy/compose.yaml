# A three-member cluster on one machine, for trying cfgstore. It builds the image from Dockerfile, unless
# CFGSTORE_IMAGE names one with cfgstored and cfgctl in /usr/bin. ../docs/other/containers.md has the commands. In
# production, run each member on its own machine, as in guide.md. After a change to the source, add --build to `up`.
x-member: &member
  image: ${CFGSTORE_IMAGE:-cfgstore:latest}
  depends_on: {init: {condition: service_completed_successfully}}
  # The data of a cluster that was created without TLS has http:// addresses, so it keeps its settings.
  command:
    - /bin/sh
    - -c
    - |
      data=/var/lib/cfgstore
      if [ ! -e $$data/has-tls ] && { [ -e $$data/identity ] || [ "${CFGSTORE_COMPOSE_TLS:-on}" = off ]; }; then
        export ETCD_ALLOW_ANONYMOUS=true
        exec /usr/bin/cfgstored --data-dir $$data --auto-compaction-retention 24h \
          --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$ETCD_NAME:2379 \
          --listen-peer-urls http://0.0.0.0:2380 --initial-cluster a=http://a:2380,b=http://b:2380,c=http://c:2380 \
          --initial-cluster-token compose
      fi
      touch $$data/has-tls
      set -a
      . /etc/cfgstore/tls/$$ETCD_NAME.env
      exec /usr/bin/cfgstored --data-dir $$data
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

x-certificates: &certificates {type: volume, source: tls, target: /etc/cfgstore/tls, read_only: true}

services:
  # Writes the certificates and the members' settings, and keeps those that exist.
  init:
    image: ${CFGSTORE_IMAGE:-cfgstore:latest}
    command: [/usr/bin/cfgctl, cluster, init, --dir, /var/lib/cfgstore, --member, a=a, --member, b=b, --member, c=c]
    healthcheck: {disable: true}
    # A new volume at this path belongs to the image's user.
    volumes: [{type: volume, source: tls, target: /var/lib/cfgstore}]
  a:
    <<: *member
    # The other services use the same image. Several builds would compete for its name.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [CFGSTORE_COMMIT]
    hostname: a
    environment: {ETCD_NAME: a}
    ports: ["127.0.0.1:2379:2379"]
    # In the short form, Compose would take "a:" for a drive of Windows.
    volumes: [{type: volume, source: a, target: /var/lib/cfgstore}, *certificates]
  b:
    <<: *member
    hostname: b
    environment: {ETCD_NAME: b}
    ports: ["127.0.0.1:22379:2379"]
    volumes: [{type: volume, source: b, target: /var/lib/cfgstore}, *certificates]
  c:
    <<: *member
    hostname: c
    environment: {ETCD_NAME: c}
    ports: ["127.0.0.1:32379:2379"]
    volumes: [{type: volume, source: c, target: /var/lib/cfgstore}, *certificates]

volumes:
  a:
  b:
  c:
  tls:
