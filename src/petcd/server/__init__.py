"""The I/O layer around a member: configuration, startup, Raft cycles, timers and metrics.

    server           starts and stops a member in this process, and wires everything together
    client_ports     the listeners of the client and metrics ports
    client_services  the handlers and interceptors behind those listeners
    engine           the components of one member, shared by the real process and the simulator
    components       the groups that the engine consists of
    peer_requests    the requests of other members, except Raft messages
    runtime          the interface that the services use
    timers           periodic work
    lease_renewal    lease renewal and time-to-live requests

Each subpackage has one responsibility, which its docstring states. Start reading at
`cycle.raft_cycles`.
"""
