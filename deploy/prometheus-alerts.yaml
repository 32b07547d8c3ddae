# Alert rules for Odeon. They expect the job name `odeon`, and docs/monitoring.md explains them.
groups:
  - name: odeon
    rules:
      - alert: OdeonAgentDown
        expr: up{job="odeon"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "The agent at {{ $labels.instance }} does not respond."
      - alert: OdeonNotReady
        expr: odeon_ready == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "The agent at {{ $labels.instance }} is not ready. GET /readyz gives the cause."
      - alert: OdeonCriticalProblem
        expr: max by (kind) (odeon_problems{severity="critical"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The cluster has a critical problem of the kind {{ $labels.kind }}. Run odeon status."
      - alert: OdeonProblem
        expr: max by (kind) (odeon_problems{severity="warning"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The cluster has a problem of the kind {{ $labels.kind }}. Run odeon status."
      - alert: OdeonStatesUnavailable
        expr: odeon_states_available == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Durable actors cannot start or save. Run odeon status."
      - alert: OdeonStateStoreSlow
        expr: odeon_states_waiting_seconds > 10
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The state store is slow or unreachable from {{ $labels.instance }}."
      - alert: OdeonStatesUnsaved
        expr: odeon_states_unsaved_seconds > 60
        labels: { severity: page }
        annotations:
          summary: "Changes of {{ $labels.type }} exist only in memory. Run odeon doctor."
      - alert: OdeonNoQuorum
        expr: rate(odeon_returned_for_total{reason="no_quorum"}[5m]) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Messages fail because the voters or the state store have no quorum."
      - alert: OdeonNoRedundancy
        expr: odeon_states_may_lose == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The state store cannot tolerate another failure. Remove this rule if you have fewer than three voters."
      - alert: OdeonReplicaFailing
        expr: odeon_state_replica_failing == 1 or odeon_state_replica_up == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The replica on {{ $labels.host }} is unreachable or cannot write to its disk."
      - alert: OdeonHostDown
        expr: odeon_hosts_up < scalar(count(up{job="odeon"}))
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The agent at {{ $labels.instance }} does not see all hosts. Run odeon hosts."
      - alert: OdeonMissingLink
        expr: odeon_missing_links > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Two running hosts cannot reach each other. Check the firewall."
      - alert: OdeonWorkerCrashed
        expr: increase(odeon_workers_lost_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A worker at {{ $labels.instance }} has crashed. Run odeon events."
      - alert: OdeonHandlerStuck
        expr: odeon_handlers_stuck > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "A handler at {{ $labels.instance }} has not finished. Run odeon top."
      - alert: OdeonWorkOverdue
        expr: odeon_overdue_seconds > 300
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A reminder, a delivery or a deletion does not finish. Run odeon status."
      - alert: OdeonBackupOld
        expr: max(odeon_backup_interval_seconds) unless min(odeon_backup_age_seconds) < 2 * max(odeon_backup_interval_seconds)
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "No host has a recent scheduled backup. Run odeon status."
      - alert: OdeonClockWrong
        expr: odeon_clock_correction_seconds > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the voters' clocks. Check NTP."
      - alert: OdeonHandlerErrors
        expr: sum by (type, message) (rate(odeon_handler_errors_total[5m])) > 0.05 * sum by (type, message) (rate(odeon_handler_messages_total[5m]))
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "More than 5 % of {{ $labels.message }} to {{ $labels.type }} fail. Run odeon top."
      - alert: OdeonMessagesLost
        expr: increase(odeon_messages_unsettled_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Messages were reported as lost. It is unknown whether their handlers ran."
      - alert: OdeonBacklogGrowing
        expr: deriv(odeon_messages_waiting[10m]) > 0 and odeon_messages_waiting > 1000
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Actors receive messages faster than they handle them. Run odeon actors --sort mailbox --limit 10."
      - alert: OdeonInvalidFrames
        expr: increase(odeon_refused_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A process or a peer has sent invalid frames to {{ $labels.instance }}. Its log names the sender."
