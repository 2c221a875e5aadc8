# Builds the packages and the images for a tag, and attaches them to its release. It pushes to no registry.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

# An explicit bash also fails on an error within a pipeline.
defaults:
  run:
    shell: bash

jobs:
  source:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        id: version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version. Correct one of them."
            exit 1
          fi
      - name: Archive the source
        run: |
          name=cfgstore-${GITHUB_REF_NAME#v}
          git archive --prefix="$name/" --output="$name-source.tar.gz" HEAD
      - uses: actions/upload-artifact@v5
        with:
          name: source
          path: cfgstore-*-source.tar.gz
          if-no-files-found: error

  packages:
    needs: source
    strategy:
      matrix:
        platform: [x86_64-gnu, x86_64-musl, aarch64-gnu, aarch64-musl]
    runs-on: ubuntu-24.04
    # Debian 12 with Rust.
    container: rust:1-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the packages, with the extension for PHP 8.2 and 8.4
        env:
          # git refuses a checkout that belongs to another user than the container's.
          CFGSTORE_COMMIT: ${{ github.sha }}
          PLATFORM: ${{ matrix.platform }}
        run: |
          rustup target add "${PLATFORM/-/-unknown-linux-}"
          make packages PLATFORM="$PLATFORM" PHP_VERSIONS="8.2 8.4"
      - uses: actions/upload-artifact@v5
        with:
          name: packages-${{ matrix.platform }}
          path: dist/${{ matrix.platform }}
          if-no-files-found: error

  image:
    needs: packages
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, platform: x86_64-gnu}
          - {runner: ubuntu-24.04-arm, platform: aarch64-gnu}
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: packages-${{ matrix.platform }}
          path: dist
      # Docker's default builder cannot write archives. This type of archive is an OCI layout that also has the
      # manifest which `docker load` needs.
      - name: Build the image from the packaged programs
        run: |
          version=${GITHUB_REF_NAME#v}
          dpkg-deb --extract dist/cfgstore_*.deb "$RUNNER_TEMP/package"
          docker buildx build --builder "$(docker buildx create --driver docker-container)" --provenance=false \
            --file deploy/Dockerfile --build-context "programs=$RUNNER_TEMP/package/usr/bin" --tag "cfgstore:$version" \
            --output "type=docker,oci-mediatypes=true,dest=cfgstore-$version-image-$(uname -m).oci.tar" .
      - name: Start the image
        timeout-minutes: 5
        run: |
          docker load --input cfgstore-*.oci.tar
          docker run --detach --name cfgstore --pull never "cfgstore:${GITHUB_REF_NAME#v}"
          until [ "$(docker inspect --format '{{.State.Health.Status}}' cfgstore)" != starting ]; do sleep 1; done
          docker exec cfgstore cfgctl --no-start put greeting '"hello"'
      - uses: actions/upload-artifact@v5
        with:
          name: image-${{ matrix.runner }}
          path: cfgstore-*.oci.tar
          if-no-files-found: error

  # The extension is compiled in the official image of each PHP. Files from Debian 12 also run on later releases.
  php:
    needs: source
    strategy:
      fail-fast: false
      matrix:
        php: ["8.1", "8.2", "8.3", "8.4", "8.5", "8.6"]
        system: [bookworm, alpine]
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      PHP: ${{ matrix.php }}
      SYSTEM: ${{ matrix.system }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the files and the image, and start the image
        run: |
          version=${GITHUB_REF_NAME#v}
          name=dist/cfgstore-$version-php$PHP-$SYSTEM image=php-with-cfgstore:$version-$PHP-fpm-$SYSTEM
          # Until a version of PHP is released, its official images have another tag.
          base=php:$PHP-fpm-$SYSTEM
          [ "$PHP" != 8.6 ] || docker pull "$base" || base=php:$PHP-rc-fpm-$SYSTEM
          build() {
            docker buildx build --provenance=false --file deploy/php.Dockerfile --build-arg "CFGSTORE_COMMIT=$GITHUB_SHA" \
              --build-arg "PHP_IMAGE=$base" --build-arg "RUST_IMAGE=rust:1-$SYSTEM" "$@" .
          }
          mkdir dist
          build --target files --output type=tar,dest=- | gzip >"$name-$(uname -m).tar.gz"
          mkdir dist/files
          tar -xzf "$name-$(uname -m).tar.gz" -C dist/files
          build --build-context files=dist/files --load --tag "$image"
          docker run --rm --pull never "$image" cfgctl entrypoint php -r '(new Cfgstore\Client())->put("greeting", "hello");'
          docker save "$image" | gzip >"$name-image-$(uname -m).tar.gz"
      - uses: actions/upload-artifact@v5
        with:
          name: php-${{ matrix.php }}-${{ matrix.system }}-${{ matrix.runner }}
          path: dist/*.tar.gz
          if-no-files-found: error

  # Only this job may write, and it runs none of the repository's code.
  attach:
    needs: [image, php]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          path: artifacts
      # A release has no directories. ln fails if two files have the same name.
      - name: Collect the files
        id: collect
        run: |
          for directory in artifacts/packages-*; do (cd "$directory" && sha256sum --check --quiet SHA256SUMS); done
          # Every platform writes the same Composer package.
          find artifacts -path '*/composer/*' | tail -n +2 | xargs -r rm
          mkdir release
          find artifacts -type f ! -name SHA256SUMS -print0 | xargs -0 ln --target-directory=release
          cd release
          sums=$(sha256sum -- *)
          echo "$sums" >SHA256SUMS
      - name: Attach them
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null; then
            gh release upload --clobber "$GITHUB_REF_NAME" release/*
          else
            gh release create --verify-tag --generate-notes "$GITHUB_REF_NAME" release/*
          fi
