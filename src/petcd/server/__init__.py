"""The I/O layer around a member: configuration, startup, Raft cycles, timers and metrics.

    server           starts and stops a member in this process, and wires everything together
      config/        flags, environment variables and configuration file -> settings
      start/         the data directory: bootstrap, join, restore, discovery, opening
      engine         the components of one member, shared by the real process and the simulator
        runtime      the interface that the services use
        raft_cycles  one bounded batch of work: incoming events -> Raft -> effects -> applying
        proposals    writes that wait for Raft; pending_requests tracks them until they are applied
        effects      persists Raft's output through wal_writer, and sends messages
        applying     applies committed entries in steps, and responds
        mailbox      Raft messages from and to the other members
        timers       periodic work
        committer    background commits of the database; wal_truncation then truncates the WAL
        snapshots/   snapshot transfer to other members, from the leader, and to clients
        lease_renewal, member_changes, linear_reads, maintenance     one kind of request each
      peer_port      connections to the other members
      metrics/       Prometheus metrics
    proxy_mode       runs a proxy instead of a member

Start reading at `raft_cycles`. The subpackages do not import their sibling modules, except where
tests/unit/test_imports.py allows it.
"""
