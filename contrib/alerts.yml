# Alert rules for Prometheus. `page` needs action now, `ticket` this week. See docs/operations/monitoring.md.
#
# Servers belong to one cluster if their labels cluster, job and namespace agree; a missing label counts as empty.
groups:
  - name: veena
    rules:
      # A stopped server exports nothing. These two rules work with any job name.
      - alert: VeenaAllServersDown
        expr: >-
          group by (cluster, job, namespace) (last_over_time(veena_raft_has_leader[1d]))
            unless group by (cluster, job, namespace) (veena_raft_has_leader)
          or absent_over_time(veena_raft_has_leader[1d])
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job \"veena\" }}: no server can be scraped"
          runbook: "docs/operations/troubleshooting.md#no_quorum"
      # A pod that is gone or Pending is no longer a target, so it has no `up` series. Such a server shows as fewer
      # targets than there are servers, so Prometheus must scrape every server.
      - alert: VeenaServerDown
        expr: >-
          up == 0 and on (cluster, job, namespace) last_over_time(veena_raft_has_leader[1d])
          or count by (cluster, job, namespace) (up)
            < max by (cluster, job, namespace) (veena_raft_voters + veena_raft_nonvoters)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ or $labels.instance \"a server\" }} cannot be scraped; run veena health"
          runbook: "docs/operations/troubleshooting.md#server_down"
      - alert: VeenaNoLeader
        expr: max by (cluster, job, namespace) (veena_raft_has_leader) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: no leader is known: writes fail, local reads continue"
          runbook: "docs/operations/troubleshooting.md#no_quorum"
      - alert: VeenaNodeStopped
        expr: veena_metastore_apply_stopped == 1
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $labels.instance }} stopped applying; check its log"
          runbook: "docs/operations/troubleshooting.md#stopped"
      - alert: VeenaDiskLow
        expr: veena_disk_low == 1
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $labels.instance }} is low on disk space and rejects new data"
          runbook: "docs/operations/troubleshooting.md#disk_low"
      - alert: VeenaNodeStale
        expr: veena_raft_last_contact_seconds > 10
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $labels.instance }} has lost contact with the leader; its reads are stale"
          runbook: "docs/operations/troubleshooting.md#server_behind"
      - alert: VeenaUnplaced
        expr: max by (cluster, job, namespace) (veena_partitions{state="unplaced"}) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} partitions have no owner; run veena why TOPIC"
          runbook: "docs/operations/troubleshooting.md#unplaced"
      - alert: VeenaLeaderless
        expr: max by (cluster, job, namespace) (veena_alarm{code="leaderless"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: replicated partitions have no leader; run veena status"
          runbook: "docs/operations/troubleshooting.md#leaderless"
      - alert: VeenaPartitionsOffline
        expr: max by (cluster, job, namespace) (veena_partitions_unhealthy{health="offline"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} partitions are not served; see veena assignments --health offline"
          runbook: "docs/operations/troubleshooting.md#offline"
      - alert: VeenaBelowMinInSync
        expr: max by (cluster, job, namespace) (veena_partitions_unhealthy{health="below_min_in_sync"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} partitions have fewer in-sync replicas than min_in_sync"
          runbook: "docs/operations/troubleshooting.md#below_min_in_sync"
      - alert: VeenaUnderReplicated
        expr: max by (cluster, job, namespace) (veena_partitions_unhealthy{health="under_replicated"}) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} partitions have fewer in-sync replicas than configured"
          runbook: "docs/operations/troubleshooting.md#under_replicated"
      - alert: VeenaProtectionLost
        expr: max by (cluster, job, namespace) (veena_partitions_unprotected) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} partitions cannot be spread over the racks; run veena health"
          runbook: "docs/operations/troubleshooting.md#protection_lost"
      # A rack fills as a whole, because the rebalance keeps its brokers even. This fires at nine tenths of max_disk.
      - alert: VeenaSiteFilling
        expr: >-
          sum by (cluster, job, namespace, site, pool) (veena_member_disk_used_bytes)
            / sum by (cluster, job, namespace, site, pool) (veena_member_disk_capacity_bytes)
          > on (cluster, job, namespace) group_left () 0.9 * max by (cluster, job, namespace) (veena_max_disk_ratio)
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: the disks of {{ or $labels.site \"the brokers\" }} are {{ $value | humanizePercentage }} full; add a broker there"
          runbook: "docs/operations/troubleshooting.md#protection_lost"
      - alert: VeenaDrainBlocked
        expr: max by (cluster, job, namespace, node, reason) (veena_decommission_blocked) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $labels.node }} cannot finish draining: {{ $labels.reason }}"
          runbook: "docs/operations/troubleshooting.md#nothing-moves"
      - alert: VeenaCopyLosing
        expr: max by (cluster, job, namespace) (veena_moves_blocked{reason="losing"}) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} copies are slower than their partitions' writes; run veena moves"
          runbook: "docs/operations/troubleshooting.md#move_losing"
      - alert: VeenaEndlessMoves
        expr: max by (cluster, job, namespace) (veena_partitions_moving_endlessly) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: the rebalance keeps changing {{ $value }} partitions"
          runbook: "docs/operations/troubleshooting.md#endless_moves"
      - alert: VeenaServerIdentity
        expr: max by (cluster, job, namespace, code) (veena_alarm{code=~"other_cluster|server_(rolled_back|ahead|duplicate)"}) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $labels.code }}: a data directory was wiped, rolled back or copied"
          runbook: "docs/operations/troubleshooting.md#{{ $labels.code }}"
      - alert: VeenaCriticalAlarm
        expr: max by (cluster, job, namespace, code) (veena_alarm{code=~"digest_mismatch|rolled_back|leaders_accused"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: critical alarm {{ $labels.code }}; run veena health"
          runbook: "docs/operations/troubleshooting.md#{{ $labels.code }}"
      - alert: VeenaMemberDead
        expr: max by (cluster, job, namespace, kind) (veena_members{status="dead"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} dead members of kind {{ $labels.kind }}"
          runbook: "docs/operations/troubleshooting.md#members_down"
      - alert: VeenaCertificateExpiring
        expr: veena_alarm{code="certificate_expiring"} > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: a certificate of {{ $labels.instance }} expires soon; renew it"
          runbook: "docs/operations/troubleshooting.md#certificate_expiring"
      # An expired HTTPS certificate also stops the scrape, so this rule uses the last known expiry.
      - alert: VeenaCertificateExpired
        expr: >-
          last_over_time(veena_raft_tls_cert_not_after_seconds[1h]) <= time()
          or last_over_time(veena_http_tls_cert_not_after_seconds[1h]) <= time()
          or veena_alarm{code="certificate_expired"} > 0
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: a certificate of {{ $labels.instance }} is not valid; new connections fail"
          runbook: "docs/operations/troubleshooting.md#certificate_expired"
      # The alarm token_expiring raises a ticket long before this.
      - alert: VeenaTokenExpiresToday
        expr: >-
          min by (cluster, job, namespace) (veena_broker_token_not_after_seconds) - time() < 86400
          and max by (cluster, job, namespace) (veena_alarm{code="token_expiring"}) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: brokers stop in {{ $value | humanizeDuration }}, when their token expires"
          runbook: "docs/operations/troubleshooting.md#token_expiring"
      # The series exists only while the alarm connections_low is active.
      - alert: VeenaConnectionsLow
        expr: veena_http_top_client_connections > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $labels.instance }} is running out of connections; {{ $labels.client }} holds {{ $value }}"
          runbook: "docs/operations/troubleshooting.md#connections_low"
      - alert: VeenaAlarm
        expr: max by (cluster, job, namespace, code) (veena_alarm{code!~"certificate_expir.*|unplaced|leaderless|offline|under_replicated|below_min_in_sync|disk_low|digest_mismatch|rolled_back|leaders_accused|endless_moves|moves_held|move_losing|protection_lost|connections_low"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: alarm {{ $labels.code }}; run veena status for details"
          runbook: "docs/operations/troubleshooting.md#{{ $labels.code }}"
      - alert: VeenaSnapshotFails
        expr: increase(veena_metastore_snapshot_failures_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $labels.instance }} could not write a snapshot or a backup; without snapshots, its Raft log grows"
          runbook: "docs/operations/troubleshooting.md#snapshot_failed"
      - alert: VeenaPaused
        expr: max by (cluster, job, namespace, kind) (veena_control_paused) > 0
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: the {{ $labels.kind }} policy has been paused for a day"
          runbook: "docs/operations/troubleshooting.md#nothing-moves"
