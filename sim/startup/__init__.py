"""Runs whole production servers from a seed, to check startup, identity and repair.

event_loop   an asyncio event loop and a thread pool in simulated time
tcp          connections between those loops
system       redirects the server's clocks, randomness, threads, sockets and syncs
volume       a real data directory, its copies and its corruption
evidence     what has really happened, and the invariants
host         one machine: its flags, its supervisor and its server process
cluster      the hosts, a client, and the state that the cluster must reach
faults       the incidents, and the disturbances that accompany them
suite        one run
recovery     the runs in which a recovery or a rollback begins a new history
"""
