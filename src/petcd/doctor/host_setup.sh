# shellcheck shell=sh
# Describes a host for hosts.py, and changes nothing. $pid is the process ID of the member.
# Prints `NAME: VALUE` lines and `Process=`, but no commands or values that may be secret.
exec 2>/dev/null; label() { sed "s/^[[:space:]]*/$1: /"; }

# The limits of the unit. Continued lines are joined, and the last assignment counts.
systemctl cat etcd | sed -e :a -e '/\\$/{N;s/\n//;ba' -e '}' | grep -E '^(User|Group|Type|'\
'Conflicts|Requires|BindsTo|Condition|Limit|Timeout|Watchdog|RuntimeMax|CPU|Memory|IO|Tasks|Nice|'\
'Protect|Private|Restrict|ReadOnly|Inaccessible|IPAddress)[A-Za-z]*=[^\]*$' |
  tac | awk -F= '!seen[$1]++' | sed 's/=/: /'

# The names of the settings that were edited since the installation.
for f in /etc/etcd/*/.installed; do diff "$f/etcd.yaml" "$f/../etcd.yaml"; done |
  sed -En 's/^[<>] +(name|[a-z]+(-[a-z0-9]+)+): .*/\1/p' | label 'edited settings'

# The state of the process and its scheduler times, sampled for one second.
# shellcheck disable=SC2046,SC2086,SC2154 # Splitting joins the lines; host_unit.sh sets $pid.
for _ in 1 2 3 4 5 6; do
  echo $(sed -n 's/^State:\s*\(.\).*/\1/p' /proc/$pid/status) $(cat /proc/$pid/schedstat); sleep 0.2
done | awk 'NR == 1 {run = $2; wait = $3} {n[toupper($1)]++; ran = $2 - run; waited = $3 - wait}
END {
  if (n["T"] == 6) print "Process=stopped by a signal"
  if (run && n["D"] == 6 && !ran) print "Process=blocked in the kernel"
  if (run && n["R"] > 3 && waited >= 4 * ran) print "Process=waiting for CPU time"
}'

# Other processes that compete for the CPU or the ports.
ps -eo pid=,pcpu=,etimes=,comm= | awk -v own="$pid" '$1 != own && $2 >= 20 && $3 > 5 {print $4}' |
  label 'processes with high average CPU use'
ss -Hltnp | grep -v "pid=$pid," |
  sed -En 's/.*:(2379|2380) .*"(.*)",pid.*/other process on port \1: \2/p'

# The network.
{ nft -s list ruleset; iptables -S; } | grep -iwE 'drop|reject' | label 'firewall rules'
ip route | grep -E '^(unreachable|blackhole|prohibit)' | label routes
ip link show up | grep -o 'mtu [0-9]* qdisc [a-z_]*' | label interfaces
sed -En 's/[[:space:]]+/ /g; s/^([0-9a-f.:]+|nameserver) .*/name resolution: &/p' \
  /etc/hosts /etc/resolv.conf
