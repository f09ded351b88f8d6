# The alarms that wait for days. They have a file of their own, because promtool evaluates all rules at each step.
rule_files: [conclave.rules.yml]
evaluation_interval: 1d
tests:
  - interval: 1d
    input_series:
      - {series: 'conclave_scrub_completed_seconds{instance="n1"}', values: "3600x20"}
    alert_rule_test:
      - {eval_time: 6d, alertname: ConclaveScrubOverdue}
      - eval_time: 8d
        alertname: ConclaveScrubOverdue
        exp_alerts: [{exp_labels: {severity: warning, instance: n1}, exp_annotations: {summary: "n1 has not verified its data for a week", action: "See its log: the disk may be too slow."}}]
  - interval: 1d
    input_series:
      - {series: 'conclave_build_info{job="conclave", instance="n1", version="1"}', values: "1x3"}
      - {series: 'conclave_build_info{job="conclave", instance="n2", version="2"}', values: "1x3"}
      - {series: 'conclave_backup_schedules{job="conclave", instance="n1"}', values: "0x3"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2d
        exp_samples:
          - {labels: '{alertname="ConclaveVersionsDiffer"}', value: 1}
          - {labels: '{alertname="ConclaveNoBackups"}', value: 1}
  - interval: 1d
    input_series:
      - {series: 'conclave_standby_drill_seconds{instance="n1", standby_site="never"}', values: "0x95"}
      - {series: 'conclave_standby_drill_seconds{instance="n1", standby_site="once"}', values: "3600x95"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 89d
        exp_samples: [{labels: '{alertname="ConclaveStandbyNotDrilled"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 93d
        exp_samples: [{labels: '{alertname="ConclaveStandbyNotDrilled"}', value: 2}]
