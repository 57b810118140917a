"""`petcd recover`: turns a survivor of a permanent quorum loss into a new single-member cluster.

command     the flags, the order of the steps, and the output
survivor    applies the survivor's whole Raft log in memory, and bumps the revision
peers       queries the other members of the old cluster
checks      decides whether this survivor may be recovered
directory   replaces the member's files, and keeps the originals
"""
