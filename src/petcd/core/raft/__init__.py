"""The Raft algorithm of one member, without a clock, files or sockets.

    messages, ticks, proposals, reads
                   |                       take_messages   send these now
               +-------+                   take_reads      serve these at their index
               | Node  |  -------------->  begin_write     store this, then call end_write
               +-------+                                   and send the write's messages
                   |                       log.appliable   apply the log up to here
      Follower, Candidate or Leader

Read the modules in this order:

    log             the entries, and the positions from `compacted` to `last`
    configuration   the voters and learners, and what a quorum is
    state           what every role has: the term, the vote, the log and the outboxes
    node            the rules for terms, the changes of role, and the outputs
    follower        accepts a leader's entries and snapshots
    voting          the election timer, and the decision to grant a vote
    candidate       collects votes
    leader          appends proposals, commits them, and checks its quorum
    replica         sends the log to one follower
    reads           confirms the leadership for linearizable reads
    forwarding      carries a follower's proposals to the leader, in order and at most once
    history         detects a leader that contradicts a committed entry
    two_voters      removes one of two voters without losing the quorum

The algorithm follows Ongaro's dissertation, "Consensus: Bridging Theory and Practice", to which the
section numbers refer. The messages are etcd's, as `contributing/raft-protocol.md` specifies them.
"""
