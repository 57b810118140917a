"""`petcd.Server`: an in-process etcd server, for tests and for tools that bundle their own store.

    server         the blocking API, which runs an event loop in a thread
    async_server   the members on an event loop, with fault injection
    member         one member's lifecycle across restarts
    site           ports, certificate and directories
    proposals      clears the server and sets up users through the Raft log
    program        runs an external etcd binary with the same API

Members run the same code as the `etcd` command. Only their host environment differs. The
`host_process` module implements that environment.
"""
