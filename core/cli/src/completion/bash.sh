# Completion of cfgctl for bash. cfgctl finds the candidates and quotes them.
# shellcheck shell=bash

_cfgctl() {
    mapfile -t COMPREPLY < <(
        "${1/#\~\//$HOME/}" --complete bash "${COMP_LINE:0:COMP_POINT}" "${COMP_LINE:COMP_POINT}" "$2" \
            </dev/null 2>/dev/null
    )
    # The word continues after a folder.
    if [[ ${COMPREPLY[0]-} == */ ]]; then
        compopt -o nospace
    fi
}

complete -F _cfgctl cfgctl
