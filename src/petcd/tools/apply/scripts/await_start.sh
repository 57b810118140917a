# Waits for the unit's start job, and fails unless the member runs.
while [ -n "$(systemctl list-jobs --no-legend etcd.service)" ]; do
    [ $SECONDS -lt 300 ] || break
    sleep 0.5
done
sleep 6 # The other members reject membership changes for five seconds.
systemctl -q is-active etcd && exit
echo "the member has not started; the end of its log is:" >&2
journalctl -u etcd -o cat -n 8 --no-pager >&2
exit 1
