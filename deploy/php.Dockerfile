# Adds the extension, and the server that it starts, to an official PHP image (see docs/containers.md). Copy these
# lines into the Dockerfile of your application, or build them in the root of the source:
#
#   docker build -f deploy/php.Dockerfile --build-arg PHP_IMAGE=php:8.4-fpm -t php-with-cfgstore .
#
# A container joins a cluster with a token from `cfgctl token create`. Set it at run time, never during the build:
#
#   docker run -d --init -e CFGSTORE_JOIN_TOKEN php-with-cfgstore

# Any variant: fpm, cli, apache or zts, on Debian or on Alpine.
ARG PHP_IMAGE=php:8.4-fpm
ARG RUST_IMAGE=rust:1-slim-bookworm
ARG NODE_IMAGE=node:22-bookworm-slim

FROM ${NODE_IMAGE} AS source
WORKDIR /src
# The directory of the build context that holds the source of cfgstore.
ARG CFGSTORE_SOURCE=.
COPY ${CFGSTORE_SOURCE} .
RUN scripts/build-console.sh

FROM ${RUST_IMAGE} AS toolchain

# An extension only fits the PHP against which it was compiled, so this stage starts from the same image.
FROM ${PHP_IMAGE} AS compile
# Alpine cannot run the toolchain of RUST_IMAGE, and has its own, which comes first in PATH.
RUN if [ -e /etc/alpine-release ]; then apk add --no-cache bash coreutils gcc musl-dev cargo clang-dev; \
    else apt-get update && apt-get install -y --no-install-recommends libclang-dev; fi
COPY --from=toolchain /usr/local/rustup /usr/local/rustup
COPY --from=toolchain /usr/local/cargo /usr/local/cargo
ENV RUSTUP_HOME=/usr/local/rustup CARGO_HOME=/usr/local/cargo PATH=$PATH:/usr/local/cargo/bin
WORKDIR /src
COPY --from=source /src .
ARG CFGSTORE_COMMIT
RUN scripts/build.sh /out php server && DESTDIR=/installed scripts/install.sh /out php server

FROM ${PHP_IMAGE}
COPY --from=compile /installed/ /
RUN if [ -e /etc/alpine-release ]; then apk add --no-cache libgcc; fi \
    && echo extension=cfgstore.so >"$PHP_INI_DIR/conf.d/cfgstore.ini" \
    && php --ri cfgstore \
    && install -d -m 700 -o www-data -g www-data /var/lib/cfgstore
