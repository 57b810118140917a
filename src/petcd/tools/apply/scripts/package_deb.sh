# The functions that package.sh needs for a .deb. Their argument is the package file.

require_package_manager() {
    command -v apt-get >/dev/null || fail "cannot install a .deb without apt-get; pass the .rpm"
}

print_name_and_version() {
    dpkg-deb --fsys-tarfile "$1" >/dev/null
    dpkg-deb --show --showformat "\${Package} \${Version}" "$1"
}

print_architecture() {
    dpkg-deb --field "$1" Architecture | sed 's/^all$//'
}

print_host_architecture() {
    dpkg --print-architecture
}

print_unpacked_kib() {
    dpkg-deb --field "$1" Installed-Size
}

print_paths() {
    dpkg-deb --fsys-tarfile "$1" | tar -t | sed 's/^\.//'
}

# Whether petcd's files may be on the host, even from an interrupted installation.
is_unpacked() {
    case $(dpkg-query -Wf '${db:Status-Status}' petcd 2>/dev/null) in
        "" | not-installed | config-files) return 1 ;;
    esac
}

# A simulation takes no lock, so it also works after dpkg has been interrupted.
print_removals() {
    local log
    if [ "$(dpkg-query -Wf '${db:Status-Want}' petcd 2>/dev/null)" = hold ]; then
        fail "the package petcd is on hold; to allow the change, run there: ${unhold:?}"
    fi
    log=$(apt_install --simulate -o Dir::Log::Planner= \
        -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= "$1" 2>&1) ||
        fail "apt-get cannot install the package:"$'\n'"$(tail -n 12 <<<"$log")"
    awk '$1 == "Remv" || $1 == "Purg" { print $2 }' <<<"$log"
}

install_file() {
    export DEBIAN_FRONTEND=noninteractive
    dpkg --configure -a || true # completes an installation that a power cut has interrupted
    apt_install --no-remove -o DPkg::Lock::Timeout=120 "$1"
}

apt_install() {
    apt-get install -y --reinstall --allow-downgrades -o APT::Get::AutomaticRemove=false "$@"
}
