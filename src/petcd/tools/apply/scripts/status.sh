# Prints "missing", "outdated", or "current" and the status. A `source` of "-" reads files from stdin.
: "${install_lock:?}" "${source?}"
[ ! -e "$install_lock" ] || flock "$install_lock" true
if ! command -v petcd >/dev/null; then
    echo missing
    exit
fi
if status=$(petcd install ${source:+"$source"} --status); then
    echo current
    echo "$status"
    exit
fi
case $(petcd install --help 2>&1) in *--status*) exit 1 ;; esac
echo outdated
