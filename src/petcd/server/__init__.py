"""The I/O layer around a member: configuration, startup, Raft cycles, timers and metrics.

    server           starts and stops a member in this process, and wires everything together
      config/        flags, environment variables and configuration file -> settings
      start/         the data directory: bootstrap, join, restore, discovery, opening
      engine         the components of one member, shared by the real process and the simulator
        runtime      runs the Raft cycles: incoming events -> Raft -> effects
        effects      writes and syncs the WAL, sends messages, applies entries, responds
        mailbox      Raft messages from and to the other members
        timers       periodic work
        committer    background commits of the database; wal_truncation then truncates the WAL
        snapshots/   snapshot transfer to other members, from the leader, and to clients
        lease_renewal, member_changes, linear_reads, maintenance     one kind of request each
      peer_port      connections to the other members
      metrics/       Prometheus metrics
    proxy_mode       runs a proxy instead of a member

Start reading at `runtime`. Modules import only from further down this list. The subpackages do not
import their sibling modules, except where tests/unit/test_imports.py allows it.
"""
