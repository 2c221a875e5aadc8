# Completion of cfgctl for fish. cfgctl finds the candidates, and fish quotes them.

function __cfgctl_complete
    set -l program (string replace -r '^~/' "$HOME/" -- (commandline -op)[1])
    set -l before (commandline -cp | string collect)
    command -q -- $program; or test -x $program; or return
    # During completion, fish hides the words after the cursor.
    command $program --complete fish "$before" '' </dev/null 2>/dev/null
end

complete -c cfgctl -f -a '(__cfgctl_complete)'
