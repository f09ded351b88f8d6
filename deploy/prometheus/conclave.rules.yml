# Alarms for Prometheus. They expect the job "conclave" of docs/health.md, with one target for each node.
groups:
  - name: conclave
    rules:
      - alert: ConclaveNodeDown
        expr: up{job="conclave"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "Start it again. With two nodes of three the cluster goes on, with one it does not."
      - alert: ConclaveSealed
        expr: conclave_unsealed == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is sealed, and answers nobody"
          action: "conclave operator unseal"
      - alert: ConclaveWithoutLeader
        expr: max(conclave_raft_leader_known) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader, so nobody can write"
          action: "See which nodes are down: conclave status. docs/disaster.md has the way out if a majority is lost."
      - alert: ConclaveDiskFull
        expr: conclave_disk_free_bytes / conclave_disk_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than a tenth of its disk left"
          action: "docs/disk.md says what takes the room, and what a full disk means."
      - alert: ConclaveClock
        expr: abs(conclave_clock_offset_seconds) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of the others"
          action: "Correct it; the node need not be restarted."
      - alert: ConclaveBackupsFail
        expr: max(conclave_backup_schedules_failing) > 0 or min(conclave_backup_age_seconds) > 2 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No good snapshot was made lately"
          action: "conclave operator snapshot schedules"
      - alert: ConclaveUsersStay
        expr: max(conclave_effects_systems_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Users whose lease has ended cannot be removed from a database or another system"
          action: "The leader's log names the system and the reason."
      - alert: ConclaveScrubOverdue
        expr: time() - conclave_scrub_completed_seconds > 7 * 86400 and conclave_scrub_completed_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not verified its data for a week"
          action: "See its log: the disk may be too slow."
