"""Continuous backup of a member (--backup-dir). `petcd.storage.backup` defines the files.

    event loop                                       threads
    backend --> journal --> recorder --> capture --> stream --> segments
                                            '- view -> base --> a snapshot, or a gap's segment

    recorder      cuts the backend's journal into batches of whole Raft entries
    capture       starts and restarts streams, and adds times and hashes; also runs in the simulator
    batches       what the event loop passes to the threads
    timing        decides which time a batch gets
    shared_view   a database view that the event loop can take back from a hanging thread
    stream        writes batches to segments
    continuity    checks that the member's history continues the history in the directory
    base          writes snapshots, and fills gaps from the store's history
    service       owns the threads, reports failures and provides the metrics
    verifier      runs the periodic verification

Invariant: the event loop never touches the backup directory and never waits for these threads.
"""
