"""The English text of each finding, and of each reason why a check did not run.

Codes and parameter names are stable, because scripts match them and the console translates them.
"""

_CHECK_REMOTE = (
    "Install rclone, and check --backup-remote, its credentials and the network. The member's log "
    "has rclone's error. The member then copies all missing files by itself."
)

FINDINGS: dict[str, tuple[str, str]] = {
    "cluster_replaced": (
        "A second cluster runs at {others}, and has retired the members at {own}. Writes to one "
        "cluster are missing from the other.",
        "These members are from before a recovery. Point all clients to the new cluster, and stop "
        "these members. Keep their data, which may have writes that the new cluster lacks.",
    ),
    "second_cluster": (
        "Members of a second cluster run at {others}, besides this cluster at {own}. Writes to one "
        "cluster are missing from the other.",
        "Usually, lost hosts have returned after a recovery. Point all clients to this cluster, "
        "and stop those members. Keep their data, which may have writes that this cluster lacks.",
    ),
    "different_clusters": (
        "The endpoints belong to different clusters: {clusters}. This report covers only one.",
        "Check --endpoints. If these members should form one cluster, stop the clients, and save a "
        "snapshot of each cluster before you replace any member.",
    ),
    "other_history": (
        "The data of {members} has another history than the data of {others} (revisions: "
        "{revisions}).",
        "Do not remove or erase any member. A member at revision 1 has started a new, empty "
        "cluster: check its --data-dir, and mount its data volume. If both histories have writes, "
        "save both before you choose one.",
    ),
    "backup_other_history": (
        "The cluster is at revision {revision}, but its backup directory has another history up to "
        "revision {backup_revision} (timeline {timeline}).",
        "The members may have started a new cluster on empty disks. Stop the clients, check "
        "--data-dir, and mount the data volumes. If the new cluster is intended, move that "
        "timeline out of the backup directory.",
    ),
    "hash_mismatch": (
        "The members store different data at revision {revision}. No majority shares the hash of: "
        "{members}.",
        "While the others have a quorum, replace each named member, and keep its old data. If all "
        "members are named, restore the cluster from a backup or from the member that you trust.",
    ),
    "alarm_corrupt": (
        "A CORRUPT alarm names member {member}, so the cluster rejects writes.",
        "Save a snapshot of each member, and replace the member whose hash differs from the "
        "majority's. Then run etcdctl alarm disarm.",
    ),
    "member_data_missing": (
        "Member {member} has started without its data.",
        "Check the member's --data-dir and --wal-dir, and mount its data volume. A member with "
        "--join waits up to a minute for the volume, and then copies the data by itself once the "
        "other members have a quorum.",
    ),
    "member_data_corrupt": (
        "The data of member {member} is corrupt.",
        "Check the member's disk. The member repairs a corrupt database by itself once it reaches "
        "an intact member. With a corrupt WAL, it must join with a new ID.",
    ),
    "member_data_outdated": (
        "Member {member} has started with an outdated copy of its data.",
        "Check that the current data volume is attached. Otherwise the member must join with a new "
        "ID, which a member with --join does by itself once the other members have a quorum.",
    ),
    "member_data_displaced": (
        "Member {member} has exited because its data was deleted, moved or covered by a mount.",
        "The member's log names the path. Mount or move the member's data back into place, and "
        "start the member. If the data was deleted, the member must join with a new ID.",
    ),
    "member_disk_full": (
        "Member {member} has exited because its disk is full.",
        "Enlarge the volume, or free space or inodes outside the data and WAL directories. Then "
        "start the member.",
    ),
    "member_disk_failed": (
        "Member {member} has exited because a write to its disk failed.",
        "Check the disk and its free space. Then start the member.",
    ),
    "member_exited": (
        "Member {member} has exited, or cannot start.",
        "Correct the cause, which the member's log also names. Then start the member.",
    ),
    "cluster_data_missing": (
        "None of the responding members has data. They wait to join a cluster, and never create "
        "one by themselves.",
        "If any disk still has the data, mount it and start its member. Otherwise, run petcd "
        "backup restore with a copy of the backup. If the cluster is new, finish petcd apply.",
    ),
    "certificate_expired": (
        "The {use} certificate of member {member} expired on {date}, so new connections fail.",
        "Renew the certificate now, and replace the file on the member.",
    ),
    "member_tls_failed": (
        "The TLS handshake with member {member} fails ({reason}).",
        "Check which process has the member's client port, the member's certificate, and this "
        "client's certificate and CA. The member reloads its certificate without a restart. If a "
        "certificate is not yet valid, check the hosts' clocks.",
    ),
    "peer_tls_failed": (
        "The TLS handshake between member {member} and {peer} fails.",
        "Correct --listen-peer-urls, --peer-cert-file, --peer-key-file or --peer-trusted-ca-file. "
        "The members' logs name any rejected certificate. If it is not yet valid, check the hosts' "
        "clocks.",
    ),
    "peer_url_unreachable": (
        "Member {member} reaches the other members, but none of them reaches its peer URL.",
        "Make the member's --listen-peer-urls and firewall rules match its advertised peer URL.",
    ),
    "link_drops_packets": (
        "Small requests between member {member} and {peer} succeed, but large requests time out.",
        "Compare the MTU of the hosts, tunnels and routers between these members, and check for "
        "packet loss, before you stop any member.",
    ),
    "member_restarting": (
        "Member {member} keeps stopping and restarting.",
        "Read the logs, and check the member's memory limit, watchdog and health checks.",
    ),
    "link_unstable": (
        "Member {member} keeps losing its connection to {peer}, and reconnecting.",
        "Check the network interfaces, switches and proxies between these members, and check for "
        "pauses of their hosts.",
    ),
    "cluster_unreachable": (
        "No endpoint responds ({reason}).",
        "Check --endpoints, the TLS flags, and that the members are running (see --ssh).",
    ),
    "member_unreachable": (
        "Member {member} does not respond ({reason}).",
        "The member has reported no cause. Check its log, listen URLs and firewall, and start it "
        "if it is not running. On systemd hosts, petcd doctor --ssh root reads the log. If the "
        "member was decommissioned, run etcdctl member remove.",
    ),
    "endpoint_unreachable": (
        "The endpoint {member} does not respond ({reason}), and is not a member's client URL.",
        "Remove the endpoint from the clients' settings, or check the proxy at that address. If "
        "its member was removed by mistake, move its data directory away, run etcdctl member "
        "add, and start it.",
    ),
    "member_not_started": (
        "Member {member} was added to the cluster, but has never started.",
        "Start the member. If it is running, add its client URL to --endpoints to see what it "
        "waits for.",
    ),
    "member_without_leader": (
        "Member {member} is not connected to the leader, and serves only stale data.",
        "Check the network and the TLS settings between this member and the other peer URLs.",
    ),
    "link_broken": (
        "Members {member} and {peer} have no working peer connection to each other.",
        "Check both members' peer URLs, firewall rules and peer certificates before you stop any "
        "member.",
    ),
    "member_failing": (
        "Member {member} responds, but fails its health check ({reason}; committed entries that "
        "it has not applied: {entries}).",
        "No other check explains this failure. Read the member's log before you stop any member.",
    ),
    "member_repaired": (
        "Member {member} replaced its {fault} data by itself on {date} (self-repairs: {count}).",
        "Check the member's disk, memory and --data-dir, and that its data volume is mounted. Then "
        "delete the record of the repairs, or let this finding expire after a day.",
    ),
    "member_cannot_copy": (
        "Member {member} needs a copy of the data, but cannot reach {peer}.",
        "Check these members' URLs, firewall rules and peer certificates. The member then "
        "continues by itself.",
    ),
    "member_starting": (
        "Member {member} responds, but does not serve clients yet ({reason}).",
        "The member continues by itself. Resolve the named cause if it persists.",
    ),
    "no_quorum": (
        "The cluster has no quorum: {responding} of {voters} voters can vote, and {needed} are "
        "needed. Writes and linearizable reads fail.",
        "Bring the other members back with their data. Only if that data is permanently lost, run "
        "petcd recover on the member with the most recent log.",
    ),
    "quorum_lost": (
        "Quorum is lost at these endpoints: they reach only {reached} of the {total} members, "
        "including themselves. Password logins need a quorum, so the member list is unavailable.",
        "Start or reconnect the other members. Pass all client URLs in --endpoints to see which "
        "members are down, and whether the others have a quorum of their own.",
    ),
    "no_leader": (
        "No responding member has a working leader. Writes, logins and linearizable reads fail "
        "there.",
        "An election takes a few seconds. If the problem persists, check that a majority of the "
        "members is running, and that the members can reach each other's peer URLs.",
    ),
    "writes_stalled": (
        "The leader cannot commit its entries, so writes fail (healthy voters: {healthy} of "
        "{voters}).",
        "Repair the unhealthy members.",
    ),
    "member_waiting": (
        "Member {member} responds, and waits for a quorum.",
        "Keep this member and its data. It continues by itself once it reaches a majority of the "
        "voters.",
    ),
    "alarm_nospace": (
        "Member {member} has raised a NOSPACE alarm, so the cluster rejects writes that add data.",
        "Delete keys, compact the history and defragment. Alternatively, raise "
        "--quota-backend-bytes, if the disk is large enough. If the disk is full, enlarge "
        "it or remove other files first. Then disarm the alarm, "
        "once any CORRUPT alarm is resolved.",
    ),
    "disk_nearly_full": (
        "The {use} volume of member {member} has {free} of {size} left (time until full: {left}). "
        "A member exits when its disk is full.",
        "Enlarge the volume, or free space outside the data and WAL directories.",
    ),
    "quota_nearly_full": (
        "The database of member {member} uses {percent}% of its quota ({size} of {quota}, with "
        "{in_use} in use; time until full: {left}). At the quota, the cluster rejects writes.",
        "Find the largest prefixes. Delete keys, compact the history and defragment, or raise "
        "--quota-backend-bytes.",
    ),
    "backup_disk_nearly_full": (
        "The backup volume of {members} has {free} of {size} left (time until full: {left}).",
        "Enlarge the volume, or free space outside the backup directory. If `petcd backup list` "
        "shows older snapshots or timelines, `petcd backup prune` or a shorter --backup-retention "
        "also frees space.",
    ),
    "backup_unavailable": (
        "The backup directory of {members} is missing or unreadable.",
        "Mount the backup volume, or correct --backup-dir.",
    ),
    "backup_key_mismatch": (
        "Member {member} lacks a key with which its backup directory is encrypted.",
        "Give all members the same --backup-key-file, with the old key on the second line after a "
        "rotation, and restart them. The member's log shows whether the member still writes files.",
    ),
    "backup_not_restorable": (
        "The backup directory of {members} does not restore as a whole: {reason}.",
        "Save a snapshot now. Then verify the backup to list the histories or the missing files.",
    ),
    "backup_verification_failed": (
        "The backup of member {member} failed its last verification, and may not be restorable.",
        "Save a snapshot now. Then verify the backup to find the corrupt file.",
    ),
    "security_setting_invalid": (
        "The security setting {setting} of member {member} is blank, misspelled or contradictory, "
        "so it is not in effect as written.",
        "Find the error in the member's startup log, correct the setting, and restart the member.",
    ),
    "settings_differ": (
        "The settings of {members} differ from those of the other members: {settings}.",
        "Give all members the same values. Change one member at a time, and only while the other "
        "members are healthy.",
    ),
    "member_name_duplicate": (
        "The members {members} do not have unique names: more than one is named {name}.",
        "Give each member its own --name, and restart them one at a time.",
    ),
    "client_url_wrong": (
        "Member {member} responds, but not at its advertised client URL ({reason}).",
        "Check that URL's firewall rules and certificate, or correct --advertise-client-urls.",
    ),
    "clock_drift": (
        "The clock of member {member} differs from the clock of {peer}.",
        "Synchronize the clocks with NTP. Certificates, tokens and backups depend on them.",
    ),
    "slow_disk": (
        "WAL syncs on member {member} take {latency}, which is longer than the heartbeat interval "
        "of {heartbeat} (election timeout: {election}).",
        "Move the data directory to a faster or dedicated disk, or raise --heartbeat-interval and "
        "--election-timeout on all members.",
    ),
    "slow_network": (
        "A round trip from member {member} to {peer} takes {latency}, which is more than a tenth "
        "of the election timeout of {election} (heartbeat interval: {heartbeat}).",
        "Check the network and the CPU load of both members. If the latency is normal, set "
        "--heartbeat-interval to the round-trip time and --election-timeout to at least ten times "
        "that, on all members.",
    ),
    "member_lagging": (
        "Member {member} is {entries} entries behind the cluster.",
        "A member that has just started catches up by itself. Otherwise, check the member's CPU, "
        "disk and network.",
    ),
    "no_failure_tolerance": (
        "The cluster cannot tolerate the failure of a member (healthy voters: {healthy} of "
        "{voters}).",
        "A cluster needs at least three voters that are healthy and connected to each other.",
    ),
    "membership_waiting": (
        "The leader is waiting before it changes the membership ({reason}).",
        "Resolve the named cause if it persists. The leader then continues by itself.",
    ),
    "backup_stale": (
        "The backup of member {member} has not advanced for {age}.",
        "Check that the member's backup directory is mounted, writable and not full. The member's "
        "log names the cause.",
    ),
    "offsite_copy_missing": (
        "Member {member} has made no off-site copy of its backup since it started {age} ago.",
        _CHECK_REMOTE,
    ),
    "offsite_copy_stale": (
        "The off-site copy of the backup of member {member} has not advanced for {age}.",
        _CHECK_REMOTE,
    ),
    "certificate_expiring": (
        "The {use} certificate of member {member} expires on {date}.",
        "Renew the certificate before that date, and replace the file on the member.",
    ),
    "client_certificate_expiring": (
        "A client certificate that is in use expires on {date}.",
        "Renew the certificate, give it to the application, and let the application reconnect.",
    ),
    "auth_disabled": (
        "Authentication is disabled, so every client that can connect may read and write all keys.",
        "Create the user root, and users and roles for your applications. Then enable "
        "authentication.",
    ),
    "peer_auth_disabled": (
        "Clients must authenticate, but the peer port accepts any caller on: {members}. Anyone who "
        "can reach a peer port can impersonate a member, and read and change the data.",
        "Set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file instead of "
        "--peer-auto-tls, and listen only on https:// peer URLs. petcd init generates "
        "certificates.",
    ),
    "client_tls_disabled": (
        "Clients connect without TLS to: {members}. Keys and passwords are sent in plaintext.",
        "Set --cert-file and --key-file, and use https:// client URLs. petcd init generates "
        "certificates.",
    ),
    "peer_tls_disabled": (
        "Peers connect without TLS to: {members}. Anyone who can reach a peer port can read and "
        "change the data.",
        "Set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, and use https:// peer "
        "URLs. petcd init generates certificates.",
    ),
    "version_skew": (
        "The members run different versions: {versions}.",
        "Finish the upgrade or migration, one member at a time.",
    ),
    "scrub_overdue": (
        "Member {member} has not verified its whole database for {age}.",
        "Check that --scrub-interval is not 0, and search the member's log for failed scrubs.",
    ),
    "backup_missing": (
        "No member writes a continuous backup.",
        "Set --backup-dir on every member. If you back up in another way, run petcd doctor "
        "with --skip backups.",
    ),
    "data_set_aside": (
        "Member {member} keeps old data in its data directory: {paths}.",
        "Keep that data until the cluster is healthy and you have verified its contents.",
    ),
}
"""The templates of each code's problem and advice. Findings of equal severity have this order."""

CONDITION = ("Member {member} reports: {message}.", "{advice}")
"""The templates of any other code: a member sends the texts of its own conditions."""

BACKUP_PROBLEMS: dict[str, str] = {
    "ambiguous": "it has several histories, and none of them continues all the others",
    "incomplete": "a file that the latest state needs is missing or unreadable",
    "gap": "the latest state restores, but a file that earlier states need is missing",
}

REASONS: dict[str, str] = {
    "unreachable": "the member does not respond",
    "not_ready": "the member does not serve clients yet",
    "not_reported": "the member does not report this information",
    "not_probed": "the member's health check is not accessible, so the member does not count",
    "not_measured": "the member has no measurement yet, or does not report it",
    "hidden_certificates": "the member does not report its peer and CA certificates",
    "not_requested": "this check runs only on request",
    "no_remote": "no member has --backup-remote, so no off-site copy is known",
    "skipped": "skipped with --skip",
    "needs_root": "this check requires the root role",
    "no_leader": "the cluster has no leader",
    "no_member_list": "the member list is unavailable",
    "endpoints_only": "only the responding endpoints were checked, not the other members",
    "no_common_revision": "the members are at different revisions or compaction points",
    "failed": "a request failed or timed out",
}
