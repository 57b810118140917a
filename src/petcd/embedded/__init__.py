"""`petcd.Server`: an etcd server inside an application, for tests or as a production member.

    server         the blocking API, which runs an event loop in a thread

A test server runs all members of a cluster in this process, on 127.0.0.1:

    async_server   the async API, which runs the members on an event loop and injects faults
    member         one member's lifecycle across restarts
    site           allocates the server's ports, TLS certificate and directories
    proposals      deletes all data and creates users by proposing Raft entries
    recovery       waits until the members have recovered from injected faults
    program        runs an external etcd binary behind the API of `petcd.Server`

A production member is one member of a cluster, with a data directory and etcd's defaults:

    production           the async API
    production_options   validates the arguments
    supervisor           restarts the member after a crash
    child_process        runs the member once, in a child process (`petcd.cli.supervised`)
    in_process           runs the member once, on the current event loop
    exits                how a run ended

Embedded members run the same code as petcd's `etcd` command. They differ only in how they use the
surrounding process: an embedded member leaves signal handlers, resource limits and interpreter
settings to the application. The `host_process` module implements that difference.
"""
