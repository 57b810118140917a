# The chart replaces job="petcd" with the job of its PodMonitor.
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
      - alert: petcdMembershipIsWaiting
        expr: max by (job) (petcd_membership_waiting{job="petcd"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member is missing or cannot join, which can block a rollout. Run petcd doctor.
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
          / (etcd_server_quota_backend_bytes{job="petcd"} > 0) > 0.85
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} uses more than 85% of its space quota."
      - alert: petcdCertificateExpires
        expr: petcd_certificate_expiry_timestamp_seconds{job="petcd"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }}: {{ $labels.use }} expires within 14 days."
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
