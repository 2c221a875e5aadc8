# shellcheck shell=bash disable=SC2034
# Compiles and runs programs of another processor or C library, without root. Other scripts source this file in the
# repository's root.

# shellcheck source=scripts/fetch/debian-suite.sh
. scripts/fetch/debian-suite.sh
own_platform=$(uname -m)-gnu

# use_platform NAME: sets these variables.
#   platform, arch, libc, triple    such as aarch64-musl, aarch64, musl and aarch64-unknown-linux-musl
#   debian_arch                     such as arm64
#   platform_folder                 the place for what is fetched or compiled for this platform
#   runner                          an array with the emulator's command, which is empty for this machine's processor
use_platform() {
    platform=$1 arch=${1%-*} libc=${1#*-} runner=()
    case $platform in
        x86_64-gnu | x86_64-musl) debian_arch=amd64 ;;
        aarch64-gnu | aarch64-musl) debian_arch=arm64 ;;
        "$own_platform") ;;
        *) echo "There is no platform '$platform'. Name x86_64-gnu, x86_64-musl, aarch64-gnu or aarch64-musl." >&2 && exit 2 ;;
    esac
    triple=$arch-unknown-linux-$libc
    platform_folder=$(realpath -m "${CARGO_TARGET_DIR:-target}")/platforms/$platform
    [ "$arch" = "$(uname -m)" ] || runner=("qemu-$arch-static" -L "$platform_folder/root")
}

# Unpacks the platform's C library into $platform_folder/root. For musl, $platform_folder/cc is then a gcc for it.
fetch_libc() (
    local root=$platform_folder/root state=$platform_folder/apt packages=(libc6 libgcc-s1) package
    [ "$platform" != "$own_platform" ] && [ ! -e "$root" ] || return 0
    [ "$libc" = gnu ] || packages=(musl musl-dev linux-libc-dev)
    use_debian deb bookworm "$state" "$debian_arch"
    cd "$state/archives" && "${apt[@]}" download "${packages[@]}" || return
    # The packages expect /lib and /usr/lib to be one folder.
    mkdir -p "$state/root/usr/lib" && ln -sfn usr/lib "$state/root/lib"
    for package in ./*.deb; do dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$state/root"; done
    if [ "$libc" = musl ]; then
        sed -E "s#/usr/(include|lib)/#$root&#g" "$state/root/usr/lib/$arch-linux-musl/musl-gcc.specs" >"$platform_folder/cc.specs"
        printf '#!/bin/sh\nexec %s-linux-gnu-gcc -specs "%s" -idirafter "%s" -idirafter "%s" "$@"\n' "$arch" \
            "$platform_folder/cc.specs" "$root/usr/include" "$root/usr/include/$arch-linux-gnu" >"$platform_folder/cc"
        chmod +x "$platform_folder/cc"
    fi
    # Links must not lead out of the folder.
    find "$state/root" -lname '/*' -printf '%l\0%p\0' | while IFS= read -rd '' to && IFS= read -rd '' link; do
        ln -sfnr "$state/root$to" "$link"
    done
    mv "$state/root" "$root" && rm -rf "$state"
)

# emulate PROGRAM…: puts a script in the place of each program that this machine's processor cannot run.
emulate() {
    local program link
    [ ${#runner[@]} -gt 0 ] || return 0
    for program; do
        mv "$program" "$program.$arch"
        # `cfgctl stop` checks the name of the process, which is that of this link.
        link=$program.qemu/${program##*/}
        mkdir -p "${link%/*}" && ln -sf "$(command -v "${runner[0]}")" "$link"
        # shellcheck disable=SC2016 # the script expands these
        printf '#!/bin/sh\nexec %s -L %s -0 "$0" %s "$@"\n' "${link@Q}" "'$platform_folder/root'" "'$program.$arch'" >"$program"
        chmod +x "$program"
    done
}
