# Prometheus alert rules. Validate them with `promtool check rules deploy/prometheus/alerts.yml`.
# The comment above each rule is its runbook, in Markdown. scripts/generate-reference copies it to docs/operating/alerts.md.
groups:
  - name: flotilla
    rules:
      # The process has exited, is suspended or is unreachable. Its partitions elect new leaders within seconds, but some may lose
      # their majority if another node fails.
      #
      # 1. Run `flotilla cluster health` and `flotilla cluster nodes` to see the node's status as the other nodes observe it.
      # 2. On the node's host, run `systemctl status flotilla` and `journalctl -u flotilla -n 100`.
      #    [Exit code](docs/operating/configuration.md#node-exit-codes) 2 indicates an invalid configuration, and 70 a failed write
      #    or assertion.
      # 3. Start the node. If it reports that it is quarantined, see [FlotillaQuarantined](#flotillaquarantined). If its disk has
      #    failed, start it on an empty one, and it [heals](docs/operating/failures.md#replacing-a-disk).
      # 4. If the host is permanently lost, [replace the node](docs/operating/nodes.md#replacing-a-dead-node). If the node has been
      #    removed from the cluster, delete it from the Prometheus targets.
      - alert: FlotillaNodeDown
        expr: 'up{job="flotilla"} == 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A node is not responding to scrapes."
          runbook: docs/operating/alerts.md#flotillanodedown

      # No other alert can fire meanwhile. Kubernetes removes the target of a pod that no longer exists.
      #
      # 1. Check that the nodes or pods exist, and that the job's name is `flotilla`.
      # 2. If this Prometheus monitors only a standby site, remove this rule.
      - alert: FlotillaAbsent
        expr: 'absent(up{job="flotilla"})'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus has no Flotilla node as a target."
          runbook: docs/operating/alerts.md#flotillaabsent

      # This alert and [FlotillaDegraded](#flotilladegraded) cover every [health check](docs/operating/observing.md#health), which the label `check`
      # names. Many checks also have an alert that names the node or the group. To be notified once, let that one inhibit these two.
      #
      # 1. Run `flotilla cluster health`, which shows the cause.
      # 2. For `retirement`, complete the [failover](docs/operating/archive.md#failover) and stop these nodes.
      - alert: FlotillaUnhealthy
        expr: 'max by (check, scope) (flotilla_health_status) == 2'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A health check is unhealthy."
          runbook: docs/operating/alerts.md#flotillaunhealthy

      # Run `flotilla cluster health`, which shows the cause. With `scope="application"`, route the alert to the owner of the group, schedule
      # or restored topic that the check names.
      - alert: FlotillaDegraded
        expr: 'max by (check, scope) (flotilla_health_status) == 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A health check is degraded."
          runbook: docs/operating/alerts.md#flotilladegraded

      # A majority of their replicas are down, unreachable or unable to write. The alert also fires if every node in service is
      # [isolated](docs/operating/failures.md#network-partitions).
      #
      # 1. List the partitions and their replicas with `flotilla cluster partitions --leaderless`.
      # 2. Start any nodes that `flotilla cluster nodes` shows as down.
      # 3. If all nodes are up, check `flotilla_server_link_up` for broken peer connections, and check `/readyz` on each replica's
      #    node for the reason why it is not ready.
      # 4. If the `healing` check of `flotilla cluster health` lists the partitions, see [FlotillaShardsLost](#flotillashardslost).
      # 5. If a majority of the nodes has permanently lost its data, the last resort is a
      #    [forced recovery](docs/operating/failures.md#forced-recovery).
      - alert: FlotillaNoLeader
        expr: 'max(flotilla_leaderless_partitions) > 0 or min(flotilla_isolated unless flotilla_quarantined > 0) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "Partitions have no leader and are unavailable for reads and writes."
          runbook: docs/operating/alerts.md#flotillanoleader

      # Unless [FlotillaNoLeader](#flotillanoleader) also fires, the other nodes have taken over its partitions.
      #
      # 1. Run `flotilla cluster health`. It names the node and the [fault](docs/operating/failures.md#faulty-nodes).
      # 2. Repair the network. The node catches up and its leaders return without a restart.
      - alert: FlotillaIsolated
        expr: 'flotilla_isolated > 0'
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "A node cannot reach a majority of the nodes."
          runbook: docs/operating/alerts.md#flotillaisolated

      # A partition has fewer voters than its replication factor, or a voter is not [in sync](docs/operating/nodes.md#in-sync).
      # Acknowledged records are still stored on a majority.
      #
      # 1. List the partitions with `flotilla cluster partitions --under-replicated`.
      # 2. If `flotilla_follower_lag_seconds` is high for a single node, check whether that node is up, and whether its disk is slow
      #    (`flotilla_store_sync_seconds`) or full (`flotilla_disk_state`).
      # 3. A restarted node catches up automatically. Verify that `flotilla_follower_lag_entries` is decreasing. While records are
      #    being produced, each leader limits the catch-up rate to `raft.catch_up_bytes_per_second`.
      # 4. The partitions of a node that is [healing](docs/operating/failures.md#replacing-a-disk) are under-replicated until their replicas are
      #    rebuilt. The `healing` check of `flotilla cluster health` shows how many remain.
      - alert: FlotillaUnderReplicated
        expr: 'sum(flotilla_under_replicated_partitions) > 0'
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: "Partitions are under-replicated: some replicas are missing or out of sync."
          runbook: docs/operating/alerts.md#flotillaunderreplicated

      # The label `rack` names the rack. The controller's leader exports the metric if the nodes have at least two
      # [racks](docs/operating/nodes.md#racks).
      #
      # 1. With two racks, add nodes in a third.
      # 2. Otherwise, wait for the balancer to spread the replicas. If the count does not fall, see
      #    [FlotillaMovesBlocked](#flotillamovesblocked).
      - alert: FlotillaRackDependency
        expr: 'flotilla_rack_dependent_shards > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Shards would lose their majority if one rack failed."
          runbook: docs/operating/alerts.md#flotillarackdependency

      # The node's other shards keep running. The affected replica does not recover automatically.
      #
      # 1. Run `flotilla cluster health` to find the shard and the reason.
      # 2. Preserve the node's data directory and log output for diagnosis.
      # 3. Keep the other replicas running. They have all records.
      # 4. If the other replicas of all its shards are healthy, restart the node on an empty data directory. It then
      #    [rebuilds](docs/operating/failures.md#replacing-a-disk) its replicas. Partitions with a replication factor below 3 would be lost.
      - alert: FlotillaShardBroken
        expr: 'sum(flotilla_broken_shards) > 0 or sum(flotilla_raft_shards_broken) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "A shard has stopped permanently on a node because its state or log is inconsistent."
          runbook: docs/operating/alerts.md#flotillashardbroken

      # The node is running but serves no data. The cluster continues without it, so each of its partitions has one replica fewer. A
      # quarantined member normally [heals](docs/operating/failures.md#replacing-a-disk) automatically, and the alert then resolves.
      #
      # 1. Find the reason in the `quarantine` check of `flotilla cluster health`. If the store is corrupt, check the kernel log and
      #    the disk's SMART data, even if the node has healed.
      # 2. If the node stays quarantined, find what it is waiting for:
      #
      # | Cause | Action |
      # | --- | --- |
      # | The controller has no majority | Start the other nodes. If their data is lost too, the last resort is a [forced recovery](docs/operating/failures.md#forced-recovery) |
      # | A forced recovery has declared the node's data lost | Stop the node, move its data directory away, and start it again |
      # | `heal.automatic` is `false` | Run `flotilla node heal NODE` |
      # | The node healed from another quarantine in the last 24 hours | Replace the disk, or run `flotilla node heal NODE` to keep using it |
      # | The node is not a cluster member | Set `join` to [add it](docs/operating/nodes.md#adding-a-node), or stop it and remove it from `initial_nodes` |
      # | The node [was removed](docs/operating/nodes.md#removing-a-node) | Stop it and delete it from the Prometheus targets, or run `flotilla node add NODE` |
      - alert: FlotillaQuarantined
        expr: 'max by (node) (flotilla_quarantined) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "A node is quarantined because its store may have lost data."
          runbook: docs/operating/alerts.md#flotillaquarantined

      # The node is [healing](docs/operating/failures.md#replacing-a-disk) and is not ready. Until it finishes, its partitions have one replica fewer.
      # Adjust the duration to your data volume in `deploy/prometheus/alerts.yml`.
      #
      # 1. Check whether `flotilla_rebuilding_replicas`, or `flotilla_follower_lag_entries` for that peer, is decreasing. If so, the
      #    rebuild is making progress. `flotilla cluster moves` shows the remaining time, and `flotilla cluster balance --rate`
      #    raises the [limit](docs/operating/nodes.md#rate-limits).
      # 2. Otherwise run `flotilla cluster health`. A rebuild requires a leader for the controller and for each shard.
      # 3. Check whether the node's disk is slow (`flotilla_store_sync_seconds`) or full (`flotilla_disk_state`).
      - alert: FlotillaRebuildSlow
        expr: 'max by (node) (flotilla_rebuilding_replicas) > 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A node has been rebuilding its replicas for 30 minutes."
          runbook: docs/operating/alerts.md#flotillarebuildslow

      # A node has started with a new store, and these shards [cannot be rebuilt](docs/operating/failures.md#lost-partitions): their
      # replication factor is 1 or 2, or another node lost its store too. They reject reads and writes, and are never recreated
      # automatically.
      #
      # 1. Find the partitions, coordinators and nodes in the `healing` check of `flotilla cluster health`.
      # 2. If the node's previous data directory still exists, for example on a volume that was not mounted, stop the node and start
      #    it on that directory. The shards become available again.
      # 3. Otherwise run `flotilla cluster recover` to plan a [forced recovery](docs/operating/failures.md#forced-recovery), which can lose records.
      - alert: FlotillaShardsLost
        expr: 'max(flotilla_lost_shards) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "Shards are unavailable because they have no majority without their lost replicas."
          runbook: docs/operating/alerts.md#flotillashardslost

      # An operator has applied a [forced recovery](docs/operating/failures.md#forced-recovery) within the last hour, and shards continue from this
      # node's replicas.
      #
      # 1. Get the plan from that operator. The node that received the request has logged `starting a forced recovery` with the
      #    client's address, and the [audit log](docs/operating/observing.md#audit) has the principal.
      # 2. Notify the owners of the affected topics and groups.
      # 3. [Restore the redundancy](docs/operating/failures.md#after-a-recovery), and repeat recent changes to ACLs and tokens.
      - alert: FlotillaForcedRecovery
        expr: 'increase(flotilla_forced_shards_total[1h]) > 0'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "A forced recovery may have lost acknowledged records."
          runbook: docs/operating/alerts.md#flotillaforcedrecovery

      # A drain, removal, move or change of the replication factor is waiting. No replica is deleted in the meantime, and the moves
      # resume automatically when the cause is fixed.
      #
      # 1. Find the partitions and the reason in the `moves` check of `flotilla cluster health`.
      # 2. Apply the [remedy](docs/operating/nodes.md#refused-and-blocked-moves): usually, start a node, free disk space or add a
      #    node.
      # 3. To abandon a drain or removal, run `flotilla node drain NODE --cancel`. To abandon another move, run
      #    `flotilla cluster moves --cancel TOPIC/N`.
      - alert: FlotillaMovesBlocked
        expr: 'max(flotilla_blocked_moves) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Replicas cannot move to other nodes."
          runbook: docs/operating/alerts.md#flotillamovesblocked

      # Moves use disk and network capacity, and a shard that is replacing a failed node has one replica fewer until its move ends.
      # Adjust the duration to your data volume in `deploy/prometheus/alerts.yml`.
      #
      # 1. Run `flotilla cluster moves` for the reasons, the rates and the remaining bytes.
      # 2. If the copies run at the [limit](docs/operating/nodes.md#rate-limits), raise it with `flotilla cluster balance --rate`.
      # 3. If `flotilla_moves_started_total` keeps growing, check its `reason`. Repeated `disk_usage` moves mean that the cluster
      #    needs more disk space, and repeated `node_down` moves that a node is unstable.
      # 4. To stop the balancer, run `flotilla cluster balance off` and `flotilla cluster moves --cancel all`.
      - alert: FlotillaMovesSlow
        expr: 'sum(max_over_time(flotilla_copy_remaining_bytes[10m])) > 0'
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "Replicas have been copied to other nodes for six hours."
          runbook: docs/operating/alerts.md#flotillamovesslow

      # A row or batch failed checksum verification and was not served. The node [repairs](docs/operating/failures.md#corrupt-data) the data from
      # its peers. The alert ends ten minutes after the repair, and persists across restarts while damage remains. It also fires if
      # a [missing chunk](docs/operating/failures.md#missing-or-damaged-chunks) cannot be copied for a minute.
      #
      # 1. Check the kernel log and the disk's SMART data, and run a file system check.
      # 2. Run `flotilla cluster scrub` to find further damage. If it reports any, see
      #    [Damage that remains](docs/operating/failures.md#damage-that-remains).
      # 3. If damage recurs, replace the disk. The node [heals](docs/operating/failures.md#replacing-a-disk) when it starts on the
      #    empty disk.
      - alert: FlotillaDamage
        expr: 'increase(flotilla_store_corrupt_rows_total[10m]) > 0 or increase(flotilla_corrupt_reads_total[10m]) > 0 or flotilla_server_damaged_shards > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "Corrupt data was read from a disk."
          runbook: docs/operating/alerts.md#flotilladamage

      # Damage in data that no client reads stays undetected for longer than `broker.scrub.period`.
      #
      # 1. Compare the size of the node's store with the period multiplied by `broker.scrub.bytes_per_second`. If the store is
      #    larger, raise one of the two [settings](docs/operating/failures.md#scrubbing).
      # 2. Otherwise compare `rate(flotilla_scrub_bytes_total[1h])` with the configured rate. A lower rate indicates a slow or
      #    overloaded disk, or many small partitions.
      - alert: FlotillaScrubOverdue
        expr: 'flotilla_scrub_overdue > 0'
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A scrub has not completed within its period."
          runbook: docs/operating/alerts.md#flotillascruboverdue

      # A failed pass loses no records, but the partition grows and keeps the old values of deleted keys. The leader retries with
      # backoff, and `flotilla topic compact TOPIC --wait` retries immediately. Search the node's log for `compaction failed` to
      # find the topic, the partition and the cause:
      #
      # | Cause | Action |
      # | --- | --- |
      # | The disk is full | [Free space](docs/operating/failures.md#full-disks) |
      # | New chunks cannot be copied to a majority | Start the nodes that the message lists, or free space on them |
      # | A chunk or the log is damaged, or a chunk is missing | See [Damage that remains](docs/operating/failures.md#damage-that-remains) |
      # | The topic's settings cannot be confirmed | Start the nodes that are down, so that the controller has a leader |
      # | The partition has queue groups or too many chunks | Apply the remedy in the message |
      - alert: FlotillaCompactionFailing
        expr: 'flotilla_compaction_failing_partitions > 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Compaction of some partitions keeps failing."
          runbook: docs/operating/alerts.md#flotillacompactionfailing

      # The p99 fsync latency is above 50 ms.
      #
      # 1. Run `iostat -x 1` on the host to check whether another process uses the disk. The store should have a dedicated disk.
      # 2. Check for large writes: see the metric `flotilla_store_batch_bytes` and the [setting](docs/operating/configuration.md)
      #    `store.commit_max_bytes`.
      # 3. Stop no other node until the disk is repaired. Any two of three replicas commit a write, so one slow disk delays
      #    acknowledgements only when the majority needs it, or when it cannot sustain the write rate.
      - alert: FlotillaSlowSync
        expr: 'histogram_quantile(0.99, sum by (le, node) (rate(flotilla_store_sync_seconds_bucket[5m]))) > 0.05'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A disk has a high fsync latency."
          runbook: docs/operating/alerts.md#flotillaslowsync

      # No corruption has been detected, and the node [retries](docs/operating/failures.md#io-errors) the operation.
      #
      # 1. Find the error in the `disk` check of `flotilla cluster health`.
      # 2. For `Too many open files`, compare `process_open_fds` with `process_max_fds`. For `Permission denied`, check the owner of
      #    the data directory. For `Input/output error`, check the kernel log and the disk's SMART data.
      # 3. If the error persists, move leadership to another node with `flotilla cluster transfer-leader TOPIC PARTITION --to NODE`.
      - alert: FlotillaDiskErrors
        expr: 'max by (node) (flotilla_disk_measurement_failed) > 0 or sum by (node) (rate(flotilla_store_read_errors_total[1m])) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot read or measure its disk."
          runbook: docs/operating/alerts.md#flotilladiskerrors

      # Less than 15% of the disk is free. [Free some space](docs/operating/failures.md#full-disks) before it reaches the soft limit (10% by
      # default), at which the node rejects produce requests.
      - alert: FlotillaDiskLow
        expr: 'flotilla_disk_free_bytes / flotilla_disk_size_bytes < 0.15'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A disk is nearly full."
          runbook: docs/operating/alerts.md#flotilladisklow

      # See [Full disks](docs/operating/failures.md#full-disks).
      - alert: FlotillaDiskFull
        expr: 'max by (node) (flotilla_disk_state) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "A node is rejecting records because its disk is full."
          runbook: docs/operating/alerts.md#flotilladiskfull

      # The default threshold is 100,000 records. Adjust it to your workload in `deploy/prometheus/alerts.yml`.
      #
      # 1. Run `flotilla group lag GROUP` to see each partition's lag in records and in time.
      # 2. Run `flotilla group explain GROUP` to find out why the group is not advancing. It may have no members, be paused, or have
      #    an unassigned partition.
      # 3. If all partitions have similar lag, add members, up to one per partition. If only one lags, check whether its owner is
      #    stuck on the record at the committed offset.
      - alert: FlotillaGroupBehind
        expr: 'max by (group) (flotilla_group_lag_records) > 100000'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A group has high consumer lag."
          runbook: docs/operating/alerts.md#flotillagroupbehind

      # This alert measures time, so a few late records can trigger it. Adjust the threshold to your workload in
      # `deploy/prometheus/alerts.yml`.
      #
      # 1. List the affected partitions with `flotilla group lag GROUP --time-lag '>1m'`. The metric
      #    `flotilla_group_partition_lag_seconds` shows when the lag started.
      # 2. Run `flotilla group explain GROUP` to find out why they are not advancing. The group may have no members or be paused, an
      #    owner may have stopped polling, or a transaction may be open.
      # 3. If the partitions advance but still lag, add members, up to one per partition. If only one lags, check whether its owner
      #    is stuck on the record at the committed offset.
      # 4. If all groups and producers are slow, see [FlotillaProduceSlow](#flotillaproduceslow). If the lag jumped without an
      #    apparent cause, compare the nodes' clocks.
      - alert: FlotillaGroupLate
        expr: 'max by (group) (flotilla_group_lag_seconds) > 300'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A group's oldest unconsumed record is more than five minutes old."
          runbook: docs/operating/alerts.md#flotillagrouplate

      # The leaders of these partitions are unreachable, so the other lag alerts do not cover them.
      #
      # 1. Run `flotilla cluster partitions --leaderless`. If it lists partitions, see [FlotillaNoLeader](#flotillanoleader).
      # 2. Otherwise check `flotilla_server_link_up` between the group's coordinator and the partition leaders.
      #    `flotilla group describe GROUP` shows the coordinator.
      - alert: FlotillaGroupUnknown
        expr: 'max by (group) (flotilla_group_lag_unknown_partitions) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A group's lag is unknown for some partitions."
          runbook: docs/operating/alerts.md#flotillagroupunknown

      # Adjust the threshold in `deploy/prometheus/alerts.yml` so that it exceeds the longest delivery delay that your producers
      # set. Run `flotilla group explain GROUP` to find the cause, and `flotilla queue stats -g GROUP` to see the
      # [state](docs/using/queues.md#queue-depth) of the records:
      #
      # | State | Cause |
      # | --- | --- |
      # | `available` | There are too few workers, or the group is paused |
      # | `delayed` | Attempts are failing. Find the reason in the workers' logs or, later, in the [dead letters](docs/using/queues.md#dead-letters) |
      # | `acquired` | Workers are processing the records slowly |
      # | `in_transaction` | A transaction is open. If its producer is stuck, run `flotilla txn abort ID` |
      #
      # To drop a backlog, [move the group](docs/using/queues.md#skipping-and-redelivering-records).
      - alert: FlotillaQueueLate
        expr: 'max by (group, topic) (flotilla_queue_oldest_age_seconds{group!="__dead_letters"}) > 3600'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A queue group's oldest unsettled record is more than an hour old."
          runbook: docs/operating/alerts.md#flotillaqueuelate

      # The alert resolves 15 minutes after the last record was dead-lettered. The dead letters remain stored.
      #
      # 1. Search the nodes' logs for `record dead-lettered` to find the topic and group.
      # 2. Run `flotilla dead-letter list TOPIC -g GROUP` to see the reasons that the workers reported.
      # 3. Fix the worker or the dependency that failed.
      # 4. Redeliver the records to the group with `flotilla dead-letter replay TOPIC -g GROUP`, or delete them with
      #    `flotilla dead-letter purge`.
      - alert: FlotillaDeadLetters
        expr: 'sum by (cause) (increase(flotilla_queue_dead_letters_total[15m])) > 0'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "Records have been dead-lettered."
          runbook: docs/operating/alerts.md#flotilladeadletters

      # No records are lost: each stays in its queue until its dead letter is stored. Once 10,000 are pending in a partition,
      # workers cannot dead-letter any more of its records.
      #
      # 1. Search the node's log for `dead letters cannot be stored yet` to find the topic, group and reason.
      # 2. Run `flotilla cluster partitions --leaderless` to check whether `TOPIC.GROUP.dlq` has a leader.
      # 3. Check whether that leader's [disk is nearly full](docs/operating/failures.md#full-disks).
      - alert: FlotillaDeadLettersNotStored
        expr: 'sum by (node) (increase(flotilla_queue_dead_letter_failures_total[10m])) > 20'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Dead letters cannot be stored."
          runbook: docs/operating/alerts.md#flotilladeadlettersnotstored

      # The transaction blocks read-committed consumers. Normally, an open transaction is aborted after its timeout, which is at
      # most 15 minutes. If you raise `broker.transactions.timeout_max`, raise the alert's threshold too. A commit or abort that is
      # in progress completes once all partitions of the transaction have leaders.
      #
      # 1. Run `flotilla txn list` to find the oldest transaction and its state.
      # 2. In state `PREPARE_COMMIT` or `PREPARE_ABORT`, it is waiting for partitions that
      #    `flotilla cluster partitions --leaderless` lists.
      # 3. In state `ONGOING`, abort it with `flotilla txn abort ID`. Its producer receives `TRANSACTION_ABORTABLE`.
      - alert: FlotillaTransactionStuck
        expr: 'max(flotilla_transaction_oldest_age_seconds) > 900'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A transaction has been open for longer than the maximum timeout."
          runbook: docs/operating/alerts.md#flotillatransactionstuck

      # `flotilla_produce_errors_total` counts the failures by [error reason](docs/operating/errors.md). For `OVERLOADED`,
      # `flotilla_shed_total` shows which limit was reached. For `DISK_FULL`, see [Full disks](docs/operating/failures.md#full-disks).
      - alert: FlotillaProduceFailing
        expr: 'sum(rate(flotilla_produce_errors_total{reason!~"NOT_LEADER|LEADER_NOT_AVAILABLE"}[5m])) > 0.05 * sum(rate(flotilla_produce_requests_total[5m]))'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of produced batches are failing."
          runbook: docs/operating/alerts.md#flotillaproducefailing

      # 1. Find the slow produce stage in the overview dashboard. A slow `fsync` or `replicate` stage indicates slow disks, `admit`
      #    indicates that the memory limit for in-flight batches is reached, and `append` indicates a busy CPU.
      # 2. Open the [trace](docs/operating/observing.md#traces) that the exemplar of the highest bucket links to. Slow requests are always
      #    traced.
      - alert: FlotillaProduceSlow
        expr: 'histogram_quantile(0.99, sum by (le) (rate(flotilla_produce_stage_seconds_bucket{stage="total"}[5m]))) > 0.5'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The p99 produce latency is above 500 ms."
          runbook: docs/operating/alerts.md#flotillaproduceslow

      # Such elections occurred in at least four of the last ten minutes. Typical causes are process pauses, overloaded hosts and
      # packet loss.
      #
      # 1. Compare `flotilla_server_link_losses_total` by peer to determine whether the network or a single node is at fault.
      # 2. On that node, check for CPU steal, swapping and disk stalls (`flotilla_store_sync_seconds`).
      # 3. Raise the [settings](docs/operating/configuration.md) `raft.election_min_ms` and `raft.election_max_ms` only if the
      #    network is consistently slow. Use the same values on all nodes.
      - alert: FlotillaElections
        # Counts minutes with such elections: a single outage of a node that leads many partitions causes many
        # elections.
        expr: 'count_over_time((sum(increase(flotilla_raft_elections_total{cause="silent"}[1m])) > 0)[10m:1m]) > 3'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "Unresponsive leaders are causing repeated elections."
          runbook: docs/operating/alerts.md#flotillaelections

      # The node's standard error is [blocked or failing](docs/operating/observing.md#dropped-lines). Requests are not affected.
      #
      # 1. Check the reader of the log, such as journald or the container's log driver, and the free space on its disk.
      # 2. If `log.level` includes `debug` or `trace`, set it to `info`.
      # 3. If the reader has closed its pipe, restart the node.
      - alert: FlotillaLogLinesDropped
        expr: 'increase(flotilla_log_lines_dropped_total[15m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A node has dropped log lines, which may include audit lines."
          runbook: docs/operating/alerts.md#flotillaloglinesdropped

      # The `reason` label identifies the cause. See also [Traces](docs/operating/observing.md#traces).
      #
      # | Reason | Cause |
      # | --- | --- |
      # | `rate` | Sampling exceeds `telemetry.traces.max_spans_per_second` |
      # | `queue` | The collector is too slow, is down or throttles the node |
      # | `export` | The collector rejects spans, or all [retries](docs/operating/observing.md#failed-exports) failed. The node logs `cannot export traces` with the reason |
      - alert: FlotillaSpansDropped
        expr: 'sum by (reason) (increase(flotilla_trace_spans_dropped_total[10m])) > 0'
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "Spans are being dropped. Records are not affected."
          runbook: docs/operating/alerts.md#flotillaspansdropped

      # The `/metrics` endpoint, which this alert is based on, is still complete. When exports start to fail, the node logs
      # `cannot export metrics to the collector` with the reason.
      #
      # 1. If there is no response or the connection is refused, check that the collector at `telemetry.metrics.endpoint` is up and
      #    accepts the configured OTLP protocol at that address. See [failed exports](docs/operating/observing.md#failed-exports)
      #    for other messages.
      # 2. If `data points were rejected`, check the collector's log to find out which.
      # 3. `cannot parse line … of the metrics page` indicates a bug in Flotilla. Report the line, and let Prometheus scrape
      #    `/metrics` in the meantime.
      - alert: FlotillaMetricsNotTaken
        expr: 'sum by (node) (increase(flotilla_metrics_exports_total{result="failed"}[10m])) > 5'
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "Metric exports to the collector are failing. Records are not affected."
          runbook: docs/operating/alerts.md#flotillametricsnottaken

      # After it expires, clients and other nodes cannot connect to the node.
      # [Renew the certificate](docs/operating/security.md#renewing-certificates); no restart is needed. If you have already
      # replaced the files, check the node's log for the reason why they were not loaded.
      #
      # The alert also covers the intermediate and CA certificates that the node's certificate depends on. The node's log and
      # `flotilla-server --check-config` name the certificate that expires.
      - alert: FlotillaCertificateExpires
        expr: 'flotilla_server_certificate_expires_seconds - time() < 7 * 86400 and flotilla_server_certificate_expires_seconds > 0'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "The certificate of a node expires within a week."
          runbook: docs/operating/alerts.md#flotillacertificateexpires

      # The node still uses what it read earlier. Other nodes may have the same files, so do not restart any of them.
      #
      # 1. Find the file and the reason in the `restart` check of `flotilla cluster health`, or in the node's log.
      # 2. Correct the file, or restore its previous content. The node
      #    [checks again](docs/operating/configuration.md#checks-while-running) within 10 seconds.
      - alert: FlotillaRestartBlocked
        expr: 'flotilla_restart_blocked > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node could not restart with its current files."
          runbook: docs/operating/alerts.md#flotillarestartblocked

      # Tokens issued by the cluster and client certificates still work.
      #
      # 1. Find the cause in the node's log or in the `access` check of `flotilla cluster health`.
      # 2. Restore access to the provider, or correct [`[auth.openid]`](docs/operating/security.md#openid-connect) and restart the
      #    node. The node retries automatically.
      - alert: FlotillaOpenidKeysMissing
        expr: 'flotilla_server_openid_refresh_failed == 1 and flotilla_server_openid_keys == 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node has no keys of the OpenID provider and rejects its tokens."
          runbook: docs/operating/alerts.md#flotillaopenidkeysmissing

      # The node uses its previous keys, so it rejects tokens signed with a new key and accepts those signed with a withdrawn one.
      # It loses the keys if it restarts. Follow the steps for [FlotillaOpenidKeysMissing](#flotillaopenidkeysmissing).
      - alert: FlotillaOpenidKeysStale
        expr: 'flotilla_server_openid_refresh_failed == 1 and flotilla_server_openid_keys > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot refresh the keys of the OpenID provider."
          runbook: docs/operating/alerts.md#flotillaopenidkeysstale

      # Some nodes support a higher [feature level](docs/operating/upgrading.md) than the cluster's. The features of that level are
      # unavailable, and a later release may require it. Run `flotilla cluster upgrade status` to see the state:
      #
      # | State | Action |
      # | --- | --- |
      # | `WAITING` | Upgrade or start the listed nodes. If a node will stay down, run `flotilla cluster upgrade finalize --without NODE` |
      # | `HELD` | Run `flotilla cluster upgrade finalize` once you no longer need to roll back |
      # | `SCHEDULED` | The delay restarts whenever a node goes offline. Check for node restarts, and check `broker.finalize_delay` |
      - alert: FlotillaUpgradeNotFinalized
        expr: 'max(flotilla_feature_level_supported) > max(flotilla_feature_level)'
        for: 24h
        labels:
          severity: warning
        annotations:
          summary: "An upgrade has not been finalized for a day."
          runbook: docs/operating/alerts.md#flotillaupgradenotfinalized

      # The [feature level](docs/operating/upgrading.md#rollback) was raised while the node was offline or being rolled back. Its
      # replicas are unavailable, but its data is intact.
      #
      # 1. Run `flotilla cluster upgrade status` to identify the node.
      # 2. Start it with the same build as the other nodes. It catches up automatically.
      - alert: FlotillaNodeOutdated
        expr: 'max(flotilla_outdated_nodes) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node is refused because its build is too old."
          runbook: docs/operating/alerts.md#flotillanodeoutdated

      # The cluster [ignores](docs/operating/failures.md#clocks) a single incorrect clock, but would adopt the incorrect time if
      # a second node had the same error.
      #
      # 1. Find the node and its clock offset in the `clock` check of `flotilla cluster health`.
      # 2. Fix time synchronization on that host. The node does not need a restart.
      # 3. If the check reports that the time jumped ahead and the new time is incorrect, correct the clocks within 15 minutes or
      #    stop the nodes.
      - alert: FlotillaClockNotInSync
        expr: 'flotilla_clock_in_sync == 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clock of a node does not agree with the cluster time."
          runbook: docs/operating/alerts.md#flotillaclocknotinsync

      # Either the clocks were ahead earlier, or they are behind now. `flotilla cluster health` lists the affected logs.
      #
      # 1. Compare the clocks with a reliable time source, and correct them if they are behind.
      # 2. Otherwise [reset the log time](docs/operating/failures.md#log-time) with `flotilla cluster reset-time`.
      - alert: FlotillaLogTimeAhead
        expr: 'max(flotilla_log_time_ahead_seconds) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A shard's log time is ahead of the cluster time."
          runbook: docs/operating/alerts.md#flotillalogtimeahead

      # At the limit, requests that need more of it fail with `QUOTA_EXCEEDED`. The label `limit` names it.
      #
      # 1. Run `flotilla cluster health`. The `limits` check names the partition, coordinator or node, and the remedy.
      # 2. Apply the remedy. The usage is measured every 15 s.
      - alert: FlotillaLimitNearlyReached
        expr: 'flotilla_limit_usage_ratio >= 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A limit is used by 80 % or more."
          runbook: docs/operating/alerts.md#flotillalimitnearlyreached

      # Clients get `OVERLOADED`, status 503 or `RequestThrottled`. Kafka's connections are closed. The label `listener` names the port.
      #
      # 1. Find the setting in the `refusals` check of `flotilla cluster health`, or in the node's log.
      # 2. Raise it and restart the node, or spread the clients over more nodes. If its value is lower than configured, raise the
      #    [limit on open files](docs/operating/configuration.md#process-limits).
      - alert: FlotillaConnectionsRefused
        expr: 'increase(flotilla_server_connections_refused_total[5m]) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A port has refused connections at its limit."
          runbook: docs/operating/alerts.md#flotillaconnectionsrefused

      # Both have [handed their leaderships over](docs/operating/failures.md#network-partitions), so requests are served. The other nodes
      # carry more load, and the failure of one of them can make partitions unavailable.
      #
      # 1. Run `flotilla cluster health`. The `links` check names both nodes.
      # 2. Check the routes, firewalls and MTU between their peer ports. The leaders return once the link works.
      - alert: FlotillaLinkCut
        expr: 'flotilla_cut_links > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Two running nodes cannot reach each other."
          runbook: docs/operating/alerts.md#flotillalinkcut

      # The kernel or the container runtime kills the node when it reaches its limit.
      #
      # 1. Check the node's log for a warning at startup that its settings exceed its memory, and lower the settings that it names.
      # 2. Check the `limits` check of `flotilla cluster health`, and compare the node's state with the
      #    [sizing guide](docs/operating/sizing.md#memory).
      # 3. Add memory and restart the node, or add nodes.
      - alert: FlotillaMemoryHigh
        expr: 'process_resident_memory_bytes / (flotilla_server_memory_limit_bytes > 0) > 0.85'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node uses more than 85 % of its memory."
          runbook: docs/operating/alerts.md#flotillamemoryhigh

      # The node leads partitions with records that are due for deletion, but its copy of their settings may be outdated. Producing
      # and consuming continue, so the disks of all replicas keep filling.
      #
      # 1. Run `flotilla cluster health` against that node. The `retention` check shows the cause.
      # 2. If the controller has no leader, start a majority of its voters.
      # 3. Otherwise, check the network between the node and the controller's leader. To resume deletion at once, move the
      #    partitions' leadership with `flotilla cluster transfer-leader`.
      - alert: FlotillaRetentionWaiting
        expr: 'flotilla_retention_waiting_partitions > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node deletes no records, because the controller has not confirmed the topics' settings."
          runbook: docs/operating/alerts.md#flotillaretentionwaiting

      # No records are lost, but the partition [grows](docs/using/queues.md#retention) until the group's oldest record is settled.
      #
      # 1. Run `flotilla queue stats TOPIC -g GROUP --by partition` to see the state of the records. Start workers if there are
      #    none.
      # 2. If the group is no longer used, run `flotilla group delete GROUP`, or
      #    [detach it or limit the delay](docs/operating/security.md#groups-that-hold-a-topic-back).
      # 3. If the records are expected to wait that long, increase the topic's retention time.
      # 4. The group `__dead_letters` represents the dead letters in a topic that has a retention time. Replay or purge them, or set
      #    that topic's retention to unlimited.
      - alert: FlotillaQueueDelaysRetention
        expr: 'sum by (group, topic) (flotilla_queue_past_retention_records) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A queue group keeps records past their retention time."
          runbook: docs/operating/alerts.md#flotillaqueuedelaysretention

      # These records will not be delivered. The node logs `unsettled records dropped` with the group, topic, partition and record
      # count.
      #
      # 1. Add workers, or increase or remove the topic's `retention_bytes` (cause `size`) or `max_retention_delay` (cause `delay`).
      #    The cause is also `delay` for expired SQS messages, and for a group with `hold_retention=false`.
      # 2. Produce the lost records again.
      - alert: FlotillaQueueRecordsDropped
        expr: 'increase(flotilla_queue_dropped_records_total{cause!="trim"}[15m]) > 0'
        labels:
          severity: critical
        annotations:
          summary: "Retention has deleted queue records that were not settled."
          runbook: docs/operating/alerts.md#flotillaqueuerecordsdropped

      # The run is retried every second. Once it succeeds, one record replaces all missed times.
      #
      # 1. Run `flotilla schedule list`, and read `last_error`.
      # 2. Restore the creator's `write` ACL, reduce the topic's backlog, or recreate the schedule with a record that matches the
      #    schema.
      - alert: FlotillaScheduleFailing
        expr: 'max(flotilla_schedules_failing) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A schedule cannot produce its record."
          runbook: docs/operating/alerts.md#flotillaschedulefailing

      # Clients are not affected, but a [restore](docs/operating/archive.md) would lose everything since that point.
      #
      # 1. Run `flotilla archive status`, which names the cause.
      # 2. If requests to the bucket fail, check its availability, its capacity and the credentials.
      # 3. If the points are partial, run `flotilla cluster health` and restore the leaders of the named shards. After the archive
      #    is first enabled, points are partial until the existing records are uploaded; `flotilla_archive_unsealed_bytes` shows the
      #    rest.
      # 4. Run `flotilla archive flush` to confirm the repair.
      - alert: FlotillaArchiveLate
        expr: 'flotilla_archive_point_age_seconds > 2 * (flotilla_archive_interval_seconds > 0) + 30'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The last complete restore point is older than two intervals."
          runbook: docs/operating/alerts.md#flotillaarchivelate

      # Records that are not uploaded stay on the disks beyond their local retention, and consumers of remote records wait.
      #
      # 1. Run `flotilla archive status`, and read the node's log. Errors name the object and the cause.
      # 2. If only this node fails, check its network, its credentials and its `archive.url`.
      # 3. If an object is missing or corrupt, run `flotilla archive verify --full`, and see
      #    [Failures](docs/operating/archive.md#failures).
      - alert: FlotillaArchiveErrors
        expr: 'increase(flotilla_archive_errors_total[5m]) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node's uploads, remote reads or deletions in the archive keep failing."
          runbook: docs/operating/alerts.md#flotillaarchiveerrors

      # A restore would lose their records. If the nodes have released those records, consumers cannot read them either.
      #
      # 1. Run `flotilla archive status`, which names the objects and their offsets.
      # 2. If uploads fail, correct that. The cluster then repairs what the nodes still have.
      # 3. Recover other objects from the bucket's earlier versions, or trim the partition; see
      #    [Failures](docs/operating/archive.md#failures).
      - alert: FlotillaArchiveDamaged
        expr: 'flotilla_archive_findings > 0'
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The archive has missing or corrupt objects that the cluster has not repaired."
          runbook: docs/operating/alerts.md#flotillaarchivedamaged

      # Its last update failed or found a late point, or none has ended for 15 minutes. A failover would lose everything since
      # `flotilla_standby_point_timestamp_seconds`. The node exporter reads these metrics from the [standby's](docs/operating/archive.md#warm-standby) file.
      #
      # 1. Run `journalctl -u flotilla-standby -n 20` on the standby, and `systemctl status flotilla-standby.timer`.
      # 2. If the point is late, run `flotilla archive status` on the first site.
      - alert: FlotillaStandbyLate
        expr: 'flotilla_standby_current == 0 or time() - flotilla_standby_update_timestamp_seconds > 900'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "A standby has stopped advancing."
          runbook: docs/operating/alerts.md#flotillastandbylate
