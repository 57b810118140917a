# Adds a member. The cluster may reject that briefly after a membership change.
: "${shell_file:?}" "${name:?}" "${peer_url:?}"
# shellcheck source=/dev/null
. "$shell_file"
for _ in 1 2 3 4 5; do
    etcdctl member add "$name" --peer-urls "$peer_url" 2>&1 && exit
    sleep 3
done
etcdctl member add "$name" --peer-urls "$peer_url"
