# Prometheus alerts for Jangada. docs/reference/problems.md explains each one under its name.
#
# The nodes decide what is a problem, so these rules have no thresholds. They only say how long a problem may last, and whom it
# wakes. jangada_problems counts the problems of the whole cluster, and jangada_node_problems those of the scraped node.
#
# The scrape job may have any name, and may scrape other programs too. Nodes with the same labels `job` and `namespace` count as one cluster.
groups:
  - name: jangada
    rules:
      # 1 for the targets that are nodes. A target's latest response decides. Until there is one, its labels do. The rule reads its own
      # past, so that a node stays known however long it is down.
      - record: jangada:is_node
        expr: >
          (1 + 0 * up and jangada_raft_has_leader)
          or 0 * (up == 1)
          or (last_over_time(jangada:is_node[1h]) and up)
          or 1 + 0 * up{job=~".*jangada.*"}
          or 1 + 0 * up{app="jangada"}

      - record: jangada:up
        expr: up and jangada:is_node == 1

      # A missed scrape ends a node's series, which would restart the time that an alert waits. These rules keep its problems for three
      # minutes instead. For the other gauges, last_over_time does that.
      - record: jangada:problems
        expr: >
          jangada_problems
          or (jangada:problems and on (job, instance) (up == 0 and max_over_time(up[3m]) == 1))

      - record: jangada:node_problems
        expr: >
          jangada_node_problems
          or (jangada:node_problems and on (job, instance) (up == 0 and max_over_time(up[3m]) == 1))

      - alert: JangadaNoLeader
        # Where no node responds there is no such metric: that counts as none. Pods that are gone are no targets, and count for an hour.
        expr: >
          (
            max by (job, namespace) (jangada_raft_has_leader)
            or 0 * max by (job, namespace) (last_over_time(jangada:is_node[1h]) == 1)
          ) == 0
        for: 15s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} has no leader: it takes no writes"

      - alert: JangadaQuorumAtRisk
        # The problem lasts throughout a rolling restart, so the minute starts again whenever a member has just returned.
        # A member that has only missed a scrape still has the same process.
        expr: >
          max by (job, namespace) (jangada:problems{kind="quorum_at_risk"})
          unless on (job, namespace) (
            jangada_raft_has_leader and min_over_time(up[90s]) == 0
            unless process_start_time_seconds == last_over_time(process_start_time_seconds[3m] offset 3m)
          )
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} stops taking writes when one more node dies"

      - alert: JangadaNodeDown
        expr: jangada:up == 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} does not respond"

      - alert: JangadaDiskHung
        # If the member itself cannot be scraped, the others report it, and the alert has no instance.
        expr: >
          max without (kind, severity) (jangada:node_problems{kind="disk_hung"})
          or max by (job, namespace) (jangada:problems{kind="disk_hung"})
          unless on (job, namespace) jangada:node_problems{kind="disk_hung"}
        for: 15s
        labels: { severity: page }
        annotations:
          summary: 'the disk of {{ or $labels.instance "a member" }} does not complete writes'

      - alert: JangadaCannotCommit
        expr: max by (job, namespace) (jangada:problems{kind="cannot_commit"} or jangada:node_problems{kind="cannot_commit"})
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "a node of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} cannot commit writes: jangada doctor names it"

      - alert: JangadaLinkBroken
        expr: max by (job, namespace) (jangada:problems{kind="link_broken"})
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "two members of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} cannot reach each other: jangada doctor names them"

      - alert: JangadaLinkUnstable
        expr: max by (job, namespace) (jangada:problems{kind="link_unstable"})
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "two members of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} keep losing their connection: jangada doctor names them"

      - alert: JangadaMemberStarting
        expr: max by (job, namespace) (jangada:problems{kind="member_starting"})
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "a member of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} does not finish starting: jangada doctor names it"

      - alert: JangadaDiskLow
        expr: max without (kind, severity) (jangada:node_problems{kind="disk_low"})
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "the disk of {{ $labels.instance }} is nearly full"

      - alert: JangadaDiskFull
        expr: max without (kind, severity) (jangada:node_problems{kind="disk_full"})
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} refuses writes: its disk is full"

      - alert: JangadaMemberPaused
        expr: last_over_time(jangada_disk_paused[3m]) == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has no disk space for log entries: it serves no clients and stores no new messages"

      - alert: JangadaFilesDamaged
        expr: max without (kind, severity) (jangada:node_problems{kind="damaged"})
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has damaged files that it could not repair yet: see jangada damage ls"

      - alert: JangadaFilesRepaired
        expr: max without (kind, severity) (jangada:node_problems{kind="repaired"})
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has replaced a damaged file: check its disk"

      - alert: JangadaMemoryLow
        expr: max without (kind, severity) (jangada:node_problems{kind="memory_low"})
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "state and clients take most of the memory that {{ $labels.instance }} has for them"

      - alert: JangadaMemoryFull
        expr: max without (kind, severity) (jangada:node_problems{kind="memory_full"})
        labels: { severity: page }
        annotations:
          summary: "the memory of {{ $labels.instance }} is full: new topics, retained messages and persistent sessions are refused"

      - alert: JangadaMessagesLost
        expr: max without (kind, severity) (jangada:node_problems{kind="messages_lost"})
        labels: { severity: page }
        annotations:
          summary: "retention removed messages that sessions or consumers on {{ $labels.instance }} had not got"

      - alert: JangadaRemovalPostponed
        expr: max without (kind, severity) (jangada:node_problems{kind="removal_postponed"})
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} will remove many messages within a day, because its settings or the clock have changed"
          description: Put that right to keep them. jangada retention apply --dry-run names the cause.

      - alert: JangadaRetentionCutShort
        # Each member reports rule_cut_short for its own removals.
        expr: >
          max without (kind, severity) (
            jangada:node_problems{kind="removed_early", severity="critical"} or jangada:problems{kind="rule_cut_short"}
          )
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} removed messages within the retention of their topic or rule"

      - alert: JangadaBudgetFilling
        expr: max by (job, namespace, filter) (last_over_time(jangada_retention_rule_filling[3m])) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The budget of the retention rule {{ $labels.filter }} is going to be too small"

      - alert: JangadaBudgetRefusing
        expr: max by (job, namespace, filter) (last_over_time(jangada_retention_rule_refusing[3m])) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The retention rule {{ $labels.filter }} is full and refuses new messages"

      - alert: JangadaSessionsHoldDisk
        expr: max without (kind, severity) (jangada:node_problems{kind=~"backlogs_hold_disk|backlog_filling"})
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "sessions and consumers that are behind hold much of the space on {{ $labels.instance }}"

      # Every node reports the same consumers, so these take the highest value of a cluster.
      - alert: JangadaEndpointDown
        expr: max by (job, namespace, consumer) (last_over_time(jangada_consumer_down[3m])) == 1
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "the endpoint of the consumer {{ $labels.consumer }} is down: its messages wait"

      - alert: JangadaConsumerPaused
        expr: max by (job, namespace, consumer) (last_over_time(jangada_consumer_paused[3m]) == 1 and last_over_time(jangada_consumer_lag_messages[3m]) > 0)
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "the consumer {{ $labels.consumer }} is paused, and messages wait for it"

      - alert: JangadaConsumerUnauthorized
        expr: max by (job, namespace, consumer) (last_over_time(jangada_consumer_unauthorized[3m])) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the user of the consumer {{ $labels.consumer }} may read none of its filters"

      - alert: JangadaConsumerStalled
        expr: max by (job, namespace, consumer) (last_over_time(jangada_consumer_stalled[3m])) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "messages wait for the consumer {{ $labels.consumer }}, and it finishes none"

      - alert: JangadaDeadLetters
        expr: max by (job, namespace, consumer) (last_over_time(jangada_consumer_dead_messages[3m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "the consumer {{ $labels.consumer }} has {{ $value }} dead letters"

      - alert: JangadaRefusedPublishes
        expr: max by (job, namespace) (jangada:problems{kind="refused_publishes"})
        labels: { severity: ticket }
        annotations:
          summary: "some publishes could not be stored; jangada consumer dead '$schema' lists them"

      - alert: JangadaShareDeadLetters
        expr: max by (job, namespace) (last_over_time(jangada_shared_dead_messages[3m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "shared subscriptions have {{ $value }} dead letters; jangada share ls names them"

      - alert: JangadaShareNotDelivering
        expr: max by (job, namespace, kind) (jangada:problems{kind=~"share_failing|share_unauthorized|share_ended|share_without_workers"})
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "a shared subscription has the problem {{ $labels.kind }}; jangada doctor names it, with the remedy"

      - alert: JangadaShareWorkerStalled
        expr: max by (job, namespace, client) (jangada_shared_worker_stalled_seconds)
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "the worker {{ $labels.client }} holds up messages of a shared subscription; jangada doctor names the group"

      - alert: JangadaInvalidPayloads
        expr: max by (job, namespace) (jangada:problems{kind="invalid_payloads"})
        labels: { severity: ticket }
        annotations:
          summary: "a schema has refused a message; jangada schema ls names the publisher and the field"

      - alert: JangadaLoginServiceFailing
        expr: max without (kind, severity) (jangada:node_problems{kind="login_service", severity="critical"})
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "the login service of {{ $labels.instance }} fails for most logins: its users cannot log in"

      - alert: JangadaSharedClientId
        expr: max by (job, namespace) (jangada:problems{kind="shared_client_id"})
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "devices of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} share a client id and keep disconnecting each other: jangada doctor names it"

      - alert: JangadaOverloaded
        expr: max without (kind, severity) (jangada:node_problems{kind="overloaded"})
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is asked for more than it can commit"

      - alert: JangadaSlowDisk
        expr: max without (kind, severity) (jangada:node_problems{kind="disk_slow"})
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the disk of {{ $labels.instance }} is slow to complete writes"

      - alert: JangadaFallingBehind
        expr: max without (kind, severity) (jangada:node_problems{kind="falling_behind"})
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is far behind the log and does not catch up"

      - alert: JangadaLeaderChanges
        expr: max by (job, namespace) (jangada:problems{kind="leader_changes"})
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} changes its leader again and again"

      - alert: JangadaBusy
        expr: max without (kind, severity) (jangada:node_problems{kind="busy"})
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has more to do than one core can"

      - alert: JangadaFewDescriptors
        expr: max without (kind, severity) (jangada:node_problems{kind="descriptors_low"})
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} will soon have no file descriptor for another connection"

      - alert: JangadaLogUnread
        expr: max without (kind, severity) (jangada:node_problems{kind="log_unread"})
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "the log of {{ $labels.instance }} is not being read, so lines are lost"

      - alert: JangadaClock
        expr: max without (kind, severity) (jangada:node_problems{kind="clock_offset"})
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "the clock of {{ $labels.instance }} differs from the cluster's time"

      - alert: JangadaBackupOverdue
        # A cluster that has never had a backup lists no problem, and its timestamp is 0.
        expr: >
          max by (job, namespace) (jangada:problems{kind=~"backup_overdue|backup_failed"})
          or max by (job, namespace) (last_over_time(jangada_backup_last_success_timestamp_seconds[3m])) == 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} has no recent good backup, or the last one failed"

      - alert: JangadaCertificateExpiry
        expr: max without (kind, severity) (jangada:node_problems{kind="certificate"})
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "the TLS certificate of {{ $labels.instance }} expires soon, or has expired"

      - alert: JangadaCriticalProblem
        # Every critical problem for which no rule above pages. A member that is down or starting is critical only with the quorum at risk.
        expr: >
          max by (job, namespace, kind) (
            {
              __name__=~"jangada:problems|jangada:node_problems",
              severity="critical",
              kind!~"quorum_at_risk|member_down|member_starting|disk_hung|cannot_commit|link_broken|disk_full|damaged|memory_full|messages_lost|removal_postponed|removed_early|rule_cut_short|rule_refusing|endpoint_down|bridge_down|login_service"
            }
          )
          unless on (job, namespace) ALERTS{alertname="JangadaNoLeader"}
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} has the critical problem {{ $labels.kind }}: jangada doctor gives the cause and the remedy"
