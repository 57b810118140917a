"""`petcd.Server`: an in-process etcd server, for tests and for tools that bundle their own store.

    server         the blocking API, which runs an event loop in a thread
    async_server   the async API, which runs the members on an event loop and injects faults
    member         one member's lifecycle across restarts
    site           allocates the server's ports, TLS certificate and directories
    proposals      deletes all data and creates users by proposing Raft entries
    program        runs an external etcd binary behind the API of `petcd.Server`

Embedded members run the same code as petcd's `etcd` command. They differ only in how they use the
surrounding process: an embedded member leaves signal handlers, resource limits and interpreter
settings to the application. The `host_process` module implements that difference.
"""
