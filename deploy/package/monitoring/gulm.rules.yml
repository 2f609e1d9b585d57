# Alert rules for lock_gulmd. Scrape every server with job="gulm" and, if there is
# more than one cluster, a target label "cluster". If all alerts go to one place, let
# GulmNoMaster inhibit the others of its cluster, and GulmFencePending GulmLockWaitsLong.
groups:
  - name: gulm
    rules:
      - record: cluster:masters:count
        expr: sum by (cluster) (gulm_server_role{role="master"}) or 0 * count by (cluster) (up{job="gulm"})
      # The master's list of problems, which is that of gulm_tool status. Kinds that have an alert of their own
      # below are left out, so a new kind alerts without a change of these rules.
      - record: cluster_kind_level:problems:max
        expr: >
          max by (cluster, kind, level) (
            gulm_problems{kind!~"fence_(pending|failed|manual|needs_server|ineffective)|fencing_paused.*|journal_(replay|not_replayed)|certificate|node_storage|storage_outage"} > 0
            and on (cluster, instance) gulm_server_role{role="master"} == 1)
          unless on (cluster, kind) (
            gulm_problems{kind=~"server_(down|stopped|not_ready)"} and on (cluster) ALERTS{alertname="GulmNoSpareServer"})
          unless on (cluster, kind) (
            gulm_problems{kind="fence_device"} and on (cluster) ALERTS{alertname="GulmNodeCannotBeFenced"})
      - alert: GulmStopped
        expr: max by (cluster, kind) (cluster_kind_level:problems:max{level="stopped"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Locks are not granted until an operator acts: {{ $labels.kind }}"
          action: "gulm_tool status"
          manual: "problems.md#{{ $labels.kind }}"
      # Ten minutes in all. The offset keeps a rolling restart from showing as a pending alert.
      - alert: GulmDegraded
        expr: >
          max by (cluster, kind) (
            cluster_kind_level:problems:max{level="warning"} and cluster_kind_level:problems:max offset 5m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster is degraded: {{ $labels.kind }}"
          action: "gulm_tool status"
          manual: "problems.md#{{ $labels.kind }}"
      # Servers are scraped at different times, up to a minute apart, so the count alone can be 0 or 2 after a handover.
      # Quick handovers can hide every master from the scrapes; a standby then shows that there is one.
      - alert: GulmNoMaster
        expr: >
          (cluster:masters:count == 0 and on (cluster) up{job="gulm"} offset 85s
            unless on (cluster) max_over_time(gulm_server_role{role="master"}[85s]) == 1
            unless on (cluster) (
              gulm_server_role{role="standby"} == 1 and on (cluster) max_over_time(gulm_server_role{role="master"}[5m]) == 1))
          or count by (cluster) (
            gulm_server_role{role="master"} == 1 and gulm_server_role offset 85s == 1
            and min_over_time(gulm_server_role{role="master"}[85s]) == 1) > 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} masters instead of 1: no lock is granted, or servers contradict each other"
          action: "gulm_tool status; start the servers that are down"
      # Locks are served meanwhile. A lock server that restarts is away for less than five minutes.
      - alert: GulmNoSpareServer
        expr: >
          max by (cluster) (max_over_time(gulm_failure_tolerance[5m])) == 0
          and on (cluster) max by (cluster) (gulm_servers_configured) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one more lock server stops all locks"
          action: "gulm_tool status; start or repair the missing server"
      # A good fence takes 1 to 10 s. An agent may take 60 s, and a watchdog as the second method ends after 141 s.
      - alert: GulmFencePending
        expr: time() - max by (cluster, node) (gulm_fence_pending_since_timestamp_seconds) > 180
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} has failed and is not fenced for {{ $value | humanizeDuration }}: its locks stay retained"
          action: "gulm_tool fence show {{ $labels.node }}"
      # At once if many nodes vanished; after an hour if an operator may have forgotten it.
      - alert: GulmFencingPaused
        expr: >
          max by (cluster, by) (gulm_fencing_paused_since_timestamp_seconds{by="breaker"}) > 0
          or time() - max by (cluster, by) (gulm_fencing_paused_since_timestamp_seconds{by="operator"}) > 3600
        labels: {severity: critical}
        annotations:
          summary: "Automatic fencing is paused by the {{ $labels.by }}: locks of failed nodes stay retained"
          action: "find the common cause, then gulm_tool fence resume"
      # Two rehearsals in a row, with the default interval.
      - alert: GulmNodeCannotBeFenced
        expr: max by (cluster, node) (gulm_fence_method_ready) == 0
        for: 25m
        labels: {severity: warning}
        annotations:
          summary: "No fence method of {{ $labels.node }} would work now"
          action: "gulm_tool fence rehearse {{ $labels.node }}"
      - alert: GulmFenceLied
        expr: sum by (cluster, node) (increase(gulm_fence_lies_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "The power of {{ $labels.node }} was reported as cut, and it was still running"
          action: "two machines may have written: check the data, then the outlets in nodes.ccs"
      # A failover to another path takes less than a minute.
      - alert: GulmStorageFailing
        expr: max by (cluster, node) (gulm_node_storage_failing_seconds) > 60
        labels: {severity: critical}
        annotations:
          summary: "Shared storage does not answer on {{ $labels.node }}"
          action: "gulm_tool status names the device, and says if all nodes are affected"
      # Set this for each application. Waits behind failed nodes are left to GulmFencePending.
      # The standbys of a service wait by design, so the lockspace "services" is left out.
      - alert: GulmLockWaitsLong
        expr: time() - min by (cluster, lockspace) (gulm_lock_wait_oldest_timestamp_seconds{blocked_by="holder", lockspace!="services"}) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A request in {{ $labels.lockspace }} waits for {{ $value | humanizeDuration }} for a holder that is logged in"
          action: "gulm_tool locks --blocked"
      - alert: GulmJobKilled
        expr: time() - max by (cluster, node, reason) (gulm_job_killed_timestamp_seconds{reason!="operator"}) < 3600
        labels: {severity: warning}
        annotations:
          summary: "A job on {{ $labels.node }} was killed or lost its lock: {{ $labels.reason }}"
          action: "gulm_tool events names the job; check whether it must run again"
      # This is for daily jobs: copy it with a matcher on "lock" for other periods. It needs a scrape of /metrics/jobs.
      - alert: GulmJobHasNotSucceeded
        expr: time() - max by (cluster, lockspace, lock) (gulm_job_last_success_timestamp_seconds) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Job {{ $labels.lock }} in {{ $labels.lockspace }} has had no success in 26 hours"
          action: "gulm_tool jobs shows its last run"
      # Set this above the run time of your longest job. A run that is skipped does not wait, so only the holder's age shows a
      # hang. Leaders and services run long by design. The range bridges a failover; "for" lets a new master learn which jobs have finished.
      - alert: GulmJobRunsLong
        expr: >
          time() - min by (cluster, lockspace) (
            min_over_time(gulm_job_oldest_timestamp_seconds{wait!="leader", lockspace!="services"}[2m])) > 6 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A job in {{ $labels.lockspace }} has been running for {{ $value | humanizeDuration }}, and keeps its later runs from starting"
          action: "find it with gulm_tool locks; end it with gulm_tool end-job LOCK; limit it with --max-time"
      - alert: GulmJournalNotReplayed
        expr: time() - min by (cluster, lockspace) (gulm_journal_dirty_since_timestamp_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: "A journal of {{ $labels.lockspace }} is not replayed for {{ $value | humanizeDuration }}"
          action: "gulm_tool journals"
      - alert: GulmNodeUnsteady
        expr: sum by (cluster, node) (increase(gulm_node_heartbeats_late_total[1h])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} was silent for more than half of its expiry time {{ $value | humanize }} times in an hour"
          action: "look at its load and network before it is expired"
      # Restarting three servers one after the other makes three. After possible log loss the term jumps, so its changes are counted.
      - alert: GulmElectionsOften
        expr: max by (cluster) (changes(gulm_term[15m])) >= 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} elections in 15 minutes"
          action: "look for slow disks, an unsteady network, or a server that restarts"
      - alert: GulmSyncSlow
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(gulm_log_sync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync (99th percentile)"
          action: "move the data directory to a disk of its own"
      # Three quarters of the limit, to warn before gulm_tool status does. Above the limit GulmDegraded follows.
      - alert: GulmDiskLatencyHigh
        expr: gulm_disk_latency_seconds > 0.75 * gulm_latency_limit_seconds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A sync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}, which leaves little time for a failover"
          action: "reduce the load on its disk, or raise the expiry time"
      - alert: GulmNetworkLatencyHigh
        expr: max by (cluster, peer) (gulm_network_latency_seconds > ignoring (peer) group_left 0.75 * gulm_latency_limit_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A round trip from the master to {{ $labels.peer }} takes {{ $value | humanizeDuration }}, which leaves little time for a failover"
          action: "reduce the load on the network, or raise the expiry time"
      # Renewals are due 30 days before the end, so this one has failed. A server may still know an old
      # certificate of a node that another one has seen renewed: the latest counts.
      - alert: GulmCertificateExpiresSoon
        expr: max by (cluster, role, name) (gulm_certificate_expiry_timestamp_seconds) - time() < 21 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.role }} {{ $labels.name }} ends in {{ $value | humanizeDuration }}"
          action: "gulm_tool cert renew; a node without a valid certificate is expired when its connection ends"
      - alert: GulmDataFolderFull
        expr: gulm_data_free_bytes < 1073741824
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanize1024 }}B left for the data directory of {{ $labels.instance }}: the server will stop"
          action: "make room; never delete files of the data directory"
      - alert: GulmLocksNearLimit
        expr: max by (cluster) (gulm_locks_limit_used / gulm_locks_limit) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of max_locks are used; at 100 % requests are refused"
          action: "gulm_tool node list shows which node has most; raise max_locks"
      - alert: GulmStateNearLimit
        expr: >
          max by (cluster, limit) (
            label_replace(gulm_resources / gulm_resources_limit, "limit", "max_resources", "", "")
            or label_replace(gulm_lockspaces / gulm_lockspaces_limit, "limit", "max_lockspaces", "", "")
            or label_replace((gulm_sessions > gulm_minimum_holds or gulm_minimum_holds) / gulm_sessions_limit, "limit", "max_sessions", "", "")) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.limit }} are used; at 100 % requests are rejected"
          action: "gulm_tool lockspaces shows kept values, and gulm_tool node list the sessions; or raise the limit"
