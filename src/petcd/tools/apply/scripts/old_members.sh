# Prints the member list of a serving host of 0.5.0, or "unmanaged".
: "${shell_file:?}"
systemctl -q is-active etcd || exit 0
if [ ! -e "$shell_file" ]; then
    echo unmanaged
    exit
fi
# shellcheck source=/dev/null
. "$shell_file"
ETCDCTL_ENDPOINTS=${ETCDCTL_ENDPOINTS%%,*}
if etcdctl get health >/dev/null; then
    etcdctl member list -w json
fi
