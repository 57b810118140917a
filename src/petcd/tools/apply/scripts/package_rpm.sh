# The functions that package.sh needs for an .rpm. Their argument is the package file.

require_package_manager() {
    command -v dnf >/dev/null || fail "cannot install an .rpm without dnf; pass the .deb"
}

print_name_and_version() {
    rpm -qp --qf '%{NAME} %{VERSION}-%{RELEASE}' "$1"
}

print_architecture() {
    rpm -qp --qf '%{ARCH}' "$1" | sed 's/^noarch$//'
}

print_host_architecture() {
    uname -m
}

print_unpacked_kib() {
    echo $(($(rpm -qp --qf '%{LONGSIZE}' "$1") / 1024))
}

print_paths() {
    rpm -qlp "$1"
}

# Whether petcd's files may be on the host. rpm records a package only after writing its files.
is_unpacked() {
    rpm -q --quiet petcd || compgen -G "${cache:?}/petcd_*.rpm" >/dev/null
}

# dnf prints the transaction, and fails when it is declined. Only --allowerasing lists the conflicts.
print_removals() {
    local log
    log=$(dnf install --assumeno --allowerasing "$1" 2>&1) ||
        [[ $log = *"Operation aborted"* ]] ||
        fail "dnf cannot install the package:"$'\n'"$(tail -n 12 <<<"$log")"
    awk '/^[^ ]/ { is_removed = /^Removing/ }
        is_removed && /^ [^ ]/ && $1 != "petcd" { print $1 }' <<<"$log"
}

# dnf does nothing if the database has this version: after an interrupted upgrade, or for a rebuilt
# package. The dependencies are then installed already.
install_file() {
    if rpm -q --quiet "$(rpm -qp --qf '%{NAME}-%{VERSION}-%{RELEASE}' "$1")"; then
        rpm --upgrade --oldpackage --replacepkgs --replacefiles "$1"
    else
        dnf install -y "$1"
    fi
}
