"""The phrases by which `petcd doctor` recognizes why a member waits or has exited.

A member reports these reasons as text, so the phrases are a protocol between releases. The
rest of a message may be reworded, but its phrase must not change.
"""

# Why a member cannot join the cluster or repair its database yet.
WAITS_FOR_VOLUME = "for its volume"
TIMED_OUT = "timed out"
NO_PEER_RESPONDS = "no member responds at its peer URL"
NO_DONOR_RESPONDS = "no other member of this cluster responds"
DOES_NOT_RESPOND = "does not respond"

# What is wrong with a member's data.
DISPLACED = "is no longer at its path"
ANOTHER_HISTORY = "another history"
ENTRIES_LOST = "Was the raft log corrupted, truncated, or lost?"  # as etcd prints it
IS_CORRUPT = "is corrupt"
CORRUPT_DATABASE = "the corrupt database"
UNREADABLE_DATABASE = "cannot read the database"
OUTDATED_COPY = "is an outdated copy"
WAL_MISSING = "WAL is missing or incomplete"
NO_WAL = "but no WAL in"
REMOVED = "the member has been permanently removed from the cluster"
REPLACE = "replace the member with `etcdctl member replace`"
STORAGE_FAILED = "storage failed"

# Why `petcd backup verify` has failed.
BACKUP_FILES_BAD = "Copy these files from another copy of the backup"
SCRATCH_UNWRITABLE = "cannot write temporary files"
