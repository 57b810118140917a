# The chart replaces job="petcd" with the job of its PodMonitor.
# petcd_finding has the findings of petcd doctor. The other metrics also exist in older releases.
groups:
  - name: petcd
    rules:
      - alert: petcdClusterIsDown
        expr: absent(etcd_server_has_leader{job="petcd"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No member reports a leader. Start a majority of the members.
      - alert: petcdMemberIsDown
        expr: up{job="petcd"} == 0 or etcd_server_has_leader{job="petcd"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} does not respond, or has no leader."
      - alert: petcdMemberIsMissing
        expr: max by (job) (petcd_peers_disconnected{job="petcd"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member is missing or cut off, which can block a rollout. Run petcd doctor.
      - alert: petcdMembershipIsWaiting
        expr: max by (job) (petcd_membership_waiting{job="petcd"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member cannot join or leave, which can block a rollout. Run petcd doctor.
      - alert: petcdLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total{job="petcd"}[15m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} sees frequent elections. Check the disks, network and CPU."
      - alert: petcdDiskIsSlow
        expr: petcd_disk_degraded{job="petcd"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} has slow WAL syncs."
      - alert: petcdQuotaIsNearlyFull
        expr: >
          etcd_mvcc_db_total_size_in_use_in_bytes{job="petcd"}
          / (etcd_server_quota_backend_bytes{job="petcd"} > 0) > 0.8
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} is close to its space quota. Run petcd doctor."
      - alert: petcdVolumeIsNearlyFull
        expr: petcd_finding{job="petcd", code=~"disk_nearly_full|backup_disk_nearly_full"}
        for: 1m
        annotations:
          summary: "{{ $labels.pod }} is running out of disk space. Run petcd doctor."
      - alert: petcdMemberRepairedItself
        expr: petcd_finding{job="petcd", code="member_repaired"}
        for: 1m
        annotations:
          summary: "{{ $labels.pod }} has replaced its lost or corrupt data. Run petcd doctor."
      - alert: petcdMemberNeedsAttention
        expr: petcd_condition{job="petcd", severity!="setup"}
        for: 5m
        annotations:
          summary: "{{ $labels.pod }} reports {{ $labels.code }}. Run petcd doctor."
      - alert: petcdCertificateExpires
        expr: petcd_certificate_expiry_timestamp_seconds{job="petcd"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }}: {{ $labels.use }} expires within 14 days."
      - alert: petcdBackupHasAnotherHistory
        expr: petcd_finding{job="petcd", code="backup_other_history"}
        for: 1m
        annotations:
          summary: "{{ $labels.pod }} may have started a new, empty cluster. Run petcd doctor."
      - alert: petcdBackupDoesNotRestore
        expr: petcd_finding{job="petcd", code=~"backup_not_restorable|backup_unavailable|backup_key_mismatch"}
        for: 5m
        annotations:
          summary: "{{ $labels.pod }} has an unusable backup directory. Run petcd doctor."
      - alert: petcdBackupIsStale
        expr: min by (job) (petcd_backup_restorable_age_seconds{job="petcd"}) > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Recent writes are not backed up. See the server logs.
      - alert: petcdBackupIsFailing
        expr: >
          petcd_backup_verification_failed{job="petcd"} == 1
          or increase(petcd_backup_failures_total{job="petcd"}[15m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} cannot write or verify the backup."
