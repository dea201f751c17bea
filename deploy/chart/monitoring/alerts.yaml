# Alerts for Prometheus: add this file to `rule_files`, or set prometheusRule.enabled in the chart.
# The replicas of one cluster must have the same label `job`, and the same `namespace` if they have one.
# Its HTTP gateways need another `job`, and its etcd gateways a third one.
groups:
  - name: raftudp
    rules:
      # No alert resolves because things got worse. A worse fault takes away the metrics of a lesser one.
      # So the rules below keep a firing alert while it is in this list, which has the alerts of:
      # 1. a cluster without a leader, or a job without a ready gateway. A new leader counts after a
      #    minute, because it does not know yet how long a member has been silent;
      # 2. a process that does not answer Prometheus, until 5 minutes after it has left the targets;
      # 3. a member that does not answer the leader;
      # 4. the process of such a member.
      # Each rule names the labels that match its kept alert, because users add their own, such as `team`.
      - record: alert:raftudp_unconfirmed:firing
        expr: |
          ALERTS{job=~".+", alertname=~"Raftudp.+", alertstate="firing"}
          and on (namespace, job) (
            (
              group by (namespace, job) (last_over_time(raftudp_term{job=~".+"}[1d]))
              or group by (namespace, job) (last_over_time(raftudp_http_ready{job=~".+"}[1d]))
              or group by (namespace, job) (up{job=~".+"} == 0)
            )
            unless on (namespace, job) (
              raftudp_term{job=~".+"} == raftudp_term offset 1m
              and ignoring (role) raftudp_role{role="leader"} == 1
            )
            unless on (namespace, job) (raftudp_http_ready{job=~".+"} == 1)
          )
          or ALERTS{job=~".+", alertname=~"Raftudp.+", alertstate="firing"}
          and on (namespace, job, instance) (last_over_time(up{job=~".+"}[5m]) unless up{job=~".+"} == 1)
          or ALERTS{job=~".+", alertname=~"Raftudp.+", alertstate="firing"}
          and on (namespace, job, peer) (raftudp_peer_last_contact_seconds{job=~".+"} > 10)
          or ALERTS{job=~".+", alertname=~"Raftudp.+", alertstate="firing"}
          and on (namespace, job, instance, pod) (
            label_replace(last_over_time(raftudp_info{job=~".+"}[1d]), "peer", "$1", "name", "(.+)")
            and on (namespace, job, peer) (raftudp_peer_last_contact_seconds{job=~".+"} > 10)
          )

      # The range makes it fire if no replica is left to report anything.
      - alert: RaftudpNoLeader
        expr: |
          (
            group by (namespace, job) (last_over_time(raftudp_term{job=~".+"}[1d]))
            or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpNoLeader"})
          )
          unless on (namespace, job) (raftudp_role{job=~".+", role="leader"} == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no leader, and refuses reads and writes."
          description: Run `raftudp why`. It names the cause, and the command that helps. See raftudp/docs/guides/operate/troubleshoot.md#there-is-no-leader.

      # Only the leader counts. A member that is cut off does not learn that a restore has ended.
      - alert: RaftudpRestoreInterrupted
        expr: |
          group by (namespace, job) (
            raftudp_restore_interrupted{job=~".+"} == 1
            and ignoring (role) raftudp_role{role="leader"} == 1
          )
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpRestoreInterrupted"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A restore of {{ $labels.job }} was interrupted or makes no progress, so it refuses writes."
          description: Run `raftudp why`. It shows the commands that finish the restore or give it up. Both work while a blocked command still exists. See raftudp/docs/guides/operate/back-up.md#if-a-restore-is-interrupted.

      - alert: RaftudpRestoreStuck
        expr: |
          group by (namespace, job) (
            (
              raftudp_restore_running{job=~".+"} == 1
              or raftudp_restore_interrupted{job=~".+"} == 1
              and on (namespace, job) ALERTS{alertname="RaftudpRestoreStuck", alertstate="firing"}
            )
            and ignoring (role) raftudp_role{role="leader"} == 1
          )
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpRestoreStuck"})
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has refused writes for 15 minutes, because a restore is running."
          description: Run `raftudp why` to see its progress, and `raftudp locks` to see where the command runs. `raftudp restore --cancel` gives it up. See raftudp/docs/guides/operate/back-up.md#if-a-restore-is-interrupted.

      # Only the leader's limit counts. Large values are refused before the last percent is used.
      - alert: RaftudpStoreFull
        expr: |
          group by (namespace, job) (
            (
              raftudp_data_memory_bytes{job=~".+"} / raftudp_data_bytes_maximum >= 0.99
              or raftudp_data_memory_bytes{job=~".+"} / raftudp_data_bytes_maximum >= 0.9
              and increase(raftudp_writes_refused_store_full_total{job=~".+"}[5m]) > 0
            )
            and ignoring (role) raftudp_role{role="leader"} == 1
          )
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpStoreFull"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} is full, and refuses writes that add data, also new locks."
          description: Delete keys that are not needed, or give all replicas more memory. `raftudp du` shows the largest prefixes. See raftudp/docs/guides/operate/troubleshoot.md#writes-are-refused.

      - alert: RaftudpNoFailureTolerated
        expr: |
          max by (namespace, job) (raftudp_failures_tolerated{job=~".+"}) == 0
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpNoFailureTolerated"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The next failure stops {{ $labels.job }}."
          description: Do not restart or drain anything. Run `raftudp why`, and start the members that it names. A cluster needs three members to tolerate a failure. See raftudp/docs/guides/operate/troubleshoot.md#a-member-is-down.

      - alert: RaftudpMemberDown
        expr: |
          max by (namespace, job, peer) (raftudp_peer_last_contact_seconds{job=~".+"}) > 10
          or group by (namespace, job, peer) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpMemberDown"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} of {{ $labels.job }} does not answer the leader."
          description: Start {{ $labels.peer }}, or repair its network. If its machine is lost, start it empty under the same name. See raftudp/docs/guides/operate/troubleshoot.md#a-member-is-down.

      # Counts the ends of a long silence, and restarts, which may be too quick to cause one.
      # A silence ends only within a term, because each new leader counts it from 0.
      # A rolling update restarts each member once.
      - alert: RaftudpMemberFlapping
        expr: |
          group by (namespace, job, peer) (
            count_over_time(
              group by (namespace, job, peer) (
                raftudp_peer_last_contact_seconds{job=~".+"} < (raftudp_peer_last_contact_seconds offset 15s > 10)
                and ignoring (peer) raftudp_term == raftudp_term offset 15s
              )[15m:15s]
            ) > 3
            or label_replace(last_over_time(raftudp_info{job=~".+"}[15m]), "peer", "$1", "name", "(.+)")
            and on (namespace, job, instance) changes(process_start_time_seconds{job=~".+"}[15m]) > 3
          )
          or group by (namespace, job, peer) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpMemberFlapping"})
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} of {{ $labels.job }} failed and came back more than 3 times in 15 minutes."
          description: Read the log of {{ $labels.peer }}. Look for crashes, too little memory, or a network that fails. See raftudp/docs/guides/operate/troubleshoot.md#a-member-is-down.

      - alert: RaftudpMemberOutdated
        expr: |
          max by (namespace, job, peer) (raftudp_peer_outdated{job=~".+"}) == 1
          or group by (namespace, job, peer) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpMemberOutdated"})
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} of {{ $labels.job }} gets no data, because its version is too old."
          description: Upgrade {{ $labels.peer }} before you stop another replica. See raftudp/docs/guides/operate/upgrade.md#a-member-is-left-behind.

      # A rolling update of seven members can change the leader seven times.
      - alert: RaftudpFrequentElections
        expr: |
          max by (namespace, job) (increase(raftudp_leader_changes_total{job=~".+"}[15m])) > 8
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpFrequentElections"})
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The leader of {{ $labels.job }} changed more than 8 times in 15 minutes."
          description: Look for restarts, a CPU limit, swapping or lost datagrams. If the network stalls, raise the election timeout. See raftudp/docs/guides/operate/troubleshoot.md#the-leader-changes-often.

      # This alert has all labels of its target. With `alertstate` too, the kept one would count as a new alert.
      - alert: RaftudpSlowDisk
        expr: |
          histogram_quantile(0.99, rate(raftudp_disk_sync_duration_seconds_bucket{job=~".+"}[5m])) > 0.1
          or on (namespace, job, instance, pod) label_replace(
            alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpSlowDisk"}, "alertstate", "", "alertstate", ".*"
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ or $labels.pod $labels.instance }} takes more than 100 ms for 1 % of its syncs."
          description: Move other programs off this disk, or give the replica a faster one. See raftudp/docs/guides/operate/troubleshoot.md#requests-are-slow.

      - alert: RaftudpOverloaded
        expr: |
          group by (namespace, job, instance, pod) (
            raftudp_request_wait_longest_seconds{job=~".+"} > 0.5
            or rate(raftudp_requests_dropped_total{job=~".+"}[3m]) > 0
          )
          or group by (namespace, job, instance, pod) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpOverloaded"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} gets more requests than it can serve."
          description: Send fewer or smaller requests, or give the replica more processor time. Its log names the clients of slow requests. See raftudp/docs/guides/operate/troubleshoot.md#requests-are-slow.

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
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpStoreFilling"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} is nearly full, or fills quickly. A full store refuses writes that add data."
          description: Delete keys that are not needed, or give all replicas more memory. `raftudp du` shows the largest prefixes. See raftudp/docs/guides/operate/troubleshoot.md#writes-are-refused.

      # A member that is down lags too, but starts an alert of its own.
      - alert: RaftudpMemberLagging
        expr: |
          max by (namespace, job, peer) (
            (raftudp_peer_lag_entries{job=~".+"} > 1000 or raftudp_peer_lag_bytes{job=~".+"} > 8 * 1024 * 1024)
            and raftudp_peer_last_contact_seconds <= 10
          )
          or group by (namespace, job, peer) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpMemberLagging"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} of {{ $labels.job }} lacks more than 1,000 log entries or 8 MiB."
          description: Check the disk, the processor and the network of {{ $labels.peer }}.

      # A replica forgets a plain backup in a restart, so the rule looks at the whole time.
      - alert: RaftudpBackupTooOld
        expr: |
          group by (namespace, job) (raftudp_term{job=~".+"})
          and on (namespace, job) (last_over_time(raftudp_term{job=~".+"}[1h] offset 26h))
          unless on (namespace, job) (
            time() - max_over_time(raftudp_last_backup_timestamp_seconds{job=~".+"}[26h]) < 26 * 3600
          )
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpBackupTooOld"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} had no backup for 26 hours."
          description: The backup or its upload has failed. Read the log of the CronJob or of raftudp-backup.service, and start it again. See raftudp/docs/guides/operate/back-up.md#check-the-backups.

      - alert: RaftudpFileRefused
        expr: |
          group by (namespace, job, instance, pod, file) (
            raftudp_file_refused{job=~".+"} == 1 or raftudp_http_file_refused{job=~".+"} == 1
          )
          or group by (namespace, job, instance, pod, file) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpFileRefused"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} can't use its {{ $labels.file }}, so changes in it are not in force."
          description: Run `raftudp why`, and repair the file before the next restart. Users and keys that you removed from it still work. See raftudp/docs/reference/certificates.md#refused-files.

      # The rest is about gateways.
      - alert: RaftudpNoServerReady
        expr: |
          (
            group by (namespace, job) (last_over_time(raftudp_http_ready{job=~".+"}[1d]))
            or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpNoServerReady"})
          )
          unless on (namespace, job) (raftudp_http_ready{job=~".+"} == 1)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No gateway of {{ $labels.job }} is ready, so its callers can't use the store."
          description: Start the gateways, or read their logs. If they run, they reach no replica. Run `raftudp why` then. See raftudp/docs/guides/operate/troubleshoot.md#no-replica-answers.

      - alert: RaftudpServerDown
        expr: |
          group by (namespace, job, instance, pod) (
            (up{job=~".+"} == 0 or raftudp_http_ready{job=~".+"} == 0)
            and on (namespace, job) (raftudp_http_ready{job=~".+"} == 1)
          )
          or group by (namespace, job, instance, pod) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpServerDown"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} of {{ $labels.job }} does not answer, or reaches no replica."
          description: Read its log. Start it, or repair its network.

      # 501 is a call that is not served, which some clients try all the time.
      - alert: RaftudpRequestsFailing
        expr: |
          sum by (namespace, job) (rate(raftudp_http_requests_total{job=~".+", route!~"/livez|/readyz|/metrics", status=~"429|500|503|504|507"}[5m]))
          / sum by (namespace, job) (rate(raftudp_http_requests_total{job=~".+", route!~"/livez|/readyz|/metrics"}[5m]))
          > 0.05
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpRequestsFailing"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5 % of the requests to {{ $labels.job }} fail because of a limit or the cluster."
          description: The event `http_refused` in the gateways' logs has the reason.

      # A gateway uses one processor at most.
      - alert: RaftudpServerOverloaded
        expr: |
          group by (namespace, job, instance, pod) (
            raftudp_http_waiting_for_memory{job=~".+"} > 0
            or (rate(process_cpu_seconds_total{job=~".+"}[5m]) > 0.9 and raftudp_http_ready)
          )
          or group by (namespace, job, instance, pod) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpServerOverloaded"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.pod $labels.instance }} uses a whole processor, or its requests wait for memory."
          description: Run more gateways. If large answers wait, give the gateways more memory, or read in pages. See raftudp/docs/reference/gateways.md#large-answers.

      # Gateways report the files that they use. So this also fires if a renewal has not reached one.
      # The range keeps the value of a dead gateway until RaftudpServerDown fires.
      - alert: RaftudpCertificateExpiresSoon
        expr: |
          min by (namespace, job, file) (last_over_time(raftudp_http_certificate_expiry_timestamp_seconds{job=~".+"}[10m])) - time() < 14 * 86400
          or group by (namespace, job, file) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpCertificateExpiresSoon"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.file }} of {{ $labels.job }} expires within 14 days."
          description: Renew it. The gateways use new files by themselves. If they don't, look for `certificate_invalid` in their logs. See raftudp/docs/guides/secure/certificates.md#renew-a-certificate.

      # A certificate for one day is usually renewed eight hours before its end.
      - alert: RaftudpCertificateExpiresNow
        expr: |
          min by (namespace, job, file) (last_over_time(raftudp_http_certificate_expiry_timestamp_seconds{job=~".+"}[10m])) - time() < 6 * 3600
          or group by (namespace, job, file) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpCertificateExpiresNow"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The {{ $labels.file }} of {{ $labels.job }} expires within 6 hours, or has expired. Callers can't connect then."
          description: Renew it now. The gateways use new files by themselves. If they don't, look for `certificate_invalid` in their logs. See raftudp/docs/guides/secure/certificates.md#renew-a-certificate.

      # The range remembers a use across the restart of a gateway, and between the runs of an hourly job.
      - alert: RaftudpTokenExpiresSoon
        expr: |
          min by (namespace, job) (min_over_time(raftudp_http_token_expiry_timestamp_seconds{job=~".+"}[1h])) - time() < 7 * 86400
          or group by (namespace, job) (alert:raftudp_unconfirmed:firing{job=~".+", alertname="RaftudpTokenExpiresSoon"})
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A token that is in use at {{ $labels.job }} expires within 7 days, or has expired."
          description: Find it with `raftudp access list`, and replace it. The alert ends about an hour after its last use. See raftudp/docs/guides/secure/tokens.md#replace-a-token-without-a-gap.
