# Each alarm is raised once: promtool test rules conclave.test.yml
rule_files: [conclave.rules.yml]
evaluation_interval: 30s
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="n3"}', values: "1 0x30"}
      - {series: 'conclave_unsealed{instance="n1"}', values: "1x30"}
      - {series: 'conclave_unsealed{instance="n2"}', values: "1 0x30"}
      - {series: 'conclave_raft_leader_known{instance="n1"}', values: "1 0x30"}
      - {series: 'conclave_disk_free_bytes{instance="n1"}', values: "5x30"}
      - {series: 'conclave_disk_bytes{instance="n1"}', values: "100x30"}
      - {series: 'conclave_clock_offset_seconds{instance="n2"}', values: "-3x30"}
      - {series: 'conclave_backup_schedules_failing{instance="n1"}', values: "1x30"}
      - {series: 'conclave_effects_systems_failing{instance="n1"}', values: "1x30"}
    alert_rule_test:
      - {eval_time: 1m, alertname: ConclaveNodeDown} # not at once
      - eval_time: 5m
        alertname: ConclaveNodeDown
        exp_alerts: [{exp_labels: {severity: warning, job: conclave, instance: n3}, exp_annotations: {summary: "n3 does not answer", action: "Start it again. With two nodes of three the cluster goes on, with one it does not."}}]
      - eval_time: 5m
        alertname: ConclaveSealed
        exp_alerts: [{exp_labels: {severity: warning, instance: n2}, exp_annotations: {summary: "n2 is sealed, and answers nobody", action: "conclave operator unseal"}}]
      - eval_time: 5m
        alertname: ConclaveWithoutLeader
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "The cluster has no leader, so nobody can write", action: "See which nodes are down: conclave status. docs/disaster.md has the way out if a majority is lost."}}]
      - eval_time: 10m
        alertname: ConclaveDiskFull
        exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "n1 has less than a tenth of its disk left", action: "docs/disk.md says what takes the room, and what a full disk means."}}]
      - eval_time: 10m
        alertname: ConclaveClock
        exp_alerts: [{exp_labels: {severity: warning, instance: n2}, exp_annotations: {summary: "The clock of n2 differs from those of the others", action: "Correct it; the node need not be restarted."}}]
      - eval_time: 15m
        alertname: ConclaveBackupsFail
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "No good snapshot was made lately", action: "conclave operator snapshot schedules"}}]
      - eval_time: 20m
        alertname: ConclaveUsersStay
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Users whose lease has ended cannot be removed from a database or another system", action: "The leader's log names the system and the reason."}}]
  - interval: 1d
    input_series:
      - {series: 'conclave_scrub_completed_seconds{instance="n1"}', values: "3600x20"}
    alert_rule_test:
      - {eval_time: 6d, alertname: ConclaveScrubOverdue}
      - eval_time: 8d
        alertname: ConclaveScrubOverdue
        exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "n1 has not verified its data for a week", action: "See its log: the disk may be too slow."}}]
