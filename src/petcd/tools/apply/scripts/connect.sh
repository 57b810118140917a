# shellcheck shell=bash
# Connects to each HOST:PORT of $addresses, and prints `HOST:PORT REASON` for each failure.
: "${addresses:?}"
read -ra words <<<"$addresses"

connect() {
    local host=${1%:*} port=${1##*:} error
    host=${host#[} host=${host%]}
    # shellcheck disable=SC2016
    error=$(LC_ALL=C timeout 10 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$host" "$port" 2>&1) && return
    error=$(head -n 1 <<<"$error")
    error=${error##*: }
    echo "$1 ${error:-no response within 10 seconds}"
}

for address in "${words[@]}"; do
    connect "$address" &
done
wait
