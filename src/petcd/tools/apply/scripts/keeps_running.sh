# Prints "yes" if the member's process runs for 15 seconds.
# Without a quorum, a start never completes. Only the time after the old process's exit counts.
seen=0
while [ $seen -lt 15 ] && [ $SECONDS -lt 300 ]; do
    case $(systemctl show -p SubState --value etcd) in
        start | running) seen=$((seen + 1)) ;;
        *)
            [ -n "$(systemctl list-jobs --no-legend etcd.service)" ] || exit 0
            seen=0
            ;;
    esac
    sleep 1
done
[ $seen -lt 15 ] || echo yes
