"""The web console, served at /console: a page for viewing and changing a cluster's data.

    web/          the HTML, CSS and JavaScript modules, served without a build step
    files         loads the static files and defines their security headers
    walks         algorithms for listing one tree level and for search, without I/O
    lookups       runs the walks on a member's store, with permission checks
    audit_page    serves a member's audit log
    members       collects the status of all members
    routes        the HTTP routes under /console
    forwarding    forwards console and v3 requests to a remote cluster, for `petcd console`
    read_only     rejects writes, for `petcd console --read-only`
    standalone    the server of `petcd console`

The page uses the v3 JSON API like any other client. It also has a few requests of its own, for
tasks that would otherwise take thousands of requests or be impossible in a browser. The page has
only the permissions of its user.
"""
