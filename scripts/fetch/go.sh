#!/usr/bin/env bash
# Runs the Go version that go.mod in the current directory requires.
# usage: go.sh [--optimised] ARGUMENT…
set -euo pipefail

# The tests' programs take far longer to compile than to run. With equal flags, all builds and `go vet` share Go's cache.
if [ "$1" = --optimised ]; then shift; else export GOFLAGS="${GOFLAGS:-} '-gcflags=all=-N -l -dwarf=false' -ldflags=-w"; fi

# The compiler then collects its garbage less often.
export GOGC=${GOGC:-400}

# Go before 1.21 cannot fetch the version that go.mod requires, but it can download the toolchain as a module.
go=go
toolchain=go1.26.8
minor=$(go env GOVERSION | sed -E 's/^go1\.([0-9]+).*/\1/')
if [ "$minor" -lt 21 ]; then
    case $(uname -m) in x86_64) arch=amd64 ;; aarch64) arch=arm64 ;; *) echo "go.sh: install $toolchain" >&2; exit 1 ;; esac
    folder=$(cd "$(mktemp -d)" && go mod download -json "golang.org/toolchain@v0.0.1-$toolchain.linux-$arch" |
        sed -n 's/.*"Dir": "\(.*\)".*/\1/p')
    chmod -R u+w "$folder"
    chmod +x "$folder"/bin/* "$folder"/pkg/tool/*/*
    go=$folder/bin/go
fi
exec "$go" "$@"
