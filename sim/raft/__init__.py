"""Simulates Raft nodes without a server.

    group       chooses the steps and the faults, and checks liveness at the end
    network     loses, duplicates, reorders and delays messages
    disk        keeps what survives a crash
    ledger      models the state machine, and has the checks that need no internals of a node
    process     drives a node as the server does
    released    drives a node of petcd 0.6.0 as that release's server did
"""
