# Identifies, checks and installs the package file on stdin. The caller appends one function call.
# package_version.sh, and package_deb.sh or package_rpm.sh, precede this file.
: "${kind:?}" "${size:?}" "${cache:?}" "${install_lock:?}"
export LC_ALL=C # The package manager's output is parsed.

# Prints the package's name and version.
identify() {
    receive
    print_name_and_version "$file"
}

# Prints the installed version, and the lower one of that and the version $1. If another file than
# the one with the SHA-256 $2 has installed the same version, its name gets the suffix .previous.
compare() {
    local old
    old=$(installed_version)
    if [ "$old" = "$1" ] && [ -s "$cache/petcd_$old.sha256" ] && ! has_installed "$old" "$2"; then
        echo "$old.previous,$old.previous"
    else
        echo "$old,$(printf '%s\n' "$old" "$1" | sort -V | head -1)"
    fi
}

# Prints the packages that the installation would remove, or fails for any other obstacle.
check() {
    local removals
    receive
    check_architecture
    removals=$(print_removals "$file")
    if [ -n "$removals" ]; then
        echo "$removals"
        return
    fi
    is_unpacked || check_commands
    check_space
}

# Installs the package, whose version is $1. The cache keeps only this and the previous package.
upgrade() {
    local old
    receive
    old=$(installed_version)
    install -d "$cache"
    [ -z "$old" ] || find "$cache" -type f ! -name "petcd_$old.*" -delete
    local kept=$cache/petcd_$1.$kind
    if [ "$old" = "$1" ] && [ -e "$kept" ] && has_installed "$old" "$(digest "$kept")"; then
        mv "$kept" "$cache/petcd_$1.previous.$kind"
    fi
    mv "$file" "$cache/petcd_$1.$kind"
    sync "$cache/petcd_$1.$kind"
    install_cached "$1"
}

# Installs the cached version $1, and starts the member.
roll_back() {
    [ -e "$cache/petcd_$1.$kind" ] ||
        fail "the host lacks that file; pass it with --package, or install it by hand"
    create_work_directory
    install_cached "$1"
    systemctl reset-failed etcd || true
    systemctl start --no-block etcd # The package restarts only a running member.
}

digest() {
    sha256sum <"$1" | cut -d' ' -f1
}

# Whether the file with the SHA-256 $2 has installed the version $1.
has_installed() {
    grep -qsx "$2" "$cache/petcd_$1.sha256"
}

fail() {
    echo "$1" >&2
    exit 1
}

create_work_directory() {
    work=$(mktemp -d /var/tmp/petcd-package.XXXXXX)
    trap 'rm -rf "$work"' EXIT
}

receive() {
    require_package_manager
    require_space /var/tmp $((size / 1024))
    create_work_directory
    file=$work/petcd.$kind
    cat >"$file"
    [ "$(wc -c <"$file")" = "$size" ] || fail "the upload of the package is incomplete; retry"
}

check_architecture() {
    local needed actual
    needed=$(print_architecture "$file")
    actual=$(print_host_architecture)
    [ "${needed:-$actual}" = "$actual" ] ||
        fail "the package is built for $needed, but the host is $actual; pass a package for $actual"
}

# A package manager silently overwrites a file that was installed by hand.
check_commands() {
    local path
    for path in $(print_paths "$file" | grep '^/usr/bin/.'); do
        [ ! -e "$path" ] || fail "the package would overwrite $path. If the host runs etcd, \
migrate its cluster as the migration guide describes. Otherwise, remove that file first"
    done
}

# The upload already takes its space, and moves to the cache. An upgrade briefly has both versions.
check_space() {
    local unpacked_kib cached_kib=0 parent=${cache%/*}
    unpacked_kib=$(print_unpacked_kib "$file")
    [ ! -d "$cache" ] || parent=$cache
    is_same_filesystem "$work" "$parent" || cached_kib=$((size / 1024))
    require_space "$parent" "$cached_kib"
    is_same_filesystem /usr/lib "$parent" || cached_kib=0
    require_space /usr/lib $((unpacked_kib + cached_kib))
}

is_same_filesystem() {
    [ "$(stat -Lc %d "$1")" = "$(stat -Lc %d "$2")" ]
}

# Fails unless the directory $1 has $2 KiB free.
require_space() {
    local free_kib
    free_kib=$(df -Pk "$1" | awk 'NR == 2 { print $4 }')
    [ "$free_kib" -ge "$2" ] || fail "the package needs $(($2 / 1024 + 1)) MiB in $1, \
but only $((free_kib / 1024)) MiB are free; free some space there"
}

# The package manager writes to a file, so a lost connection does not interrupt it.
install_cached() {
    umask 077
    exec 9>>"$install_lock"
    flock 9
    umask 022
    (install_file "$cache/petcd_$1.$kind") >"$work/log" 2>&1 9>&- ||
        fail "$(tail -n 12 "$work/log")"
    digest "$cache/petcd_$1.$kind" >"$cache/petcd_${1%.previous}.sha256"
}
