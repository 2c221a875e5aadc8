# The image of cfgstored and cfgctl (see docs/operate/docker.md#build-the-images). Build it in the root of the source:
#
#   docker build -f deploy/Dockerfile --build-arg CFGSTORE_COMMIT="$(git rev-parse --short HEAD)" -t cfgstore .
#
# With `--build-context programs=DIR`, it takes both programs from DIR and compiles nothing. The release workflow
# attaches the image to each release, as an archive for `docker load --input`. SIGTERM stops the server cleanly.

# The glibc of RUST_IMAGE must not be newer than that of BASE_IMAGE.
ARG RUST_IMAGE=rust:1-bookworm
ARG BASE_IMAGE=debian:bookworm-slim
ARG NODE_IMAGE=node:22-bookworm-slim

FROM ${NODE_IMAGE} AS source
WORKDIR /src
COPY . .
# A ZIP archive or a copy from Windows may have lost the executable bits.
RUN chmod -R +x scripts && scripts/build-console.sh

FROM ${RUST_IMAGE} AS compile
WORKDIR /src
COPY --from=source /src .
ARG CFGSTORE_COMMIT
RUN scripts/build.sh /out --lto server

FROM scratch AS programs
COPY --from=compile /out/cfgstored /out/cfgctl /

FROM ${BASE_IMAGE}
# Webhooks, collectors and https:// members are verified with the system's certificate authorities.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 cfgstore \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/cfgstore --shell /usr/sbin/nologin cfgstore \
    && install -d -m 700 -o cfgstore -g cfgstore /var/lib/cfgstore
# A new store serves no data beside backups that it cannot list, and the container may run as another user.
RUN install -d -m 755 -o cfgstore -g cfgstore /var/backups/cfgstore
# A Compose file for etcd names its program, its usual data directories, and etcdctl as the health check. The other
# commands of cfgctl are not quite those of etcdctl, so they are refused under that name.
RUN install -d -m 700 -o cfgstore -g cfgstore /etcd-data /var/lib/etcd \
    && printf '%s\n' '#!/bin/sh' 'exec cfgstored "$@"' >/usr/local/bin/etcd \
    && printf '%s\n' '#!/bin/sh' \
        '# cfgctl lacks the options for formats and time limits, which a health check does not need.' \
        'for word; do' \
        '    shift; [ -z "${skip:-}" ] || { skip=; continue; }' \
        '    case $word in' \
        '        -w | --write-out | --dial-timeout | --command-timeout) skip=1 ;;' \
        '        -w?* | --write-out=* | --dial-timeout=* | --command-timeout=*) ;;' \
        '        *) set -- "$@" "$word" ;;' \
        '    esac' \
        'done' \
        'case " $* " in *" endpoint health "* | *" endpoint status "* | *" member list "*)' \
        '    exec cfgctl --no-start --main-server "$@" ;;' \
        'esac' \
        'echo "etcdctl: this image has it only for health checks; use cfgctl" >&2' \
        'exit 2' >/usr/local/bin/etcdctl \
    && chmod 755 /usr/local/bin/etcd /usr/local/bin/etcdctl
COPY --from=programs /cfgstored /cfgctl /usr/bin/
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/cfgstore/

# Kubernetes can only verify that a numeric user is not root.
USER 10001:10001
ENV CFGSTORE_DATA_DIR=/var/lib/cfgstore
VOLUME /var/lib/cfgstore
EXPOSE 2379 2380
# The check uses the socket in the data directory, so it needs neither a certificate nor a password.
# It fails without a majority and during an alarm. Podman and buildah keep it only with `--format docker`.
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s CMD ["cfgctl", "--no-start", "--main-server", "endpoint", "health"]
# ETCD_* variables outrank these flags. The port is locked until `cfgctl auth init`, unless ETCD_ALLOW_ANONYMOUS=true.
CMD ["cfgstored", "--image-defaults", "--listen-client-urls", "http://0.0.0.0:2379", "--auto-compaction-retention", "24h"]
