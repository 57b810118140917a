"""The web console, served at /console: a page for viewing and changing a cluster's data.

    web/          the HTML, CSS and JavaScript modules, served without a build step
    files         loads the static files and defines their security headers
    walks         algorithms that list one level of the key tree and search keys, without I/O
    lookups       runs those algorithms on a member's store, with permission checks
    audit_page    serves a member's audit log
    members       collects the status of all members, and transfers leadership
    samples       keeps the last hour of a member's rates, latencies and sizes
    yaml_syntax   finds the first error in a YAML text, without I/O
    yaml_check    serves that check to the editor
    logout        invalidates the caller's token
    recipes       reports locks, queues and services, and cancels or revives a job
    caller_channel  runs the client library for `recipes`, as the caller
    routes        the HTTP routes under /console
    forwarding    forwards console and v3 requests to a remote cluster, for `petcd console`
    local_users   finds the user of this machine who opened a connection
    standalone    the server of `petcd console`

The page uses the v3 JSON API like any other client. The server also offers a few console-only
methods, for tasks that would otherwise take thousands of v3 requests or be impossible in a browser.
Every request from the page is limited to the permissions of the logged-in user, or of the
certificate of `petcd console`.
"""
