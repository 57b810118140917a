"""`./dev bench growth`: finds work that grows faster than its result.

`matrix` runs every case of `cases` on a small member, and on one member for each of `dimensions`
in which only that dimension is large. `declared` lists the costs that are allowed to grow.

The members have no peers, so replication and the routes of the peer port are not measured.
"""
