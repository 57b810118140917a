# shellcheck shell=bash
# Prints the host's copies of the data as JSON, or nothing if its petcd is older than 0.7.0.
# The member's files are on stdin.
[[ $(petcd install --help </dev/null 2>&1) == *--copies* ]] || exit 0
petcd install - --copies ${backup_dir:+"--backup-dir=$backup_dir"}
