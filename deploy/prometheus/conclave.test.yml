# Each alarm is raised once: promtool test rules conclave.test.yml conclave.days.test.yml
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
      - {series: 'conclave_alert_channels_failing{instance="n1"}', values: "1x30"}
    alert_rule_test:
      - {eval_time: 1m, alertname: ConclaveNodeDown} # not at once
      - eval_time: 5m
        alertname: ConclaveNodeDown
        exp_alerts: [{exp_labels: {severity: warning, job: conclave, instance: n3}, exp_annotations: {summary: "n3 is down", action: "Restart it. A cluster of three keeps serving with two nodes, but not with one."}}]
      - eval_time: 5m
        alertname: ConclaveSealed
        exp_alerts: [{exp_labels: {severity: warning, instance: n2}, exp_annotations: {summary: "n2 is sealed, and serves no requests", action: "conclave operator unseal"}}]
      - eval_time: 5m
        alertname: ConclaveWithoutLeader
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "The cluster has no leader, so writes fail", action: "See which nodes are down: conclave status. docs/operations/disaster-recovery.md explains how to recover from the loss of quorum."}}]
      - eval_time: 10m
        alertname: ConclaveDiskFull
        exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "n1 has less than a tenth of its disk left", action: "docs/operations/disk-space.md explains what uses the space, and the effects of a full disk."}}]
      - eval_time: 10m
        alertname: ConclaveClock
        exp_alerts: [{exp_labels: {severity: warning, instance: n2}, exp_annotations: {summary: "The clock of n2 differs from the other nodes' clocks", action: "Correct it; the node need not be restarted."}}]
      - eval_time: 15m
        alertname: ConclaveBackupsFail
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "No snapshot was verified recently", action: "conclave backup schedules"}}]
      - eval_time: 15m
        alertname: ConclaveAlertsDoNotArrive
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "An alert channel is failing, so an attack may go unnoticed", action: "conclave alert channel list"}}]
      - eval_time: 20m
        alertname: ConclaveUsersStay
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A database or another external system is failing, so users outlive their leases, or passwords are not rotated", action: "The leader's log names the system and the reason."}}]
  # A shared scrape job: a node that stops and a pod that never started are reported, and another application is not.
  - interval: 1m
    input_series:
      - {series: 'up{job="shared", instance="n1"}', values: "1 0x30"}
      - {series: 'conclave_unsealed{job="shared", instance="n1"}', values: "1 stale"}
      - {series: 'up{job="shared", instance="n2"}', values: "1x30"}
      - {series: 'conclave_unsealed{job="shared", instance="n2"}', values: "1x30"}
      - {series: 'up{job="shared", instance="pod", app_kubernetes_io_name="conclave"}', values: "0x30"}
      - {series: 'up{job="shared", instance="other", app_kubernetes_io_name="shop"}', values: "1 0x30"}
    alert_rule_test:
      - eval_time: 20m
        alertname: ConclaveNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: shared, instance: n1}
            exp_annotations: {summary: "n1 is down", action: "Restart it. A cluster of three keeps serving with two nodes, but not with one."}
          - exp_labels: {severity: warning, job: shared, instance: pod, app_kubernetes_io_name: conclave}
            exp_annotations: {summary: "pod is down", action: "Restart it. A cluster of three keeps serving with two nodes, but not with one."}
  # Cluster time is 3 hours ahead in one cluster and behind in another. In a third all wall clocks are wrong, and in a fourth only one.
  - interval: 1m
    input_series:
      - {series: 'conclave_cluster_time_offset_seconds{job="ahead", instance="n1"}', values: "10800-6x10"}
      - {series: 'conclave_cluster_time_offset_seconds{job="behind", instance="n1"}', values: "-60x10"}
      - {series: 'conclave_cluster_time_offset_seconds{job="right", instance="n1"}', values: "2x10"}
      - {series: 'conclave_wall_time_seconds{job="wrong", instance="n1"}', values: "10800+60x10"}
      - {series: 'conclave_wall_time_seconds{job="wrong", instance="n2"}', values: "10800+60x10"}
      - {series: 'conclave_wall_time_seconds{job="right", instance="n1"}', values: "1+60x10"}
      - {series: 'conclave_wall_time_seconds{job="right", instance="n2"}', values: "10800+60x10"}
    alert_rule_test:
      - {eval_time: 4m, alertname: ConclaveClusterTime}
      - eval_time: 10m
        alertname: ConclaveClusterTime
        exp_alerts: [{exp_labels: {severity: warning, job: ahead}, exp_annotations: &clusterTime {summary: "Cluster time differs from the members' wall clocks", action: "conclave operator clock"}},
          {exp_labels: {severity: warning, job: behind}, exp_annotations: *clusterTime}]
      - eval_time: 10m
        alertname: ConclaveAllClocksWrong
        exp_alerts: [{exp_labels: {severity: critical, job: wrong}, exp_annotations: {summary: "The members' wall clocks differ from that of Prometheus",
          action: "Correct them before you restart or unseal the cluster: docs/operations/node-clocks.md#clock-skew."}}]
  # One node is not ready while another serves. A sealed node has an alert of its own.
  - interval: 1m
    input_series:
      - {series: 'conclave_unsealed{job="conclave", instance="n1"}', values: "1x10"}
      - {series: 'conclave_can_answer{job="conclave", instance="n1"}', values: "1x10"}
      - {series: 'conclave_unsealed{job="conclave", instance="n2"}', values: "1x10"}
      - {series: 'conclave_can_answer{job="conclave", instance="n2"}', values: "0x10"}
      - {series: 'conclave_unsealed{job="conclave", instance="n3"}', values: "0x10"}
      - {series: 'conclave_can_answer{job="conclave", instance="n3"}', values: "0x10"}
    alert_rule_test:
      - {eval_time: 5m, alertname: ConclaveServesNobody}
      - eval_time: 5m
        alertname: ConclaveNodeNotReady
        exp_alerts: [{exp_labels: {severity: warning, job: conclave, instance: n2},
          exp_annotations: {summary: "n2 is unsealed, and fails its health check", action: "conclave status on that node names the reason."}}]
  # A cluster in which much is wrong for an hour. The removed node n2 raises no alarm for its seal.
  - interval: 2m
    input_series:
      - {series: 'conclave_unsealed{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_can_answer{job="conclave", instance="n1"}', values: "0x40"}
      - {series: 'conclave_unsealed{job="conclave", instance="n2"}', values: "0x40"}
      - {series: 'conclave_removed{job="conclave", instance="n2"}', values: "1x40"}
      - {series: 'conclave_raft_failure_tolerance{job="conclave", instance="n1"}', values: "0x40"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="n1"}', values: "0+10000x40"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="n2"}', values: "5x40"}
      - {series: 'conclave_raft_term{job="conclave", instance="n1"}', values: "0+4x40"}
      - {series: 'conclave_build_info{job="conclave", instance="n1", version="1"}', values: "1x40"}
      - {series: 'conclave_build_info{job="conclave", instance="n2", version="2"}', values: "1x40"}
      - {series: 'conclave_requests_total{job="conclave", instance="n1", outcome="ok"}', values: "0+1000x40"}
      - {series: 'conclave_requests_total{job="conclave", instance="n1", outcome="failed"}', values: "0+100x40"}
      - {series: 'conclave_requests_overloaded_total{job="conclave", instance="n1"}', values: "0+1x40"}
      - {series: 'conclave_commit_duration_seconds_bucket{job="conclave", instance="n1", le="0.25"}', values: "0+80x40"}
      - {series: 'conclave_commit_duration_seconds_bucket{job="conclave", instance="n1", le="1"}', values: "0+100x40"}
      - {series: 'conclave_commit_duration_seconds_bucket{job="conclave", instance="n1", le="+Inf"}', values: "0+100x40"}
      - {series: 'conclave_raft_sync_duration_seconds_bucket{job="conclave", instance="n1", le="0.1"}', values: "0+30x40"}
      - {series: 'conclave_raft_sync_duration_seconds_bucket{job="conclave", instance="n1", le="1"}', values: "0+100x40"}
      - {series: 'conclave_raft_sync_duration_seconds_bucket{job="conclave", instance="n1", le="+Inf"}', values: "0+100x40"}
      - {series: 'conclave_raft_disk_stalled{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_logins_total{job="conclave", instance="n1", method="approle", outcome="refused"}', values: "0+50x40"}
      - {series: 'conclave_rotations{job="conclave", instance="n1", state="failing"}', values: "1x40"}
      - {series: 'conclave_backup_schedules{job="conclave", instance="n1"}', values: "0x40"}
      - {series: 'conclave_audit_sink_up{job="conclave", instance="n1", sink="siem", strictness="best-effort"}', values: "0x40"}
      - {series: 'conclave_disk_free_bytes{job="conclave", instance="n1"}', values: "1000000x40"}
      - {series: 'conclave_disk_growth_bytes_per_second{job="conclave", instance="n1"}', values: "10x40"}
      - {series: 'conclave_certificate_expiry_seconds{job="conclave", instance="n1", certificate="node"}', values: "500000x40"}
      - {series: 'conclave_open_files{job="conclave", instance="n1"}', values: "900x40"}
      - {series: 'conclave_open_files_limit{job="conclave", instance="n1"}', values: "1024x40"}
      - {series: 'conclave_config_reload_failed{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_unseal_ways_failing{job="conclave", instance="n1"}', values: "1x40"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="ConclaveServesNobody"}', value: 1}
          - {labels: '{alertname="ConclaveNodeNotReady"}', value: 1}
          - {labels: '{alertname="ConclaveRemovedNodeRuns"}', value: 1}
          - {labels: '{alertname="ConclaveSurvivesNoFailure"}', value: 1}
          - {labels: '{alertname="ConclaveNodeBehind"}', value: 1}
          - {labels: '{alertname="ConclaveElections"}', value: 1}
          - {labels: '{alertname="ConclaveRequestsFail"}', value: 1}
          - {labels: '{alertname="ConclaveOverloaded"}', value: 1}
          - {labels: '{alertname="ConclaveCommitsSlow"}', value: 1}
          - {labels: '{alertname="ConclaveDiskSlow"}', value: 1}
          - {labels: '{alertname="ConclaveDiskStalled"}', value: 1}
          - {labels: '{alertname="ConclaveLoginsRefused"}', value: 1}
          - {labels: '{alertname="ConclaveRotationsFail"}', value: 1}
          - {labels: '{alertname="ConclaveAuditSinkDown"}', value: 1}
          - {labels: '{alertname="ConclaveDiskFills"}', value: 1}
          - {labels: '{alertname="ConclaveCertificateExpires"}', value: 1}
          - {labels: '{alertname="ConclaveOpenFiles"}', value: 1}
          - {labels: '{alertname="ConclaveConfigurationRefused"}', value: 1}
          - {labels: '{alertname="ConclaveWillNeedShares"}', value: 1}
  # The same cluster in good health raises none.
  - interval: 2m
    input_series:
      - {series: 'conclave_unsealed{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_can_answer{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_unsealed{job="conclave", instance="n2"}', values: "1x40"}
      - {series: 'conclave_removed{job="conclave", instance="n2"}', values: "0x40"}
      - {series: 'conclave_raft_failure_tolerance{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="n1"}', values: "0+10000x40"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="n2"}', values: "0+9900x40"}
      - {series: 'conclave_raft_term{job="conclave", instance="n1"}', values: "3x40"}
      - {series: 'conclave_build_info{job="conclave", instance="n1", version="1"}', values: "1x40"}
      - {series: 'conclave_build_info{job="conclave", instance="n2", version="1"}', values: "1x40"}
      - {series: 'conclave_requests_total{job="conclave", instance="n1", outcome="ok"}', values: "0+1000x40"}
      - {series: 'conclave_requests_total{job="conclave", instance="n1", outcome="failed"}', values: "0+10x40"}
      - {series: 'conclave_requests_overloaded_total{job="conclave", instance="n1"}', values: "0+0x40"}
      - {series: 'conclave_commit_duration_seconds_bucket{job="conclave", instance="n1", le="0.25"}', values: "0+95x40"}
      - {series: 'conclave_commit_duration_seconds_bucket{job="conclave", instance="n1", le="1"}', values: "0+100x40"}
      - {series: 'conclave_commit_duration_seconds_bucket{job="conclave", instance="n1", le="+Inf"}', values: "0+100x40"}
      - {series: 'conclave_raft_sync_duration_seconds_bucket{job="conclave", instance="n1", le="0.1"}', values: "0+70x40"}
      - {series: 'conclave_raft_sync_duration_seconds_bucket{job="conclave", instance="n1", le="1"}', values: "0+100x40"}
      - {series: 'conclave_raft_sync_duration_seconds_bucket{job="conclave", instance="n1", le="+Inf"}', values: "0+100x40"}
      - {series: 'conclave_raft_disk_stalled{job="conclave", instance="n1"}', values: "0x40"}
      - {series: 'conclave_logins_total{job="conclave", instance="n1", method="approle", outcome="refused"}', values: "0+5x40"}
      - {series: 'conclave_rotations{job="conclave", instance="n1", state="failing"}', values: "0x40"}
      - {series: 'conclave_backup_schedules{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_audit_sink_up{job="conclave", instance="n1", sink="siem", strictness="best-effort"}', values: "1x40"}
      - {series: 'conclave_disk_free_bytes{job="conclave", instance="n1"}', values: "1000000x40"}
      - {series: 'conclave_disk_growth_bytes_per_second{job="conclave", instance="n1"}', values: "1x40"}
      - {series: 'conclave_certificate_expiry_seconds{job="conclave", instance="n1", certificate="node"}', values: "864000x40"}
      - {series: 'conclave_open_files{job="conclave", instance="n1"}', values: "100x40"}
      - {series: 'conclave_open_files_limit{job="conclave", instance="n1"}', values: "1024x40"}
      - {series: 'conclave_config_reload_failed{job="conclave", instance="n1"}', values: "0x40"}
      - {series: 'conclave_unseal_ways_failing{job="conclave", instance="n1"}', values: "0x40"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 70m, exp_samples: []}
  # A job with only a sealed standby raises none.
  - interval: 1m
    input_series:
      - {series: 'conclave_standby{job="conclave", instance="s1"}', values: "1x20"}
      - {series: 'conclave_unsealed{job="conclave", instance="s1"}', values: "0x20"}
      - {series: 'conclave_can_answer{job="conclave", instance="s1"}', values: "0x20"}
      - {series: 'conclave_raft_leader_known{job="conclave", instance="s1"}', values: "1x20"}
      - {series: 'conclave_standby_lag_seconds{job="conclave", instance="s1", standby_site="dr"}', values: "1x20"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 15m, exp_samples: []}
  # A standby site is cut off. Prometheus still reaches s1, but not s2.
  - interval: 1m
    input_series:
      - {series: 'conclave_standby{job="conclave", instance="n1"}', values: "0x20"}
      - {series: 'conclave_leads{job="conclave", instance="n1"}', values: "1x20"}
      - {series: 'conclave_can_answer{job="conclave", instance="n1"}', values: "1x20"}
      - {series: 'conclave_raft_leader_known{job="conclave", instance="n1"}', values: "1x20"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="n1"}', values: "0+100000x20"}
      - {series: 'conclave_standby_lag_seconds{job="conclave", instance="n1", standby_site="dr"}', values: "0+60x20"}
      - {series: 'conclave_standby_members{job="conclave", instance="n1", standby_site="dr"}', values: "2x20"}
      - {series: 'conclave_standby_members_responding{job="conclave", instance="n1", standby_site="dr"}', values: "0x20"}
      - {series: 'conclave_standby{job="conclave", instance="s1"}', values: "1x20"}
      - {series: 'conclave_unsealed{job="conclave", instance="s1"}', values: "1x20"}
      - {series: 'conclave_can_answer{job="conclave", instance="s1"}', values: "0x20"}
      - {series: 'conclave_raft_leader_known{job="conclave", instance="s1"}', values: "0x20"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="s1"}', values: "5x20"}
      - {series: 'conclave_raft_failure_tolerance{job="conclave", instance="s1"}', values: "-2x20"}
      - {series: 'conclave_standby_lag_seconds{job="conclave", instance="s1", standby_site="dr"}', values: "0+60x20"}
      - {series: 'conclave_standby_members{job="conclave", instance="s1", standby_site="dr"}', values: "2x20"}
      - {series: 'conclave_standby_members_responding{job="conclave", instance="s1", standby_site="dr"}', values: "2x20"}
      - {series: 'up{job="conclave", instance="s2"}', values: "1 0x20"}
      - {series: 'conclave_standby{job="conclave", instance="s2"}', values: "1 stale"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ConclaveStandbyLags"}', value: 1}
          - {labels: '{alertname="ConclaveStandbyUnreachable"}', value: 1}
  # After a forced promotion, n1 is still isolated and n2 is fenced. The jump of indexes and terms is neither lag nor elections.
  - interval: 1m
    input_series:
      - {series: 'conclave_epoch{job="conclave", instance="s1"}', values: "0 1x20"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="s1"}', values: "5 10000000000005x20"}
      - {series: 'conclave_raft_term{job="conclave", instance="s1"}', values: "3 1000000x20"}
      - {series: 'conclave_epoch{job="conclave", instance="n1"}', values: "0x20"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="n1"}', values: "9x20"}
      - {series: 'conclave_epoch{job="conclave", instance="n2"}', values: "1x20"}
      - {series: 'conclave_fenced{job="conclave", instance="n2"}', values: "1x20"}
      - {series: 'conclave_unsealed{job="conclave", instance="n2"}', values: "0x20"}
      - {series: 'conclave_raft_applied_index{job="conclave", instance="n2"}', values: "9x20"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ConclaveOldSiteRuns"}', value: 1}
          - {labels: '{alertname="ConclaveFenced"}', value: 1}

  - name: a sealed active site whose standby serves
    interval: 1m
    input_series:
      - {series: 'conclave_leads{job="conclave", instance="n1"}', values: "1x10"}
      - {series: 'conclave_unsealed{job="conclave", instance="n1"}', values: "0x10"}
      - {series: 'conclave_standby{job="conclave", instance="s1"}', values: "1x10"}
      - {series: 'conclave_unsealed{job="conclave", instance="s1"}', values: "0x4 1x5"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="ConclaveActiveSiteSealed"}', value: 1}
