# Alert rules for Prometheus. Each node is one target. A job may have other targets too, but only one Conclave cluster.
groups:
  - name: conclave
    rules:
      # A target is a node if it is in the job of docs/operations/monitoring.md, is a pod of the Helm chart, or has reported a node's metrics lately.
      # ConclaveStandbyUnreachable reports the standbys that the leader misses too.
      - alert: ConclaveNodeDown
        expr: >-
          (up{job="conclave"} == 0 or up{app_kubernetes_io_name="conclave"} == 0 or (up == 0 and last_over_time(conclave_unsealed[1d])))
          unless (last_over_time(conclave_standby[1d]) == 1
            and on (job) (conclave_standby_members_responding < conclave_standby_members and on (job, instance) conclave_leads == 1))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down"
          action: "Restart it. A cluster of three keeps serving with two nodes, but not with one."
      - alert: ConclaveSealed
        expr: conclave_unsealed == 0 unless conclave_removed == 1 unless conclave_standby == 1 unless conclave_fenced == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is sealed, and serves no requests"
          action: "conclave operator unseal"
      - alert: ConclaveWithoutLeader
        expr: max by (job) (conclave_raft_leader_known) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader, so writes fail"
          action: "See which nodes are down: conclave status. docs/operations/disaster-recovery.md explains how to recover from the loss of quorum."
      - alert: ConclaveDiskFull
        expr: conclave_disk_free_bytes / conclave_disk_bytes < 0.1 or conclave_audit_disk_free_bytes / conclave_audit_disk_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than a tenth of its disk left"
          action: "docs/operations/disk-space.md explains what uses the space, and the effects of a full disk."
      - alert: ConclaveClock
        expr: abs(conclave_clock_offset_seconds) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other nodes' clocks"
          action: "Correct it; the node need not be restarted."
      - alert: ConclaveClusterTime
        expr: max by (job) (abs(conclave_cluster_time_offset_seconds)) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cluster time differs from the members' wall clocks"
          action: "conclave operator clock"
      - alert: ConclaveAllClocksWrong
        expr: min by (job) (abs(conclave_wall_time_seconds - timestamp(conclave_wall_time_seconds))) > 30
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The members' wall clocks differ from that of Prometheus"
          action: "Correct them before you restart or unseal the cluster: docs/operations/node-clocks.md#clock-skew."
      - alert: ConclaveBackupsFail
        expr: max by (job) (conclave_backup_schedules_failing) > 0 or min by (job) (conclave_backup_age_seconds) > 2 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No snapshot was verified recently"
          action: "conclave backup schedules"
      - alert: ConclaveAlertsDoNotArrive
        expr: max by (job) (conclave_alert_channels_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An alert channel is failing, so an attack may go unnoticed"
          action: "conclave alert channel list"
      - alert: ConclaveUsersStay
        expr: max by (job) (conclave_effects_systems_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A database or another external system is failing, so users outlive their leases, or passwords are not rotated"
          action: "The leader's log names the system and the reason."
      - alert: ConclaveScrubOverdue
        expr: time() - conclave_scrub_completed_seconds > 7 * 86400 and conclave_scrub_completed_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not verified its data for a week"
          action: "See its log: the disk may be too slow."
      - alert: ConclaveServesNobody
        expr: max by (job) (conclave_can_answer) == 0 unless min by (job) (conclave_standby) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node is ready to serve requests"
          action: "conclave operator diagnose"
      - alert: ConclaveNodeNotReady
        expr: conclave_can_answer == 0 and conclave_unsealed == 1 unless (conclave_standby == 1 and conclave_raft_leader_known == 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unsealed, and fails its health check"
          action: "conclave status on that node names the reason."
      - alert: ConclaveRemovedNodeRuns
        expr: conclave_removed == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was removed from the cluster, and still runs"
          action: "Stop it, and remove it from Prometheus, load balancers and clients."
      - alert: ConclaveSurvivesNoFailure
        expr: max by (job) (conclave_raft_failure_tolerance unless conclave_standby == 1) < 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The next failure of a voter stops the cluster"
          action: "Restart the voters that are down, repair full or stalled disks, or add nodes until there are three. Restart no other until then."
      # Indexes and terms jump at a forced promotion: each epoch has 1e13 indexes.
      - alert: ConclaveNodeBehind
        expr: >-
          max by (job) (conclave_raft_applied_index) - on (job) group_right conclave_raft_applied_index > 50000
          and floor(conclave_raft_applied_index / 1e13) == on (job) group_left floor(max by (job) (conclave_raft_applied_index) / 1e13)
          unless (conclave_standby == 1 and conclave_raft_leader_known == 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lags behind the other nodes"
          action: "Check with conclave operator members whether it is receiving a snapshot. If not, check its disk and its network."
      - alert: ConclaveElections
        expr: max by (job) (delta(conclave_raft_term[15m]) unless changes(conclave_epoch[1h]) > 0) > 10
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing, and writes wait each time"
          action: "Look for a slow disk, a busy machine or lost packets. Between data centres, raise raft.heartbeat."
      - alert: ConclaveVersionsDiffer
        expr: count by (job) (count by (job, version) (conclave_build_info)) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "The nodes have run different versions for a day"
          action: "Finish the upgrade: conclave operator members shows each node's version."
      - alert: ConclaveRequestsFail
        expr: sum without (outcome) (rate(conclave_requests_total{outcome="failed"}[5m])) / sum without (outcome) (rate(conclave_requests_total[5m])) > 0.05 and conclave_unsealed == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fails more than one request in twenty"
          action: "conclave operator diagnose, and then the node's log."
      - alert: ConclaveOverloaded
        expr: rate(conclave_requests_overloaded_total[5m]) > 0 or rate(conclave_connections_refused_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects clients because of a limit"
          action: "Its log names the limit and the client. docs/reference/limits.md says what to raise."
      - alert: ConclaveCommitsSlow
        expr: histogram_quantile(0.9, rate(conclave_commit_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One write in ten through {{ $labels.instance }} waits more than 250 ms for its commit"
          action: "Look at how long the disks take to sync, and at the network between the nodes."
      - alert: ConclaveDiskSlow
        expr: histogram_quantile(0.5, rate(conclave_raft_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Half of the Raft log's syncs on {{ $labels.instance }} take more than 100 ms, which delays writes and elections"
          action: "Check the storage of the data directory, such as its volume's IOPS limit. See docs/operations/node-maintenance.md."
      - alert: ConclaveDiskStalled
        expr: conclave_raft_disk_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not respond, so the node neither commits nor serves"
          action: "Check the storage of the data directory. Do not restart the node, which would seal it; it continues when the disk does."
      - alert: ConclaveLoginsRefused
        expr: sum by (job, method) (increase(conclave_logins_total{outcome="refused"}[10m])) > 100
        labels: {severity: warning}
        annotations:
          summary: "Many logins by {{ $labels.method }} are failing: an application has old credentials, or someone is guessing passwords"
          action: "conclave audit query --outcome denied --since 1h"
      - alert: ConclaveRotationsFail
        expr: max by (job) (conclave_rotations{state="failing"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Password rotations are failing"
          action: "conclave rotation status shows which and why; add --mount secret for kv secrets."
      - alert: ConclaveNoBackups
        expr: max by (job) (conclave_backup_schedules) == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "No snapshot schedule exists"
          action: "conclave backup schedule. If something else saves them, remove this alert."
      - alert: ConclaveAuditSinkDown
        expr: conclave_audit_sink_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log to {{ $labels.sink }}, which is {{ $labels.strictness }}"
          action: "Its log has the reason. To drop a sink, remove it from the configuration and send SIGHUP."
      - alert: ConclaveDiskFills
        expr: conclave_disk_free_bytes < 2 * 86400 * conclave_disk_growth_bytes_per_second or conclave_audit_disk_free_bytes < 2 * 86400 * conclave_audit_disk_growth_bytes_per_second
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} will be full within two days"
          action: "Free space or enlarge the disk; docs/operations/disk-space.md explains what uses the space."
      - alert: ConclaveCertificateExpires
        expr: conclave_certificate_expiry_seconds - time() < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within a week"
          action: "conclave operator diagnose says how each kind is renewed."
      - alert: ConclaveOpenFiles
        expr: conclave_open_files / conclave_open_files_limit > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to its limit of open files, at which it stops"
          action: "Raise LimitNOFILE in its unit, and restart it."
      - alert: ConclaveConfigurationRefused
        expr: conclave_config_reload_failed == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected its configuration on SIGHUP, and may not start with it"
          action: "Its log has the reason. Correct the file, and send SIGHUP again."
      - alert: ConclaveWillNeedShares
        expr: conclave_unseal_ways_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may stay sealed after its next restart"
          action: "Its log names the failing auto-unseal provider. Fix it while the node runs."
      # A node that is cut off itself overestimates the lag, so the lowest value counts.
      - alert: ConclaveStandbyLags
        expr: min by (job, standby_site) (conclave_standby_lag_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A forced promotion of site {{ $labels.standby_site }} would lose more than 30 seconds of writes"
          action: "Check the network between the sites, and the standbys' disks: conclave operator site list"
      - alert: ConclaveStandbyUnreachable
        expr: max by (job, standby_site) (conclave_standby_members - conclave_standby_members_responding and on (job, instance) conclave_leads == 1) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leader cannot reach {{ $value }} of the nodes in standby site {{ $labels.standby_site }}"
          action: "Start them, or repair the network between the sites. The active site does not depend on them."
      - alert: ConclaveStandbyNotDrilled
        expr: max by (job, standby_site) (conclave_standby_drill_seconds) == 0 or time() - max by (job, standby_site) (conclave_standby_drill_seconds) > 90 * 86400
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Standby site {{ $labels.standby_site }} has passed no drill in the last 90 days"
          action: "conclave operator site drill"
      - alert: ConclaveActiveSiteSealed
        expr: conclave_leads == 1 and conclave_unsealed == 0 and on (job) (conclave_standby == 1 and conclave_unsealed == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The active site is sealed while a standby serves requests, so no credential is revoked in external systems, rotated or synced"
          action: "conclave operator unseal --all"
      - alert: ConclaveOldSiteRuns
        expr: max by (job) (conclave_epoch) > min by (job) (conclave_epoch)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some nodes have not learned of a forced promotion, and may accept writes that will be discarded"
          action: "Stop them, or let them reach the promoted site: docs/operations/site-failover.md#fencing."
      - alert: ConclaveFenced
        expr: conclave_fenced == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is fenced, and has not received the promoted site's data"
          action: "Check with conclave operator members whether it is receiving a snapshot. If not, check the network between the sites."
