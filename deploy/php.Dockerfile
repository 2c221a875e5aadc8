# Adds the extension, and the server that it starts, to an official PHP image (see docs/operate/docker.md#build-the-images). Copy these
# lines into the Dockerfile of your application, or build them in the root of the source:
#
#   docker build -f deploy/php.Dockerfile --build-arg PHP_IMAGE=php:8.4-fpm -t php-with-cfgstore .
#
# `--target files` gives only cfgstore's files, which other images copy without a compiler. With
# `--build-context files=DIR`, the build takes them from DIR and compiles nothing.
#
# The image keeps PHP's entrypoint. docs/operate/docker.md shows how to use `cfgctl entrypoint`.

# Any variant: fpm, cli, apache or zts, on Debian or on Alpine.
ARG PHP_IMAGE=php:8.4-fpm
ARG RUST_IMAGE=rust:1-slim-bookworm
ARG NODE_IMAGE=node:22-bookworm-slim

FROM ${NODE_IMAGE} AS source
WORKDIR /src
# The directory of the build context that holds the source of cfgstore.
ARG CFGSTORE_SOURCE=.
COPY ${CFGSTORE_SOURCE} .
# A ZIP archive or a copy from Windows may have lost the executable bits.
RUN chmod -R +x scripts && scripts/build-console.sh

FROM ${RUST_IMAGE} AS toolchain

# An extension only fits the PHP against which it was compiled, so this stage starts from the same image.
FROM ${PHP_IMAGE} AS compile
RUN if [ -e /etc/alpine-release ]; then apk add --no-cache bash coreutils gcc musl-dev clang-dev; \
    else apt-get update && apt-get install -y --no-install-recommends libclang-dev; fi
COPY --from=toolchain /usr/local/rustup /usr/local/rustup
COPY --from=toolchain /usr/local/cargo /usr/local/cargo
ENV RUSTUP_HOME=/usr/local/rustup CARGO_HOME=/usr/local/cargo PATH=$PATH:/usr/local/cargo/bin
# Alpine cannot run Debian's toolchain, and gets its own. If that is too old, set RUST_IMAGE=rust:1-alpine.
RUN [ ! -e /etc/alpine-release ] || rustc --version 2>/dev/null || apk add --no-cache cargo
WORKDIR /src
COPY --from=source /src .
ARG CFGSTORE_COMMIT
# A profile of Cargo.toml.
ARG CFGSTORE_PROFILE=release
# A new volume gets the mode of /var/lib/cfgstore, where the entrypoint must be able to write with any user id.
RUN scripts/build.sh /out php server && DESTDIR=/installed scripts/install.sh /out php server \
    && install -D -m 644 -t /installed/usr/local/share/doc/cfgstore LICENSE-APACHE LICENSE-MIT \
    && install -d "/installed$PHP_INI_DIR/conf.d" \
    && echo extension=cfgstore.so >"/installed$PHP_INI_DIR/conf.d/cfgstore.ini" \
    && install -d -m 1777 /installed/var/lib/cfgstore

FROM scratch AS files
COPY --from=compile /installed/ /

FROM ${PHP_IMAGE}
COPY --from=files / /
# Without the entrypoint, the server runs as the owner of its directory.
RUN if [ -e /etc/alpine-release ]; then apk add --no-cache libgcc; fi \
    && php --ri cfgstore \
    && chown www-data:www-data /var/lib/cfgstore && chmod 700 /var/lib/cfgstore
