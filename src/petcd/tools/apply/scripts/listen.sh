# shellcheck shell=bash
# Listens on each HOST:PORT of $addresses until its input ends. A firewall that rejects connections
# looks like a closed port, so only a listener can show that the way to a new member is open.
# Prints one line: `running` if the member needs its ports itself, `listening`, or why the member
# could not listen either.
: "${addresses:?}"
read -ra words <<<"$addresses"

# An earlier reading would be stale: a boot, or the last step of an interrupted rollout, may have
# started the member since. A unit whose start job waits for a dependency is still `dead`.
unit=$(systemctl show etcd --property=SubState,Job)
if ! grep -qxE 'SubState=(dead|failed)' <<<"$unit" || grep -q '^Job=[1-9]' <<<"$unit"; then
    echo running
    exit 0
fi

# Prints the error $1, with the programs that listen on the ports.
fail() {
    local address holders=""
    for address in "${words[@]}"; do
        holders+=$(ss -Hltnp "sport = :${address##*:}" 2>/dev/null |
            sed -En 's/.*"(.*)",pid=([0-9]+).*/; \1 (process \2) listens on port '"${address##*:}"'/p' |
            sort -u | tr -d '\n')
    done
    echo "$1$holders"
}

words=("${words[@]/#localhost:/127.0.0.1:}") # systemd takes only IP addresses.
coproc LC_ALL=C exec systemd-socket-activate --accept "${words[@]/#/--listen=}" true 2>&1
listener=$COPROC_PID
trap 'kill "$listener" 2>/dev/null' EXIT
exec 3<&"${COPROC[0]}"
for _ in "${words[@]}"; do
    read -r line <&3 || true
    [[ $line == Listening* ]] || { fail "$line"; exit 0; }
done
echo listening
cat >/dev/null
