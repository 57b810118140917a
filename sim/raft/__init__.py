"""Simulates Raft nodes without a server.

The modules, from the top down:

    suite, mixed_suite      the suites `raft` and `raft-mixed`
    schedule                chooses the steps and the faults
    group                   connects the nodes, and checks liveness at the end
    process                 drives a node as the server does
    released                drives a node of petcd 0.6.0, which `released_core` imports
    network                 loses, duplicates, reorders and delays messages
    disk                    keeps what survives a crash
    ledger                  models the state machine, and checks what needs no internals of a node
"""
