# Alerts for Prometheus: add this file to `rule_files`, or set prometheusRule.enabled in the chart.
# The replicas of one cluster must have the same label `job`, and the same `namespace` if they have one.
groups:
  - name: raftudp
    rules:
      # The range keeps it firing for a day if no replica is left to report anything.
      - alert: RaftudpNoLeader
        expr: |
          group by (namespace, job) (last_over_time(raftudp_term{job=~".+"}[1d]))
          unless on (namespace, job) (raftudp_role{job=~".+", role="leader"} == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no leader, and refuses reads and writes."
          description: Run `raftudp why`. It names the cause, and the command that helps.

      - alert: RaftudpNoFailureTolerated
        expr: max by (namespace, job) (raftudp_failures_tolerated{job=~".+"}) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The next failure stops {{ $labels.job }}."
          description: Do not restart or drain anything. Run `raftudp why`, and start the members that it names. A cluster needs three members to tolerate a failure.

      - alert: RaftudpMemberDown
        expr: max by (namespace, job, peer) (raftudp_peer_last_contact_seconds{job=~".+"}) > 10
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} of {{ $labels.job }} does not answer the leader."
          description: Start {{ $labels.peer }}, or repair its network. If its machine is lost, start it empty under the same name.

      # A rolling update of seven members can change the leader seven times.
      - alert: RaftudpFrequentElections
        expr: max by (namespace, job) (increase(raftudp_leader_changes_total{job=~".+"}[15m])) > 8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The leader of {{ $labels.job }} changed more than 8 times in 15 minutes."
          description: Look for a CPU limit, a slow disk or lost datagrams. If the network stalls, raise the election timeout.

      - alert: RaftudpSlowDisk
        expr: histogram_quantile(0.99, rate(raftudp_disk_sync_duration_seconds_bucket{job=~".+"}[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ or $labels.pod $labels.instance }} takes more than 100 ms for 1 % of its syncs."
          description: Move other programs off this disk, or give the replica a faster one.

      - alert: RaftudpOverloaded
        expr: |
          group by (namespace, job, instance, pod) (
            raftudp_request_wait_longest_seconds{job=~".+"} > 0.5
            or rate(raftudp_requests_dropped_total{job=~".+"}[3m]) > 0
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} gets more requests than it can serve."
          description: Send fewer or smaller requests, or give the replica more processor time. Its log names the clients of slow requests.

      # Full, or full within four hours at the speed of the last hour.
      - alert: RaftudpStoreFilling
        expr: |
          group by (namespace, job) (
            raftudp_data_memory_bytes{job=~".+"} / raftudp_data_bytes_maximum > 0.8
            or (
              raftudp_data_memory_bytes{job=~".+"} / raftudp_data_bytes_maximum > 0.5
              and predict_linear(raftudp_data_memory_bytes[1h], 4 * 3600) > raftudp_data_bytes_maximum
            )
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} is nearly full, or fills quickly. A full store refuses writes that add data."
          description: Delete keys that are not needed, or give all replicas more memory.

      # A member that is down lags too, but has an alert of its own.
      - alert: RaftudpMemberLagging
        expr: |
          max by (namespace, job, peer) (
            (raftudp_peer_lag_entries{job=~".+"} > 1000 or raftudp_peer_lag_bytes{job=~".+"} > 8 * 1024 * 1024)
            and raftudp_peer_last_contact_seconds <= 10
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} of {{ $labels.job }} lacks more than 1,000 log entries or 8 MiB."
          description: Check the disk, the processor and the network of {{ $labels.peer }}.

      # A replica forgets its last backup in a restart, so the rule looks at the whole time.
      - alert: RaftudpBackupTooOld
        expr: |
          group by (namespace, job) (raftudp_term{job=~".+"})
          and on (namespace, job) (last_over_time(raftudp_term{job=~".+"}[1h] offset 26h))
          unless on (namespace, job) (
            time() - max_over_time(raftudp_last_backup_timestamp_seconds{job=~".+"}[26h]) < 26 * 3600
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} had no backup for 26 hours."
          description: Take one now with `raftudp backup`. Then read the log of the CronJob or the timer that should have taken it.
