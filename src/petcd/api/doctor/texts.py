"""The English text of each finding, and of each reason why a check did not run.

Codes and parameter names are stable, because scripts match them and the console translates them.
"""

FINDINGS: dict[str, tuple[str, str]] = {
    "cluster_unreachable": (
        "No endpoint responds ({reason}).",
        "Check that the members are running, and check --endpoints and the TLS flags.",
    ),
    "no_quorum": (
        "The cluster has no quorum: {responding} of {voters} voters respond, and {needed} are "
        "needed. Writes and linearizable reads fail.",
        "Start or reconnect the unreachable members. If they are lost for good, run `petcd "
        "recover` on a surviving member.",
    ),
    "quorum_lost": (
        "Quorum is lost at these endpoints: they reach only {reached} of the {total} members, "
        "including themselves. Password logins need a quorum, so the member list is unavailable.",
        "Start or reconnect the other members. Pass all client URLs in --endpoints to see which "
        "members are down, and whether the others have a quorum of their own.",
    ),
    "no_leader": (
        "The cluster has no working leader. Writes, logins and linearizable reads fail.",
        "An election takes a few seconds. If the problem persists, check that a majority of the "
        "members is running, and that the members can reach each other's peer URLs. Without a "
        "majority, quorum is lost: start the other members, or run `petcd recover` on a surviving "
        "member if they are lost for good.",
    ),
    "no_failure_tolerance": (
        "The cluster cannot tolerate the failure of a member (healthy voters: {healthy} of "
        "{voters}).",
        "Repair the unhealthy members first. If the cluster has fewer than three voters, add "
        "members.",
    ),
    "different_clusters": (
        "The endpoints belong to different clusters: {clusters}. This report covers only one.",
        "Check --endpoints. If these members should form one cluster, stop the clients, and save a "
        "snapshot of each cluster before you replace any member.",
    ),
    "link_broken": (
        "Members {member} and {peer} have no working peer connection to each other.",
        "Check both members' peer URLs, firewall rules and peer certificates before you stop any "
        "member.",
    ),
    "membership_waiting": (
        "The leader is waiting before it changes the membership ({reason}).",
        "Resolve the named cause if it persists. The leader then continues by itself.",
    ),
    "member_unreachable": (
        "Member {member} does not respond ({reason}).",
        "Check the member's process, log and network. If the member is lost for good, replace it.",
    ),
    "member_not_started": (
        "Member {member} was added to the cluster, but has never started.",
        "Start the member, or remove it with `etcdctl member remove {member}`.",
    ),
    "member_without_leader": (
        "Member {member} is not connected to the leader, and serves only stale data.",
        "Check the network and the TLS settings between this member and the other peer URLs.",
    ),
    "member_lagging": (
        "Member {member} is {entries} entries behind the cluster.",
        "A member that has just started catches up by itself. Otherwise, check the member's CPU, "
        "disk and network.",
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
    "quota_nearly_full": (
        "The database of member {member} uses {percent}% of its quota ({size} of {quota}, with "
        "{in_use} in use). At the quota, the cluster rejects writes.",
        "Find the largest prefixes with `petcd usage`. Delete keys, compact the history and "
        "defragment, or raise --quota-backend-bytes.",
    ),
    "alarm_nospace": (
        "Member {member} has raised a NOSPACE alarm, so the cluster rejects writes that add data.",
        "Delete keys, compact the history and defragment, or raise --quota-backend-bytes. Then run "
        "`etcdctl alarm disarm`.",
    ),
    "alarm_corrupt": (
        "A CORRUPT alarm names member {member}, so the cluster rejects writes.",
        "Replace the member, so that it receives the data of the other members. Then run `etcdctl "
        "alarm disarm`.",
    ),
    "hash_mismatch": (
        "The members store different data at revision {revision}. No majority shares the hash of: "
        "{members}.",
        "Stop each named member, keep a copy of its data directory, and replace the member. If all "
        "members are named, restore the cluster from a backup or from the member that you trust.",
    ),
    "certificate_expiring": (
        "The {use} certificate of member {member} expires on {date}.",
        "Renew the certificate before that date, and replace the file on the member.",
    ),
    "certificate_expired": (
        "The {use} certificate of member {member} expired on {date}, so new connections fail.",
        "Renew the certificate now, and replace the file on the member.",
    ),
    "auth_disabled": (
        "Authentication is disabled, so every client that can connect may read and write all keys.",
        "Create the user root with `etcdctl user add root`, create users and roles for your "
        "applications, and run `etcdctl auth enable`.",
    ),
    "security_setting_invalid": (
        "The security setting {setting} of member {member} is blank, misspelled or contradictory, "
        "so it is not in effect as written.",
        "Find the error in the member's startup log, correct the setting, and restart the member.",
    ),
    "peer_auth_disabled": (
        "Clients must authenticate, but the peer port accepts any caller on: {members}. Anyone who "
        "can reach a peer port can impersonate a member, and read and change the data.",
        "Set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file instead of "
        "--peer-auto-tls, and listen only on https:// peer URLs. `petcd init` generates "
        "certificates.",
    ),
    "client_tls_disabled": (
        "Clients connect without TLS to: {members}. Keys and passwords are sent in plaintext.",
        "Set --cert-file and --key-file, and use https:// client URLs. `petcd init` generates "
        "certificates.",
    ),
    "peer_tls_disabled": (
        "Peers connect without TLS to: {members}. Anyone who can reach a peer port can read and "
        "change the data.",
        "Set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, and use https:// peer "
        "URLs. `petcd init` generates certificates.",
    ),
    "version_skew": (
        "The members run different versions: {versions}.",
        "Finish the upgrade or migration, one member at a time.",
    ),
    "member_ids_collide": (
        "The IDs of the members {members} all end in {ending}. With such IDs, petcd 0.2.0 and "
        "0.3.0 can give a client the result of another client's write.",
        "Upgrade {old} to petcd 0.4.0 or later now.",
    ),
    "scrub_overdue": (
        "Member {member} has not verified its whole database for {age}.",
        "Check that --scrub-interval is not 0, and search the member's log for failed scrubs.",
    ),
    "backup_missing": (
        "No member writes a continuous backup.",
        "Set --backup-dir on at least two members. If you back up in another way, run `petcd "
        "doctor` with --skip backups.",
    ),
    "backup_stale": (
        "The backup of member {member} has not advanced for {age}.",
        "Check that the member's backup directory is mounted, writable and not full. The member's "
        "log names the cause.",
    ),
    "backup_key_mismatch": (
        "Member {member} lacks a key with which its backup directory is encrypted.",
        "Give all members the same --backup-key-file, with the old key on the second line after a "
        "rotation, and restart them. The member's log tells whether the member still writes files.",
    ),
    "backup_verification_failed": (
        "The backup of member {member} failed its last verification, and may not be restorable.",
        "Save a snapshot with `etcdctl snapshot save` now. Then run `petcd backup verify` on the "
        "backup directory to find the corrupt file.",
    ),
}
"""Maps each code to the templates of the problem and the advice."""

REASONS: dict[str, str] = {
    "unreachable": "the member does not respond",
    "not_reported": "the member does not report this information",
    "not_measured": "the member has no measurement yet, or does not report it",
    "hidden_certificates": "the member does not report its peer and CA certificates",
    "not_requested": "this check runs only on request",
    "skipped": "skipped with --skip",
    "needs_root": "this check requires the root role",
    "no_leader": "the cluster has no leader",
    "no_member_list": "the member list is unavailable",
    "endpoints_only": "only the responding endpoints were checked, not the other members",
    "no_common_revision": "the members are at different revisions or compaction points",
    "failed": "a request failed or timed out",
}
