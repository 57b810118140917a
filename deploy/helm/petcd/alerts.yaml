# These rules work with any job name. The chart narrows job=~".+" to the job of its PodMonitor.
# petcd_finding has the findings of petcd doctor.
groups:
  - name: petcd
    rules:
      # `up` of the targets that are petcd members. A member that is down exports nothing, so this
      # rule remembers it for as long as it is a target. The chart knows its targets, and uses `up`.
      - record: petcd:up
        expr: up and on (job, instance) (petcd_member_state or last_over_time(petcd:up[1d]))
      # The second part covers a Prometheus that has seen no member.
      - alert: petcdClusterIsDown
        expr: >
          group by (job, namespace) (last_over_time(petcd:up{job=~".+"}[1h]))
          unless on (job, namespace) etcd_server_has_leader{job=~".+"} == 1
          or absent_over_time(petcd:up{job=~".+"}[1h])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No member reports a leader. Start a majority of the members.
      - alert: petcdMemberIsDown
        expr: >
          petcd:up{job=~".+"} == 0
          or (etcd_server_has_leader{job=~".+"} == 0 and on (job, instance) petcd:up)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} does not respond, or has no leader."
      - alert: petcdMemberIsMissing
        expr: max by (job, namespace) (petcd_peers_disconnected{job=~".+"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member is missing or cut off, which can block a rollout. Run petcd doctor.
      - alert: petcdMembershipIsWaiting
        expr: max by (job, namespace) (petcd_membership_waiting{job=~".+"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member cannot join or leave, which can block a rollout. Run petcd doctor.
      - alert: petcdLeaderChangesOften
        expr: >
          increase(etcd_server_leader_changes_seen_total{job=~".+"}[15m]) > 5
          and on (job, instance) petcd:up
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} sees frequent elections. Check the disks, network and CPU."
      - alert: petcdDiskIsSlow
        expr: petcd_disk_degraded{job=~".+"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has slow WAL syncs."
      - alert: petcdQuotaIsNearlyFull
        expr: >
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~".+"}
          / (etcd_server_quota_backend_bytes{job=~".+"} > 0) > 0.8
          and on (job, instance) petcd:up
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} is close to its space quota. Run petcd doctor."
      - alert: petcdVolumeIsNearlyFull
        expr: petcd_finding{job=~".+", code=~"disk_nearly_full|backup_disk_nearly_full"}
        for: 1m
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} is running out of disk space. Run petcd doctor."
      - alert: petcdMemberRepairedItself
        expr: petcd_finding{job=~".+", code="member_repaired"}
        for: 1m
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has replaced its lost or corrupt data. Run petcd doctor."
      - alert: petcdMemberNeedsAttention
        expr: petcd_condition{job=~".+", severity!="setup"}
        for: 5m
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} reports {{ $labels.code }}. Run petcd doctor."
      - alert: petcdCertificateExpires
        expr: petcd_certificate_expiry_timestamp_seconds{job=~".+"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }}: {{ $labels.use }} expires within 14 days."
      - alert: petcdBackupHasAnotherHistory
        expr: petcd_finding{job=~".+", code="backup_other_history"}
        for: 1m
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} may have started a new, empty cluster. Run petcd doctor."
      - alert: petcdBackupDoesNotRestore
        expr: petcd_finding{job=~".+", code=~"backup_not_restorable|backup_unavailable|backup_key_mismatch"}
        for: 5m
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} has an unusable backup directory. Run petcd doctor."
      - alert: petcdBackupIsStale
        expr: min by (job, namespace) (petcd_backup_restorable_age_seconds{job=~".+"}) > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Recent writes are not backed up. See the server logs.
      - alert: petcdBackupIsFailing
        expr: >
          petcd_backup_verification_failed{job=~".+"} == 1
          or increase(petcd_backup_failures_total{job=~".+"}[15m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} cannot write or verify the backup."
