# shellcheck shell=bash
# Prints NAME=VALUE lines about a host that may have no petcd, and changes nothing.
: "${data_dir:?}" "${backup_dir?}" "${other_backup_dir?}"

echo "time=$(date +%s)"
[ -d /run/systemd/system ] || exit 0
echo has_systemd=yes

unit=$(systemctl show etcd --property=MainPID,ExecStart,FragmentPath)
pid=$(sed -n 's/^MainPID=//p' <<<"$unit")
# The program of a petcd member is Python.
if [ "${pid:-0}" != 0 ]; then
    program=$(readlink "/proc/$pid/exe" || true)
    if [[ $program == */etcd* && $program != *python* ]] || ! command -v petcd >/dev/null; then
        echo runs_etcd=yes
    fi
fi
# A stopped unit that starts etcd, a Go program, would override the package's unit or lose its files.
program=$(sed -n 's/^ExecStart={ path=\([^ ]*\).*/\1/p' <<<"$unit" | head -n 1)
path=$(sed -n 's/^FragmentPath=//p' <<<"$unit")
if [ -n "$program" ]; then
    if grep -qsaF 'Go buildinf:' "$program" ||
        { [[ $path == /etc/* ]] && ! command -v petcd >/dev/null; }; then
        echo "foreign_unit=${path:-etcd.service}"
    fi
fi

[ ! -e "$data_dir/member/snap/db" ] || echo has_data=yes
while [ ! -d "$data_dir" ]; do data_dir=$(dirname "$data_dir"); done
echo "free_kib=$(timeout 10 df -Pk "$data_dir" | awk 'NR == 2 {print $4}')"

# A network file system may hang, or deny root. Only a missing path counts as missing.
list() { LC_ALL=C timeout --signal=KILL 10 ls "$1" 2>&1 || echo unreadable; }
missing='No such file or directory'
if [ -n "$backup_dir" ] && [[ $(list "$(dirname "$backup_dir")") == *$missing* ]]; then
    echo lacks_backup_parent=yes
fi
for directory in "$backup_dir" "$other_backup_dir"; do
    [ -n "$directory" ] || continue
    names=$(list "$directory" | grep -vx lost+found || true)
    [[ -z $names || $names == *$missing* ]] || echo may_have_backup=yes
done
