# shellcheck shell=bash
# Runs rclone with $arguments. The input begins with secret NAME=VALUE lines and an empty line.
: "${arguments:?}" "${config_file:?}"

while IFS= read -r assignment && [ -n "$assignment" ]; do export "${assignment?}"; done
[ ! -e "$config_file" ] || export RCLONE_CONFIG=$config_file
umask 077
eval "exec rclone $arguments"
