rule_files: [gulm.rules.yml]
evaluation_interval: 15s
tests:
  - name: a pending fence alerts once, and goes on through a change of master
    interval: 15s
    input_series:
      - {series: 'gulm_fence_pending_since_timestamp_seconds{cluster="farm7",node="fs03",instance="lk1"}', values: '60x12 stale _x100'}
      - {series: 'gulm_fence_pending_since_timestamp_seconds{cluster="farm7",node="fs03",instance="lk2"}', values: '60x80'}
    alert_rule_test:
      - {eval_time: 3m45s, alertname: GulmFencePending}
      - eval_time: 4m15s
        alertname: GulmFencePending
        exp_alerts:
          - exp_labels: {severity: critical, cluster: farm7, node: fs03}
            exp_annotations: {summary: "fs03 has failed and is not fenced for 3m 15s: its locks stay retained", action: "gulm_tool fence show fs03"}
      - eval_time: 5m
        alertname: GulmFencePending
        exp_alerts:
          - exp_labels: {severity: critical, cluster: farm7, node: fs03}
            exp_annotations: {summary: "fs03 has failed and is not fenced for 4m 0s: its locks stay retained", action: "gulm_tool fence show fs03"}

  - name: all servers down is no master, an election of 30 s is not
    interval: 15s
    input_series:
      - {series: 'up{job="gulm",cluster="farm7",instance="lk1"}', values: '1x20 0x40'}
      - {series: 'up{job="gulm",cluster="farm7",instance="lk2"}', values: '1x20 0x40'}
      - {series: 'gulm_server_role{cluster="farm7",instance="lk1",role="master"}', values: '1x7 0x12 stale _x40'}
      - {series: 'gulm_server_role{cluster="farm7",instance="lk2",role="master"}', values: '0x9 1x10 stale _x40'}
    alert_rule_test:
      - {eval_time: 2m30s, alertname: GulmNoMaster}
      - eval_time: 7m
        alertname: GulmNoMaster
        exp_alerts:
          - exp_labels: {severity: critical, cluster: farm7}
            exp_annotations: {summary: "0 masters instead of 1: no lock is granted, or servers contradict each other", action: "gulm_tool status; start the servers that are down"}

  - name: a rolling restart of three servers is quiet, five elections are not
    interval: 1m
    input_series:
      - {series: 'gulm_term{cluster="farm7",instance="lk1"}', values: '7x20 8 9 10x20 11 12 13 14 15x20'}
      - {series: 'gulm_term{cluster="lossy",instance="lk1"}', values: '7x20 850000000000x40'}
    alert_rule_test:
      - {eval_time: 25m, alertname: GulmElectionsOften}
      - eval_time: 50m
        alertname: GulmElectionsOften
        exp_alerts:
          - exp_labels: {severity: warning, cluster: farm7}
            exp_annotations: {summary: "5 elections in 15 minutes", action: "look for slow disks, an unsteady network, or a server that restarts"}

  - name: one of three servers missing for ten minutes, with a change of master in between; one server alone never alerts
    interval: 15s
    input_series:
      - {series: 'gulm_servers_configured{cluster="farm7",instance="lk1"}', values: '3x100'}
      - {series: 'gulm_failure_tolerance{cluster="farm7",instance="lk1"}', values: '1x20 0x10 stale _x100'}
      - {series: 'gulm_failure_tolerance{cluster="farm7",instance="lk2"}', values: '_x32 0x100'}
      - {series: 'gulm_servers_configured{cluster="solo",instance="a"}', values: '1x100'}
      - {series: 'gulm_failure_tolerance{cluster="solo",instance="a"}', values: '0x100'}
    alert_rule_test:
      - {eval_time: 14m45s, alertname: GulmNoSpareServer}
      - eval_time: 15m30s
        alertname: GulmNoSpareServer
        exp_alerts:
          - exp_labels: {severity: warning, cluster: farm7}
            exp_annotations: {summary: "The loss of one more lock server stops all locks", action: "gulm_tool status; start or repair the missing server"}

  - name: a pause by an operator may last an hour, one by the breaker alerts at once
    interval: 1m
    input_series:
      - {series: 'gulm_fencing_paused_since_timestamp_seconds{cluster="a",by="operator",instance="lk1"}', values: '60x90'}
      - {series: 'gulm_fencing_paused_since_timestamp_seconds{cluster="b",by="breaker",instance="lk1"}', values: '60x90'}
    alert_rule_test:
      - eval_time: 2m
        alertname: GulmFencingPaused
        exp_alerts:
          - exp_labels: {severity: critical, cluster: b, by: breaker}
            exp_annotations: {summary: "Automatic fencing is paused by the breaker: locks of failed nodes stay retained", action: "find the common cause, then gulm_tool fence resume"}
      - eval_time: 62m
        alertname: GulmFencingPaused
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, by: operator}
            exp_annotations: {summary: "Automatic fencing is paused by the operator: locks of failed nodes stay retained", action: "find the common cause, then gulm_tool fence resume"}
          - exp_labels: {severity: critical, cluster: b, by: breaker}
            exp_annotations: {summary: "Automatic fencing is paused by the breaker: locks of failed nodes stay retained", action: "find the common cause, then gulm_tool fence resume"}

  - name: one method that works is enough, and one failed rehearsal is no alert
    interval: 1m
    input_series:
      - {series: 'gulm_fence_method_ready{cluster="a",node="fs01",method="bmc",instance="lk1"}', values: '0x90'}
      - {series: 'gulm_fence_method_ready{cluster="a",node="fs01",method="power",instance="lk1"}', values: '1x90'}
      - {series: 'gulm_fence_method_ready{cluster="a",node="fs02",method="power",instance="lk1"}', values: '1x9 0x10 1x10 0x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: GulmNodeCannotBeFenced}
      - {eval_time: 50m, alertname: GulmNodeCannotBeFenced}
      - eval_time: 60m
        alertname: GulmNodeCannotBeFenced
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, node: fs02}
            exp_annotations: {summary: "No fence method of fs02 would work now", action: "gulm_tool fence rehearse fs02"}

  - name: a fence that was no fence alerts for an hour; the restart of a server does not
    interval: 1m
    input_series:
      - {series: 'gulm_fence_lies_total{cluster="a",node="fs01",instance="lk1"}', values: '0x10 1x100'}
      - {series: 'gulm_fence_lies_total{cluster="a",node="fs02",instance="lk1"}', values: '2x10 _x2 0x100'}
    alert_rule_test:
      - {eval_time: 10m, alertname: GulmFenceLied}
      - eval_time: 30m
        alertname: GulmFenceLied
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, node: fs01}
            exp_annotations: {summary: "The power of fs01 was reported as cut, and it was still running", action: "two machines may have written: check the data, then the outlets in nodes.ccs"}
      - {eval_time: 80m, alertname: GulmFenceLied}

  - name: a long wait for a holder alerts, one behind a failed node does not
    interval: 15s
    input_series:
      - {series: 'gulm_lock_wait_oldest_timestamp_seconds{cluster="a",lockspace="billing",blocked_by="holder",instance="lk1"}', values: '60x60'}
      - {series: 'gulm_lock_wait_oldest_timestamp_seconds{cluster="a",lockspace="data",blocked_by="fence",instance="lk1"}', values: '60x60'}
    alert_rule_test:
      - {eval_time: 6m30s, alertname: GulmLockWaitsLong}
      - eval_time: 8m
        alertname: GulmLockWaitsLong
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, lockspace: billing}
            exp_annotations: {summary: "A request in billing waits for 7m 0s for a holder that is logged in", action: "gulm_tool locks --blocked"}

  - name: a journal that is not replayed alerts after ten minutes
    interval: 1m
    input_series:
      - {series: 'gulm_journal_dirty_since_timestamp_seconds{cluster="a",lockspace="data",instance="lk1"}', values: '_ 60x30 stale'}
    alert_rule_test:
      - {eval_time: 11m, alertname: GulmJournalNotReplayed}
      - eval_time: 13m
        alertname: GulmJournalNotReplayed
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, lockspace: data}
            exp_annotations: {summary: "A journal of data is not replayed for 12m 0s", action: "gulm_tool journals"}
      - {eval_time: 33m, alertname: GulmJournalNotReplayed}

  - name: late heartbeats are counted across masters
    interval: 1m
    input_series:
      - {series: 'gulm_node_heartbeats_late_total{cluster="a",node="fs01",instance="lk1"}', values: '0x5 1 2 3 4x80'}
      - {series: 'gulm_node_heartbeats_late_total{cluster="a",node="fs01",instance="lk2"}', values: '0x20 1 2 3 4x60'}
      - {series: 'gulm_node_heartbeats_late_total{cluster="a",node="fs02",instance="lk2"}', values: '0x20 1 2x60'}
    alert_rule_test:
      - {eval_time: 15m, alertname: GulmNodeUnsteady}
      - eval_time: 60m
        alertname: GulmNodeUnsteady
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, node: fs01}
            exp_annotations: {summary: "fs01 was silent for more than half of its expiry time 8 times in an hour", action: "look at its load and network before it is expired"}

  - name: a disk that is slow for ten minutes alerts
    interval: 1m
    input_series:
      - {series: 'gulm_log_sync_duration_seconds_bucket{cluster="a",instance="lk1",le="0.256"}', values: '0+100x60'}
      - {series: 'gulm_log_sync_duration_seconds_bucket{cluster="a",instance="lk1",le="1"}', values: '0+200x60'}
      - {series: 'gulm_log_sync_duration_seconds_bucket{cluster="a",instance="lk1",le="+Inf"}', values: '0+200x60'}
      - {series: 'gulm_log_sync_duration_seconds_bucket{cluster="a",instance="lk2",le="0.256"}', values: '0+200x60'}
      - {series: 'gulm_log_sync_duration_seconds_bucket{cluster="a",instance="lk2",le="1"}', values: '0+200x60'}
      - {series: 'gulm_log_sync_duration_seconds_bucket{cluster="a",instance="lk2",le="+Inf"}', values: '0+200x60'}
    alert_rule_test:
      - {eval_time: 9m, alertname: GulmSyncSlow}
      - eval_time: 20m
        alertname: GulmSyncSlow
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: lk1}
            exp_annotations: {summary: "The disk of lk1 takes 985.1ms for a sync (99th percentile)", action: "move the data directory to a disk of its own"}

  - name: a certificate that was renewed on one server counts as renewed
    interval: 1m
    input_series:
      - {series: 'gulm_certificate_expiry_timestamp_seconds{cluster="a",role="node",name="fs01",instance="lk1"}', values: '868000x90'}
      - {series: 'gulm_certificate_expiry_timestamp_seconds{cluster="a",role="node",name="fs01",instance="lk2"}', values: '8640000x90'}
      - {series: 'gulm_certificate_expiry_timestamp_seconds{cluster="a",role="ca",name="farm7",instance="lk1"}', values: '871200x90'}
    alert_rule_test:
      - {eval_time: 59m, alertname: GulmCertificateExpiresSoon}
      - eval_time: 62m
        alertname: GulmCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, role: ca, name: farm7}
            exp_annotations: {summary: "The certificate of ca farm7 ends in 10d 0h 58m 0s", action: "gulm_tool cert renew; a node without a valid certificate is expired when its connection ends"}

  - name: kept values and minimum holds near their limits
    interval: 1m
    input_series:
      - {series: 'gulm_lockspaces{cluster="a",instance="lk1"}', values: '90x60'}
      - {series: 'gulm_lockspaces_limit{cluster="a",instance="lk1"}', values: '100x60'}
      - {series: 'gulm_resources{cluster="a",instance="lk1"}', values: '80x60'}
      - {series: 'gulm_resources_limit{cluster="a",instance="lk1"}', values: '100x60'}
      - {series: 'gulm_sessions{cluster="a",instance="lk1"}', values: '5x60'}
      - {series: 'gulm_minimum_holds{cluster="a",instance="lk1"}', values: '85x60'}
      - {series: 'gulm_sessions_limit{cluster="a",instance="lk1"}', values: '100x60'}
    alert_rule_test:
      - {eval_time: 9m, alertname: GulmStateNearLimit}
      - eval_time: 11m
        alertname: GulmStateNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, limit: max_lockspaces}
            exp_annotations: {summary: "90% of max_lockspaces are used; at 100 % requests are rejected", action: "gulm_tool lockspaces shows kept values, and gulm_tool node list the sessions; or raise the limit"}
          - exp_labels: {severity: warning, cluster: a, limit: max_sessions}
            exp_annotations: {summary: "85% of max_sessions are used; at 100 % requests are rejected", action: "gulm_tool lockspaces shows kept values, and gulm_tool node list the sessions; or raise the limit"}

  - name: little space and many locks
    interval: 1m
    input_series:
      - {series: 'gulm_data_free_bytes{cluster="a",instance="lk1"}', values: '536870912x60'}
      - {series: 'gulm_data_free_bytes{cluster="a",instance="lk2"}', values: '53687091200x60'}
      - {series: 'gulm_locks_limit_used{cluster="a",instance="lk1"}', values: '90x60'}
      - {series: 'gulm_locks_limit{cluster="a",instance="lk1"}', values: '100x60'}
    alert_rule_test:
      - {eval_time: 4m, alertname: GulmDataFolderFull}
      - {eval_time: 9m, alertname: GulmLocksNearLimit}
      - eval_time: 11m
        alertname: GulmDataFolderFull
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: lk1}
            exp_annotations: {summary: "512MiB left for the data directory of lk1: the server will stop", action: "make room; never delete files of the data directory"}
      - eval_time: 11m
        alertname: GulmLocksNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a}
            exp_annotations: {summary: "90% of max_locks are used; at 100 % requests are refused", action: "gulm_tool node list shows which node has most; raise max_locks"}

  # The master's problems alert by level. A standby that is cut off has its own view, which does not count.
  - interval: 1m
    input_series:
      - {series: 'gulm_server_role{cluster="c",instance="lk1",role="master"}', values: 1x20}
      - {series: 'gulm_server_role{cluster="c",instance="lk2",role="master"}', values: 0x20}
      - {series: 'gulm_problems{cluster="c",instance="lk1",kind="members_partitioned",level="stopped"}', values: 0 0 1x18}
      - {series: 'gulm_problems{cluster="c",instance="lk1",kind="fence_failed",level="stopped"}', values: 1x20}
      - {series: 'gulm_problems{cluster="c",instance="lk1",kind="unknown",level="warning"}', values: 1x20}
      - {series: 'gulm_problems{cluster="c",instance="lk1",kind="server_down",level="warning"}', values: 1x20}
      - {series: 'gulm_problems{cluster="c",instance="lk1",kind="mount",level="handled"}', values: 1x20}
      - {series: 'gulm_problems{cluster="c",instance="lk2",kind="no_quorum",level="stopped"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 2m, alertname: GulmStopped}
      - eval_time: 4m
        alertname: GulmStopped
        exp_alerts:
          - exp_labels: {cluster: c, kind: members_partitioned, severity: critical}
            exp_annotations: {summary: "Locks are not granted until an operator acts: members_partitioned", action: gulm_tool status, manual: "problems.md#members_partitioned"}
      - {eval_time: 9m, alertname: GulmDegraded}
      - eval_time: 11m
        alertname: GulmDegraded
        exp_alerts:
          - exp_labels: {cluster: c, kind: unknown, severity: warning}
            exp_annotations: {summary: "The cluster is degraded: unknown", action: gulm_tool status, manual: "problems.md#unknown"}
          - exp_labels: {cluster: c, kind: server_down, severity: warning}
            exp_annotations: {summary: "The cluster is degraded: server_down", action: gulm_tool status, manual: "problems.md#server_down"}

  - name: a latency near its limit alerts if it lasts
    interval: 1m
    input_series:
      - {series: 'gulm_latency_limit_seconds{cluster="farm7",instance="lk1"}', values: '0.1x30'}
      - {series: 'gulm_disk_latency_seconds{cluster="farm7",instance="lk1"}', values: '0.07x7 2x1 0.07x4 0.08x15'}
      - {series: 'gulm_network_latency_seconds{cluster="farm7",instance="lk1",peer="lk2"}', values: '0.07x7 2x1 0.07x4 0.08x15'}
      - {series: 'gulm_network_latency_seconds{cluster="farm7",instance="lk1",peer="lk3"}', values: '0.001x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: GulmDiskLatencyHigh}
      - {eval_time: 9m, alertname: GulmNetworkLatencyHigh}
      - eval_time: 25m
        alertname: GulmDiskLatencyHigh
        exp_alerts:
          - exp_labels: {severity: warning, cluster: farm7, instance: lk1}
            exp_annotations:
              summary: "A sync on lk1 takes 80ms, which leaves little time for a failover"
              action: "reduce the load on its disk, or raise the expiry time"
      - eval_time: 25m
        alertname: GulmNetworkLatencyHigh
        exp_alerts:
          - exp_labels: {severity: warning, cluster: farm7, peer: lk2}
            exp_annotations:
              summary: "A round trip from the master to lk2 takes 80ms, which leaves little time for a failover"
              action: "reduce the load on the network, or raise the expiry time"

  - name: the first killed job alerts once for an hour, also if no server was scraped before it
    interval: 1m
    input_series:
      - {series: 'gulm_job_killed_timestamp_seconds{cluster="c",node="vm1",reason="lease",instance="lk1"}', values: '_x5 290x70'}
      - {series: 'gulm_job_killed_timestamp_seconds{cluster="c",node="vm1",reason="lease",instance="lk2"}', values: '_x5 290x70'}
    alert_rule_test:
      - {eval_time: 4m, alertname: GulmJobKilled}
      - eval_time: 5m
        alertname: GulmJobKilled
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, node: vm1, reason: lease}
            exp_annotations: {summary: "A job on vm1 was killed or lost its lock: lease", action: "gulm_tool events names the job; check whether it must run again"}
      - {eval_time: 66m, alertname: GulmJobKilled}

  - name: a job alerts 26 hours after its last success, until the next one
    interval: 1m
    input_series:
      - {series: 'gulm_job_last_success_timestamp_seconds{cluster="c",lockspace="jobs",lock="backup",instance="lk1"}', values: '-93000x20 1200x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: GulmJobHasNotSucceeded}
      - eval_time: 18m
        alertname: GulmJobHasNotSucceeded
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, lockspace: jobs, lock: backup}
            exp_annotations: {summary: "Job backup in jobs has had no success in 26 hours", action: "gulm_tool jobs shows its last run"}
      - {eval_time: 25m, alertname: GulmJobHasNotSucceeded}

  - name: a hung job alerts through a failover; leaders, services, their standbys and a finished job that the new master counts at first do not
    interval: 1m
    input_series:
      - {series: 'gulm_job_oldest_timestamp_seconds{cluster="c",lockspace="jobs",wait="limited",instance="lk1"}', values: '0x370 stale'}
      - {series: 'gulm_job_oldest_timestamp_seconds{cluster="c",lockspace="jobs",wait="limited",instance="lk2"}', values: '_x372 0x10 stale'}
      - {series: 'gulm_job_oldest_timestamp_seconds{cluster="c",lockspace="held",wait="limited",instance="lk2"}', values: '_x372 0 stale'}
      - {series: 'gulm_job_oldest_timestamp_seconds{cluster="c",lockspace="jobs",wait="leader",instance="lk2"}', values: '0x400'}
      - {series: 'gulm_job_oldest_timestamp_seconds{cluster="c",lockspace="services",wait="limited",instance="lk2"}', values: '0x400'}
      - {series: 'gulm_lock_wait_oldest_timestamp_seconds{cluster="c",lockspace="services",blocked_by="holder"}', values: '0x400'}
    alert_rule_test:
      - {eval_time: 6h, alertname: GulmJobRunsLong}
      - {eval_time: 6h, alertname: GulmLockWaitsLong}
      - eval_time: 6h13m
        alertname: GulmJobRunsLong
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, lockspace: jobs}
            exp_annotations: {summary: "A job in jobs has been running for 6h 13m 0s, and keeps its later runs from starting", action: "find it with gulm_tool locks; end it with gulm_tool end-job LOCK; limit it with --max-time"}
      - {eval_time: 6h30m, alertname: GulmJobRunsLong}

  - name: a hung run without --wait alerts, although the cron runs that it suppresses never wait
    interval: 1m
    input_series:
      - {series: 'gulm_job_oldest_timestamp_seconds{cluster="c",lockspace="jobs",wait="unlimited",instance="lk1"}', values: '0x400'}
    alert_rule_test:
      - {eval_time: 6h, alertname: GulmJobRunsLong}
      - eval_time: 6h13m
        alertname: GulmJobRunsLong
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, lockspace: jobs}
            exp_annotations: {summary: "A job in jobs has been running for 6h 13m 0s, and keeps its later runs from starting", action: "find it with gulm_tool locks; end it with gulm_tool end-job LOCK; limit it with --max-time"}

  - name: a stopped holder alerts, and the end of its job by an operator does not
    interval: 1m
    input_series:
      - {series: 'gulm_problems{cluster="c",kind="holder_stopped",level="warning",instance="lk1"}', values: '1x12 0x5'}
      - {series: 'gulm_server_role{cluster="c",role="master",instance="lk1"}', values: '1x20'}
      - {series: 'gulm_job_killed_timestamp_seconds{cluster="c",node="vm1",reason="operator",instance="lk1"}', values: '_x13 780x5'}
    alert_rule_test:
      - eval_time: 11m
        alertname: GulmDegraded
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, kind: holder_stopped}
            exp_annotations: {summary: "The cluster is degraded: holder_stopped", action: "gulm_tool status", manual: "problems.md#holder_stopped"}
      - {eval_time: 15m, alertname: GulmDegraded}
      - {eval_time: 15m, alertname: GulmJobKilled}

  - name: storage that fails for over a minute alerts once, with its node; a slow path failover does not
    interval: 1m
    input_series:
      - {series: 'gulm_node_storage_failing_seconds{cluster="c",node="fs1",instance="lk1"}', values: '_ _ 30 stale'}
      - {series: 'gulm_node_storage_failing_seconds{cluster="c",node="fs2",instance="lk1"}', values: '_ 20+60x4 stale'}
      - {series: 'gulm_problems{cluster="c",kind="node_storage",level="stopped",instance="lk1"}', values: '0 1x4 0'}
      - {series: 'gulm_server_role{cluster="c",role="master",instance="lk1"}', values: '1x10'}
    alert_rule_test:
      - {eval_time: 1m, alertname: GulmStorageFailing}
      - eval_time: 2m
        alertname: GulmStorageFailing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c, node: fs2}
            exp_annotations: {summary: "Shared storage does not answer on fs2", action: "gulm_tool status names the device, and says if all nodes are affected"}
      - {eval_time: 5m, alertname: GulmStopped}
      - {eval_time: 7m, alertname: GulmStorageFailing}
