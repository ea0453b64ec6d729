# Alert rules for Prometheus (docs/metrics.md).
# Only the leader has the metrics of nodes, services and routes. Their rules drop the label
# `instance`, so that an alert continues when another manager becomes the leader.
groups:
  - name: tsswarm
    rules:
      - alert: TsswarmDaemonDown
        expr: up{job="tsswarm"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The daemon of {{ $labels.instance }} does not answer.
          description: Run "systemctl status tsswarm" on this host.

      - alert: TsswarmNoLeader
        expr: tsswarm_raft_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Manager {{ $labels.instance }} knows no leader.
          description: Without a leader, the cluster refuses all changes and replaces no tasks. Run "tsswarm doctor".

      - alert: TsswarmManagerUnreachable
        expr: max by (swarm_id) (tsswarm_managers - tsswarm_managers_reachable) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader cannot reach {{ $value }} of the managers.
          description: The cluster tolerates fewer further failures. Run "tsswarm node ls".

      - alert: TsswarmFrequentElections
        expr: changes(tsswarm_raft_term[15m]) > 4
        labels: { severity: warning }
        annotations:
          summary: Manager {{ $labels.instance }} has seen {{ $value }} elections in 15 minutes.
          description: Check the disks of the managers and the network between them.

      - alert: TsswarmNodeDown
        expr: max by (swarm_id, node) (tsswarm_node_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} has no contact to the managers.
          description: If the node will not return, run "tsswarm node rm {{ $labels.node }}".

      - alert: TsswarmServiceDown
        expr: >-
          max by (swarm_id, service) (tsswarm_service_tasks_running) == 0
          and max by (swarm_id, service) (tsswarm_service_tasks_desired) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Service {{ $labels.service }} has no running task.
          description: Run "tsswarm service ps {{ $labels.service }}" to see the reason.

      - alert: TsswarmServiceDegraded
        expr: >-
          0 < max by (swarm_id, service) (tsswarm_service_tasks_running)
          < max by (swarm_id, service) (tsswarm_service_tasks_desired)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Service {{ $labels.service }} has fewer running tasks than desired.
          description: Run "tsswarm service ps {{ $labels.service }}" to see the reason.

      - alert: TsswarmUpdatePaused
        expr: max by (swarm_id, service) (tsswarm_service_update_paused) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The update of service {{ $labels.service }} has failed and is paused.
          description: Correct the service, or run "tsswarm service rollback {{ $labels.service }}".

      - alert: TsswarmRouterDown
        expr: max by (swarm_id, node) (tsswarm_router_up) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.node }} does not serve all routes.
          description: Run "tsswarm doctor" to see the reason.

      # TsswarmServiceDown reports a service that has no running task.
      - alert: TsswarmRouteDown
        expr: >-
          min by (swarm_id, service) (tsswarm_route_tasks_healthy) == 0
          and max by (swarm_id, service) (tsswarm_service_tasks_running) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Service {{ $labels.service }} runs, but one of its routes reaches no task.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmRouteErrors
        expr: >-
          sum by (swarm_id, service, route, version) (rate(tsswarm_route_errors_total[5m]))
          / (sum by (swarm_id, service, route, version) (rate(tsswarm_route_requests_total[5m])) > 0.1)
          > 0.05
          unless on (swarm_id, route) tsswarm_route_tasks_healthy == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests for {{ $labels.route }} ({{ $labels.version }}) fail."
          description: Run "tsswarm service logs {{ $labels.service }}" to see the reason.

      - alert: TsswarmRouteCertificateOrderFailed
        expr: max by (swarm_id, host) (tsswarm_route_certificate_order_failed) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The swarm cannot get or renew the certificate for {{ $labels.host }}.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmRouteCertificateExpiresSoon
        expr: max by (swarm_id, host) (tsswarm_route_certificate_expiring) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The certificate for {{ $labels.host }} expires soon, or has expired.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmVolumeHomeDown
        expr: >-
          max by (swarm_id, volume) (tsswarm_volume_home_up) == 0
          and max by (swarm_id, volume) (tsswarm_volume_users) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The node that holds volume {{ $labels.volume }} is down.
          description: Start that node, or run "tsswarm doctor" to see the alternatives.

      - alert: TsswarmVolumeAlmostFull
        expr: >-
          max by (swarm_id, volume) (tsswarm_volume_used_bytes / tsswarm_volume_capacity_bytes) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Volume {{ $labels.volume }} is {{ $value | humanizePercentage }} full.
          description: Run "tsswarm volume update {{ $labels.volume }} --size SIZE".

      - alert: TsswarmMirrorBehind
        expr: max by (swarm_id, volume) (tsswarm_volume_mirror_in_sync) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Volume {{ $labels.volume }} has only one complete copy.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmStandbyMissing
        expr: >-
          max by (swarm_id, volume) (tsswarm_volume_standbys)
          < max by (swarm_id, volume) (tsswarm_volume_standbys_desired)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Volume {{ $labels.volume }} has fewer standbys than desired.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmStandbyBehind
        expr: >-
          max by (swarm_id, volume) (tsswarm_volume_standby_age_seconds)
          > 3 * max by (swarm_id, volume) (tsswarm_volume_standby_interval_seconds) + 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A standby of volume {{ $labels.volume }} is {{ $value | humanizeDuration }} old.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmBackupFailed
        expr: >-
          max by (swarm_id, volume) (tsswarm_volume_backup_failed + tsswarm_volume_backup_overdue) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The backup of volume {{ $labels.volume }} has failed or is overdue.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmSwarmBackupFailed
        expr: max by (swarm_id) (tsswarm_backup_failed + tsswarm_backup_overdue) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The backup of the swarm has failed, is overdue or is paused.
          description: Run "tsswarm doctor" to see the reason.

      - alert: TsswarmDiskAlmostFull
        expr: >-
          max by (swarm_id, node) (tsswarm_node_disk_free_bytes / tsswarm_node_disk_total_bytes) < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The disk of node {{ $labels.node }} has only {{ $value | humanizePercentage }} free space.
          description: A node with a full disk gets no new tasks. Run "docker system prune" on this node.

      - alert: TsswarmMemoryAlmostFull
        expr: >-
          max by (swarm_id, node) (tsswarm_node_memory_bytes / tsswarm_node_memory_total_bytes) > 0.95
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory.
          description: The kernel may soon kill containers. Reserve memory for the services, or add a node.

      - alert: TsswarmCertificateExpiresSoon
        expr: >-
          (tsswarm_certificate_expiry_timestamp_seconds - time()) / tsswarm_certificate_lifetime_seconds < 0.15
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} has not renewed its certificate in time.
          description: Read the log of its daemon with "journalctl -u tsswarm".

      - alert: TsswarmDaemonOverloaded
        expr: avg_over_time(tsswarm_loop_delay_seconds[5m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The daemon of {{ $labels.instance }} is overloaded.
          description: Reserve CPU for the daemon, or drain this node if it is a manager.
