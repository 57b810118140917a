# shellcheck shell=sh
# Prints the state of etcd.service as `NAME=VALUE` lines for hosts.py, and sets $pid.
systemctl show etcd -p LoadState,ActiveState,SubState,UnitFileState,Result,NRestarts \
  -p StatusText,ExecStart,DropInPaths,Job || exit
pid=$(systemctl show etcd -p MainPID --value)
date -d -5min +Since=%s  # Older warnings are not shown.
# shellcheck disable=SC2046 # Splitting joins the lines.
echo Listen=$(ss -Hltnp | grep "pid=$pid," | awk '{print $4}')
