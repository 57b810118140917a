# shellcheck shell=bash
# Variables and functions for the scripts that stage incidents. Every host has this file in /mnt.
#
# A fault's scripts also get the victim's hostname VICTIM, ADDRESS, client URL and member ID, the
# addresses PEER and OTHER of the other two hosts, and the peer's client URL PEER_URL.
NAME=m${HOSTNAME#h}
ETC=/etc/etcd/$NAME DATA=/data/etcd/$NAME.etcd BACKUP=/backup/daily/etcd
PYTHON=/usr/lib/petcd/bin/python3 MARKER=the-first-value-of-this-cluster
DROP_IN=/etc/systemd/system/etcd.service.d/fault.conf
for file in /etc/etcd/etcdctl.env /root/petcd-tls/etcdctl.env; do
  if [ -e $file ]; then . $file; fi
done

is_victim() { [ "$HOSTNAME" = "$VICTIM" ]; }
is_peer() { [ "$HOSTNAME" = "h${PEER##*.}" ]; }
is_frozen() { ps -o state= "$(pid)" | grep -q T; }
pid() { systemctl show -P MainPID etcd; }
through() { ETCDCTL_ENDPOINTS=$1 etcdctl "${@:2}"; }
journal() { journalctl -q -u etcd -o cat; }
retry() { for _ in {1..30}; do "$@" && return; sleep 2; done; false; }
restart() { systemctl stop etcd; systemctl start --no-block etcd; }
kill_member() { systemctl kill -s KILL etcd || :; systemctl stop etcd; }
background() { systemd-run --quiet --collect --unit="fault-$RANDOM" "$@"; }
stop_background() { systemctl stop 'fault-*'; }
load() { background $PYTHON /mnt/loads.py "$@"; }
issue() { $PYTHON /mnt/certificates.py "$@"; }
restore_files() { cp -a "/saved$ETC/." "$ETC"; }
restore_hosts() { cat /saved/etc/hosts >/etc/hosts; }
verify_backup() { petcd backup verify $BACKUP --key-file "$ETC/backup.key"; }
edit_hosts() { sed "$1" /saved/etc/hosts >/etc/hosts; }
configure() { sed -i "/^$1:/d" "$ETC/etcd.yaml"; echo "$1: $2" >>"$ETC/etcd.yaml"; }
shim() { echo "$1" >/run/shim.json; }
use_shim() { unit ExecStart= "ExecStart=$PYTHON -I /mnt/shim.py /run/shim.json"; }
remove_unit() { if [ -e $DROP_IN ]; then rm $DROP_IN; systemctl daemon-reload; fi; }
admin_logged() { ssh 10.0.0.250 "journalctl -u 'fault-*' -o cat --since=-15s" | grep -iE "$1"; }

# repeat SECONDS SCRIPT. Runs the script in the background, with this pause after each run.
repeat() { background bash -c ". /mnt/functions.sh; while :; do $2; sleep $1; done"; }

# on_reset COMMAND. For a change that `reset` would not undo. The command must be idempotent.
on_reset() { echo "$*" >>/run/on-reset; }

unit() {
  mkdir -p "${DROP_IN%/*}"
  printf '%s\n' '[Service]' "$@" >$DROP_IN
  systemctl daemon-reload
}

metric() {
  curl -sk --cert "$ETC/root.pem" https://localhost:2379/metrics |
    awk -v name="$1" '$1 == name { printf "%d", $2 }'
}

# delay_packets SECONDS ADDRESS ...
delay_packets() {
  [ -e /dev/tun ] || mknod /dev/tun c 10 200
  background $PYTHON /mnt/delay.py "$@"
  until ip rule | grep -q fwmark; do sleep 0.1; done
}

create_volume() {
  mkdir -p "/.disks/$1" "/$1"
  mount -t tmpfs -o size=32g,mode=755 none "/.disks/$1"
  echo "/.disks/$1 /$1 none bind,nofail" >>/etc/fstab
  systemctl daemon-reload
  mount "/$1"
}

# leave_free MOUNT_POINT KIBIBYTES. The member writes meanwhile, so an attempt can fail.
leave_free() { retry resize "/.disks$1" "$2"; }
resize() { mount -o "remount,size=$(($(df --output=used "$1" | tail -1) + $2))k" "$1"; }

corrupt_marker() {
  offsets=$(head -c 8M "$1" | grep -abo $MARKER | cut -d: -f1)
  for offset in $offsets; do printf T | dd of="$1" bs=1 seek="$offset" conv=notrunc; done
}

stored_keys() {
  member=$(sed -n 's/^data-dir: //p' "$ETC/etcd.yaml")/member
  head -qc 16M "$member/snap/db" "$member"/wal/*.wal | tr -cs 'a-z0-9-' '\n' |
    grep -o 'value-of-key[0-9]*' | cut -d- -f3 || :
}

wait_for_backup() {
  until petcd backup list $BACKUP -wjson | tr -d ' ' | grep "\"revision\":$1,"; do sleep 1; done
}

saved_paths() {
  if [ "$HOSTNAME" = operator ]; then echo /root/petcd-tls; else
    echo /etc/etcd /data/etcd /backup/daily
  fi
}

save() {
  if [ "$HOSTNAME" != operator ]; then wait_for_backup 2; systemctl stop etcd; fi
  mkdir /saved
  # shellcheck disable=SC2046
  (cd / && cp -a --parents /etc/hosts $(saved_paths) /saved)
}

# reset ADDRESS
reset() {
  stop_background
  if [ "$HOSTNAME" != operator ]; then kill_member; fi
  if [ -e /run/on-reset ]; then . /run/on-reset; rm /run/on-reset; fi
  restore_hosts
  ip rule delete table 1 2>/dev/null || :
  ip link set eth0 arp on
  ip address flush eth0
  ip address add "$1/24" dev eth0
  ip neighbour flush all
  if [ "$HOSTNAME" != operator ]; then
    systemctl reset-failed
    remove_unit
    rm -rf /run/shim.json /tmp/other /tmp/snapshot.db /var/lib/petcd
    for volume in /data /backup; do
      mountpoint -q $volume || { rm -rf ${volume:?}/*; mount $volume; }
      mount -o remount,size=32g /.disks$volume
    done
  fi
  for path in $(saved_paths); do rm -rf "$path"; cp -a "/saved$path" "$path"; done
  journalctl -q --rotate --vacuum-time=1us
}
