#!/bin/bash
# Creates the hosts' namespaces. The working directory is that of `network.Hosts`.
#   boot.sh network NAME=ADDRESS ...   process 1 of the namespaces that contain all hosts
#   boot.sh host NAME                  process 1 of one host, which becomes systemd
#   boot.sh enter PID COMMAND ...      runs a command on the host whose systemd is PID
set -eu
SELF=$(realpath "$0") ACTION=$1
shift
CONFINED=(
  setpriv --bounding-set=-sys_module,-sys_time,-sys_rawio,-syslog,-audit_control,-audit_read
  env -i container=petcd HOME=/root LANG=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin
)

# A host that shuts down boots again, unless it is switched off.
power_supply() {
  local group=$(< cgroup)/$1
  while :; do
    while [ -e "$1/off" ]; do sleep 0.2; done
    mkdir "$group"
    (
      echo 0 > "$group/cgroup.procs"
      exec nsenter --net="/run/netns/$1" \
        unshare --mount --pid --uts --ipc --cgroup --fork bash "$SELF" host "$1"
    ) || :
    until grep -q 'populated 0' "$group/cgroup.events"; do sleep 0.1; done
    find "$group" -depth -type d -delete
    sleep 0.2
  done
}

case $ACTION in
network)
  mkdir "$(< cgroup)/network"
  echo 0 > "$(< cgroup)/network/cgroup.procs"
  mount -t proc proc /proc
  mount -t tmpfs none /run
  ip link add br0 up type bridge
  for host; do
    name=${host%=*}
    ip netns add "$name"
    ip link add "$name" up master br0 type veth peer eth0 netns "$name"
    ip -n "$name" address add "${host#*=}/24" dev eth0
    ip -n "$name" link set eth0 up
    power_supply "$name" &
  done
  wait
  ;;
host)
  top=$PWD
  mkdir -p "$1"/{files,work,root,disks}
  [ -e layer ] && lower=layer:base || lower=base
  mount -t overlay none -o "lowerdir=$lower,upperdir=$1/files,workdir=$1/work" "$1/root"
  cd "$1/root"
  if [ ! -s etc/machine-id ]; then # the first boot
    echo "$1" > etc/hostname
    cp "$top/hosts" etc/hosts
    tr -d - < /proc/sys/kernel/random/uuid > etc/machine-id
  fi
  mount --bind "$top/shared" mnt
  mount --bind "$top/$1/disks" .disks
  mount -t proc proc proc
  for path in proc/{sys,sysrq-trigger,irq,bus}; do
    [ ! -e "$path" ] || mount --bind -o ro "$path" "$path"
  done
  mount -t sysfs -o ro none sys
  mount -t cgroup2 none sys/fs/cgroup # shows only this host's cgroup
  mount -t tmpfs -o mode=755 none dev
  cp -a /dev/{null,zero,full,random,urandom,tty} dev
  cat /proc/sys/kernel/random/uuid > dev/.boot_id # The journal tells boots apart by this ID.
  mount --bind -o ro dev/.boot_id proc/sys/kernel/random/boot_id
  mkdir -p dev/pts .old
  mount -t devpts -o ptmxmode=666 none dev/pts
  ln -s pts/ptmx dev/ptmx
  pivot_root . .old
  umount --lazy /.old
  mount --make-rshared /
  key=/etc/ssh/ssh_host_ed25519_key
  [ -e $key.pub ] || { rm -f $key; /usr/bin/ssh-keygen -q -t ed25519 -N '' -f $key; }
  exec "${CONFINED[@]}" /lib/systemd/systemd
  ;;
enter)
  exec nsenter --target "$1" --all --root --wd "${CONFINED[@]}" "${@:2}"
  ;;
esac
