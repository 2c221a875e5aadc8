#compdef cfgctl
# Completion of cfgctl for zsh. cfgctl finds the candidates, and compadd quotes them.

_cfgctl() {
    local line value program=${${(Q)words[1]}/#\~\//$HOME/}
    local -a folders plain described expl
    for line in ${(f)"$($program --complete zsh "${words[1,CURRENT]}" " ${words[CURRENT+1,-1]}" </dev/null 2>/dev/null)"}; do
        value=${line%%$'\t'*}
        if [[ $line != *$'\t' ]]; then
            described+=("${value//:/\\:}:${line#*$'\t'}")
        elif [[ $value == */ ]]; then
            folders+=("$value")
        else
            plain+=("$value")
        fi
    done
    local before=$compstate[nmatches]
    (( $#described )) && _describe 'command or option' described
    _description values expl 'value'
    compadd "$expl[@]" -S '' -a folders
    compadd "$expl[@]" -a plain
    (( compstate[nmatches] > before ))
}

# As a file in $fpath, this text is the body of the function.
if [[ $funcstack[1] == _cfgctl ]]; then
    _cfgctl "$@"
else
    compdef _cfgctl cfgctl
fi
