# Prints the version of the completely installed petcd package, if there is one.
installed_version() {
    local state
    state=$(dpkg-query -Wf '${db:Status-Status} ${Version}' petcd 2>/dev/null) || true
    if [[ $state = "installed "* ]]; then
        echo "${state#installed }"
    # On a host without dnf, a query would create an empty rpm database.
    elif command -v dnf >/dev/null && rpm -q --quiet petcd; then
        # An interrupted upgrade leaves two versions in the database.
        state=$(rpm -q --qf '%{VERSION}-%{RELEASE}\n' petcd)
        [[ $state = *$'\n'* ]] || echo "$state"
    fi
}
