# shellcheck shell=bash
# Reads a Debian suite from this machine's mirror, without changing the machine's packages. Other scripts source this file.

# use_debian TYPE SUITE FOLDER: makes the array `apt` an apt-get for the suite, with its state in the folder and no package
# installed. TYPE is deb or deb-src.
use_debian() {
    local type=$1 suite=$2 state=$3 repository
    mkdir -p "$state"/{lists/partial,archives/partial,parts}
    [ -n "$(debian_mirror)" ] || apt-get -qq update
    repository=$(debian_mirror)
    echo "$type [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $repository $suite main" >"$state/parts/suite.list"
    touch "$state/status"
    apt=(apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o "Dir::Etc::sourceparts=$state/parts" -o "Dir::State=$state"
        -o "Dir::State::status=$state/status" -o "Dir::Cache=$state" -o APT::Sandbox::User=root -o Acquire::Languages=none
        -o Dir::Cache::pkgcache=pkgcache.bin -o Dir::Cache::srcpkgcache=srcpkgcache.bin)
    "${apt[@]}" update
}

debian_mirror() {
    # shellcheck disable=SC2016 # apt expands it
    apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p
}
