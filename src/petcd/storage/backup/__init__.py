"""The files of a continuous backup, and point-in-time recovery from these files.

A backup stores the effects of Raft entries (database rows), not the entries themselves. A backup
therefore restores to the same state even if a later release applies entries differently.

    records, framing, encryption, names     the format: contributing/backup-files.md
    writing, spares, reading                one snapshot or segment
    catalog, retention                      a backup directory, from its file names
    ancestry, samples, key_checks           which files form one history, and can be decrypted
    clock, moments                          which state a time means
    planning, replay, exact_users,          the state at a revision or time
    verification
    directory, timeline_names, rotation,    what a member and `petcd backup run` need to write
    housekeeping, hook, remote_copy         a backup continuously
    space, member_disk, shortage, ages      how a writer stays within its limit

All functions in this package block, so a member calls them on a worker thread.
"""
