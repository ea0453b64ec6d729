# Tests the alert rules with `promtool test rules`. The first cluster is healthy, and the second one
# has every problem.
rule_files:
  - ../../deploy/monitoring/alerts.yml

tests:
  - name: a healthy cluster causes no alert
    interval: 1m
    input_series:
      - { series: 'up{job="tsswarm",instance="m1"}', values: 1x9 0x2 1x20 }
      - { series: 'tsswarm_raft_has_leader{instance="m1"}', values: 1x30 }
      - { series: 'tsswarm_raft_term{instance="m1"}', values: 1x9 2x20 }
      - { series: 'tsswarm_managers{instance="m1"}', values: 3x30 }
      - { series: 'tsswarm_managers_reachable{instance="m1"}', values: 3x9 2x2 3x20 }
      - { series: 'tsswarm_node_up{node="w1"}', values: 1x30 }
      - { series: 'tsswarm_service_tasks_desired{service="web"}', values: 3x30 }
      - { series: 'tsswarm_service_tasks_running{service="web"}', values: 0 2x4 3x25 }
      - { series: 'tsswarm_service_tasks_desired{service="off"}', values: 0x30 }
      - { series: 'tsswarm_service_tasks_running{service="off"}', values: 0x30 }
      - { series: 'tsswarm_service_update_paused{service="web"}', values: 0x30 }
      - { series: 'tsswarm_router_up{node="w1"}', values: 1x9 0 1x20 }
      - { series: 'tsswarm_route_tasks_healthy{service="web",route="a"}', values: 0 2x29 }
      - { series: 'tsswarm_route_tasks_healthy{service="off",route="b"}', values: 0x30 }
      - { series: 'tsswarm_route_requests_total{service="web",route="a"}', values: 0+600x30 }
      - { series: 'tsswarm_route_errors_total{service="web",route="a"}', values: 0+6x30 }
      - { series: 'tsswarm_route_requests_total{service="web",route="rare"}', values: 0+1x30 }
      - { series: 'tsswarm_route_errors_total{service="web",route="rare"}', values: 0+1x30 }
      - { series: 'tsswarm_route_certificate_order_failed{host="a"}', values: 1x10 0x19 }
      - { series: 'tsswarm_route_certificate_expiring{host="a"}', values: 0x30 }
      - { series: 'tsswarm_volume_home_up{volume="db"}', values: 1x9 0 1x20 }
      - { series: 'tsswarm_volume_users{volume="db"}', values: 1x30 }
      - { series: 'tsswarm_volume_home_up{volume="unused"}', values: 0x30 }
      - { series: 'tsswarm_volume_users{volume="unused"}', values: 0x30 }
      - { series: 'tsswarm_volume_used_bytes{volume="db"}', values: 80x30 }
      - { series: 'tsswarm_volume_capacity_bytes{volume="db"}', values: 100x30 }
      - { series: 'tsswarm_volume_standbys{volume="db"}', values: 0x5 1x25 }
      - { series: 'tsswarm_volume_standbys_desired{volume="db"}', values: 1x30 }
      - { series: 'tsswarm_volume_mirror_in_sync{volume="db"}', values: 1x30 }
      - { series: 'tsswarm_volume_standby_age_seconds{volume="db"}', values: 70x30 }
      - { series: 'tsswarm_volume_standby_interval_seconds{volume="db"}', values: 60x30 }
      - { series: 'tsswarm_volume_backup_failed{volume="db"}', values: 0x9 1x10 0x10 }
      - { series: 'tsswarm_volume_backup_overdue{volume="db"}', values: 0x30 }
      - { series: tsswarm_backup_failed, values: 0x9 1x10 0x10 }
      - { series: tsswarm_backup_overdue, values: 0x30 }
      - { series: 'tsswarm_node_disk_free_bytes{node="w1"}', values: 20x30 }
      - { series: 'tsswarm_node_disk_total_bytes{node="w1"}', values: 100x30 }
      - { series: 'tsswarm_node_memory_bytes{node="w1"}', values: 90x30 }
      - { series: 'tsswarm_node_memory_total_bytes{node="w1"}', values: 100x30 }
      - { series: 'tsswarm_certificate_expiry_timestamp_seconds{instance="m1"}', values: 3600x30 }
      - { series: 'tsswarm_certificate_lifetime_seconds{instance="m1"}', values: 7200x30 }
      - { series: 'tsswarm_loop_delay_seconds{instance="m1"}', values: 0x9 2 0x20 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[30m])
        eval_time: 30m
        exp_samples: []

  - name: each problem causes its alert, also across a change of the leader
    interval: 1m
    input_series:
      - { series: 'up{job="tsswarm",instance="w1"}', values: 0x20 }
      - { series: 'tsswarm_raft_has_leader{instance="m3"}', values: 0x20 }
      - { series: 'tsswarm_raft_term{instance="m1"}', values: 1+1x20 }
      - { series: 'tsswarm_managers{instance="m1"}', values: 3x20 }
      - { series: 'tsswarm_managers_reachable{instance="m1"}', values: 2x20 }
      - { series: 'tsswarm_node_up{node="w1"}', values: 0x20 }
      - { series: 'tsswarm_service_tasks_desired{service="web",instance="m2"}', values: 3x14 stale }
      - { series: 'tsswarm_service_tasks_running{service="web",instance="m2"}', values: 2x14 stale }
      - { series: 'tsswarm_service_tasks_desired{service="web",instance="m1"}', values: _x15 3x5 }
      - { series: 'tsswarm_service_tasks_running{service="web",instance="m1"}', values: _x15 2x5 }
      - { series: 'tsswarm_service_tasks_desired{service="db"}', values: 1x20 }
      - { series: 'tsswarm_service_tasks_running{service="db"}', values: 0x20 }
      - { series: 'tsswarm_service_update_paused{service="web"}', values: 1x20 }
      - { series: 'tsswarm_router_up{node="w2"}', values: 0x20 }
      - { series: 'tsswarm_route_tasks_healthy{service="web",route="portless"}', values: 0x20 }
      - { series: 'tsswarm_route_tasks_healthy{service="db",route="b"}', values: 0x20 }
      - { series: 'tsswarm_route_requests_total{service="db",route="b"}', values: 0+600x20 }
      - { series: 'tsswarm_route_errors_total{service="db",route="b"}', values: 0+600x20 }
      - {
          series: 'tsswarm_route_requests_total{service="web",route="a",instance="m2"}',
          values: 0+600x16 stale,
        }
      - {
          series: 'tsswarm_route_errors_total{service="web",route="a",instance="m2"}',
          values: 0+60x16 stale,
        }
      - {
          series: 'tsswarm_route_requests_total{service="web",route="a",instance="m1"}',
          values: _x17 90000+600x3,
        }
      - {
          series: 'tsswarm_route_errors_total{service="web",route="a",instance="m1"}',
          values: _x17 900+60x3,
        }
      - { series: 'tsswarm_route_certificate_order_failed{host="a"}', values: 1x20 }
      - { series: 'tsswarm_route_certificate_expiring{host="a"}', values: 1x20 }
      - { series: 'tsswarm_volume_home_up{volume="db"}', values: 0x20 }
      - { series: 'tsswarm_volume_users{volume="db"}', values: 1x20 }
      - { series: 'tsswarm_volume_used_bytes{volume="db"}', values: 81x20 }
      - { series: 'tsswarm_volume_capacity_bytes{volume="db"}', values: 100x20 }
      - { series: 'tsswarm_volume_standbys{volume="db"}', values: 1x20 }
      - { series: 'tsswarm_volume_standbys_desired{volume="db"}', values: 2x20 }
      - { series: 'tsswarm_volume_mirror_in_sync{volume="db"}', values: 0x20 }
      - { series: 'tsswarm_volume_standby_age_seconds{volume="db"}', values: 300x20 }
      - { series: 'tsswarm_volume_standby_interval_seconds{volume="db"}', values: 60x20 }
      - { series: 'tsswarm_volume_backup_failed{volume="db"}', values: 1x20 }
      - { series: 'tsswarm_volume_backup_overdue{volume="db"}', values: 0x20 }
      - { series: 'tsswarm_volume_backup_failed{volume="logs"}', values: 0x20 }
      - { series: 'tsswarm_volume_backup_overdue{volume="logs"}', values: 1x20 }
      - { series: tsswarm_backup_failed, values: 0x20 }
      - { series: tsswarm_backup_overdue, values: 1x20 }
      - { series: 'tsswarm_node_disk_free_bytes{node="w2"}', values: 5x20 }
      - { series: 'tsswarm_node_disk_total_bytes{node="w2"}', values: 100x20 }
      - { series: 'tsswarm_node_memory_bytes{node="w2"}', values: 99x20 }
      - { series: 'tsswarm_node_memory_total_bytes{node="w2"}', values: 100x20 }
      - { series: 'tsswarm_certificate_expiry_timestamp_seconds{instance="m1"}', values: 1500x20 }
      - { series: 'tsswarm_certificate_lifetime_seconds{instance="m1"}', values: 7200x20 }
      - { series: 'tsswarm_loop_delay_seconds{instance="m1"}', values: 1x20 }
    promql_expr_test:
      - expr: sum by (alertname, service) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="TsswarmDaemonDown"}', value: 1 }
          - { labels: '{alertname="TsswarmNoLeader"}', value: 1 }
          - { labels: '{alertname="TsswarmManagerUnreachable"}', value: 1 }
          - { labels: '{alertname="TsswarmFrequentElections"}', value: 1 }
          - { labels: '{alertname="TsswarmNodeDown"}', value: 1 }
          - { labels: '{alertname="TsswarmServiceDown",service="db"}', value: 1 }
          - { labels: '{alertname="TsswarmServiceDegraded",service="web"}', value: 1 }
          - { labels: '{alertname="TsswarmUpdatePaused",service="web"}', value: 1 }
          - { labels: '{alertname="TsswarmRouterDown"}', value: 1 }
          - { labels: '{alertname="TsswarmRouteDown",service="web"}', value: 1 }
          - { labels: '{alertname="TsswarmRouteErrors",service="web"}', value: 1 }
          - { labels: '{alertname="TsswarmRouteCertificateOrderFailed"}', value: 1 }
          - { labels: '{alertname="TsswarmRouteCertificateExpiresSoon"}', value: 1 }
          - { labels: '{alertname="TsswarmVolumeHomeDown"}', value: 1 }
          - { labels: '{alertname="TsswarmVolumeAlmostFull"}', value: 1 }
          - { labels: '{alertname="TsswarmMirrorBehind"}', value: 1 }
          - { labels: '{alertname="TsswarmStandbyMissing"}', value: 1 }
          - { labels: '{alertname="TsswarmStandbyBehind"}', value: 1 }
          - { labels: '{alertname="TsswarmBackupFailed"}', value: 2 }
          - { labels: '{alertname="TsswarmSwarmBackupFailed"}', value: 1 }
          - { labels: '{alertname="TsswarmDiskAlmostFull"}', value: 1 }
          - { labels: '{alertname="TsswarmMemoryAlmostFull"}', value: 1 }
          - { labels: '{alertname="TsswarmCertificateExpiresSoon"}', value: 1 }
          - { labels: '{alertname="TsswarmDaemonOverloaded"}', value: 1 }
