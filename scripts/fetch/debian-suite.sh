# shellcheck shell=bash
# Reads a Debian suite from this machine's mirror, without changing the machine's packages. Other scripts source this file.

# use_debian TYPE SUITE FOLDER [ARCHITECTURE]: makes the array `apt` an apt-get for the suite, with its state in the folder
# and no package installed. TYPE is deb or deb-src.
use_debian() {
    local type=$1 suite=$2 state=$3 repository
    mkdir -p "$state"/{lists/partial,archives/partial,parts}
    [ -n "${DEBIAN_MIRROR:-$(debian_mirror)}" ] || apt-get -qq update
    repository=${DEBIAN_MIRROR:-$(debian_mirror)}
    : "${repository:?apt knows no Debian mirror. Install debian-archive-keyring, and set DEBIAN_MIRROR to the URL of one}"
    echo "$type [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $repository $suite main" >"$state/parts/suite.list"
    # The suite experimental is incomplete, and takes the other packages from sid.
    [ "$suite" != experimental ] || sed -i 'p; s/ experimental main$/ sid main/' "$state/parts/suite.list"
    touch "$state/status"
    apt=(apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o "Dir::Etc::sourceparts=$state/parts" -o "Dir::State=$state"
        -o "Dir::State::status=$state/status" -o "Dir::Cache=$state" -o APT::Sandbox::User=root -o Acquire::Languages=none
        -o Dir::Cache::pkgcache=pkgcache.bin -o Dir::Cache::srcpkgcache=srcpkgcache.bin)
    [ -z "${4:-}" ] || apt+=(-o "APT::Architecture=$4" -o "APT::Architectures=$4")
    "${apt[@]}" update
}

debian_mirror() {
    # shellcheck disable=SC2016 # apt expands it
    apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p
}

# debian_source PACKAGE: unpacks its source into a folder of that name, after `use_debian deb-src`. A repository may lack
# the newest version for a while.
debian_source() {
    local version
    for version in $(apt-cache "${apt[@]:1}" showsrc "$1" | sed -n 's/^Version: //p' | sort -rVu); do
        if "${apt[@]}" source --download-only --tar-only "$1=$version" 2>/dev/null; then
            mkdir "$1" && tar xf "$1"_*.orig.tar.?z -C "$1" --strip-components=1 && return
        fi
    done
    echo "The source of Debian's $1 could not be fetched." >&2
    exit 1
}

# quietly COMMAND…: prints the end of the command's output, and only if it fails.
quietly() {
    local output
    output=$("$@" 2>&1) || { tail -40 <<<"$output" | cut -c-300 >&2 && exit 1; }
}
