"""Checkers for histories, watches, leases, hashes and Raft invariants.

    history      the record written by the simulator and by tests with real processes
    model        the sequential specification of etcd's KV service, with revisions
    linear       checks that a history is linearizable
    silence, lineage, v2_evidence    evidence on which write created a revision, for `linear`
    symmetry     finds interchangeable candidates in the search of `linear`
    search       checks linearizability of small histories without revisions
    watching     checks the watch guarantees
    leases       checks that leases expire neither early nor late, and stay revoked
    lease_ends   reads from the Raft log when the revocation of each lease was proposed
    hashes       checks for equal data at equal revisions, and monotonic revisions and indexes
    invariants   checks Raft's invariants after every step

A checker returns a list of `Violation`, which is empty if the check passes. `invariants` and
`lease_ends` read petcd's Raft state and log. The other checkers do not depend on petcd's code, so
they work with any etcd implementation.
"""
