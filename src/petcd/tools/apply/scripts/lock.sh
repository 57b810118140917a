# Takes the rollout lock, and prints "locked", or "busy" and the lock's owner.
# The lock ends with its connection, or after 30 seconds without a heartbeat. Each heartbeat changes
# the file. A second rollout therefore fails at once beside a live one, and outwaits a dead one.
# Each heartbeat is acknowledged with an empty line.
# The file has a process ID, a counter and the owner.
: "${lock:?}" "${owner:?}"
umask 077
exec 9>>"$lock"
seen=$(cat "$lock")
until flock -n 9; do
    sleep 0.5
    content=$(cat "$lock")
    # The file is briefly empty during a heartbeat.
    if [[ -n $content && $content != "$seen" ]] || [ $SECONDS -gt 60 ]; then
        read -r _ _ holder <<<"$content"
        echo "busy $holder"
        exit
    fi
done
echo locked
while read -r -t 30 _; do
    echo "$$ $SECONDS $owner" >"$lock"
    echo
done
