# A valid stack with most keys that have a meaning on a cluster. A test exports it again.
services:
  web:
    image: nginx:1.29
    entrypoint: [/run.sh]
    command: [a, "b $$c"]
    environment: { A: "1", B, PRICE: "5$$" }
    working_dir: /srv
    user: "33:33"
    group_add: ["44"]
    hostname: "{{.Node.Hostname}}"
    labels: { a: b }
    init: false
    tty: true
    stdin_open: true
    stop_signal: SIGINT
    stop_grace_period: 1m30s
    healthcheck:
      {
        test: "curl x",
        interval: 1s,
        timeout: 1500ms,
        retries: 4,
        start_period: 3s,
        start_interval: 1s,
      }
    extra_hosts: ["db=10.0.0.1", "six=::1"]
    dns: [1.1.1.1]
    dns_search: [a.b]
    dns_opt: ["ndots:3"]
    sysctls: { net.core.somaxconn: 1024 }
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true", "label=user:USER"]
    devices: ["/dev/fuse", "/dev/a:/dev/b:r"]
    ulimits: { nofile: { soft: 1, hard: 2 }, nproc: 5 }
    oom_score_adj: 5
    shm_size: 1g
    storage_opt: { size: 10G }
    pid: host
    tmpfs: ["/run:size=64m,mode=1770,exec", "/x"]
    volumes:
      - data:/d:ro
      - /srv/a:/e
      - {
          type: bind,
          source: /a,
          target: /b,
          read_only: true,
          bind: { propagation: rslave, recursive: readonly, create_host_path: false },
        }
      - { type: volume, source: nfs, target: /n, volume: { nocopy: true, subpath: q } }
      - { type: tmpfs, target: /t, tmpfs: { size: 1000, mode: 0777 } }
      - /anonymous
      - old:/old
    secrets: [{ source: key, target: k, mode: 0400 }]
    configs: [page, { source: text, target: /t.txt, uid: "5" }]
    networks:
      {
        front: { aliases: [www], driver_opts: { com.docker.network.endpoint.ifname: front5 } },
        out,
      }
    ports: ["80:80", { target: 99, mode: host }, "7000"]
    logging: { driver: json-file, options: { max-size: 1m } }
    cpuset: 0-3
    mem_swappiness: 5
    memswap_limit: 3g
    depends_on:
      db: { condition: service_healthy, restart: true }
      migrate: { condition: service_completed_successfully }
      cache: { condition: service_started, required: false }
    deploy:
      replicas: 3
      labels: { x: "y" }
      endpoint_mode: vip
      update_config:
        {
          parallelism: 2,
          delay: 5s,
          failure_action: rollback,
          monitor: 1s,
          max_failure_ratio: 0.5,
          order: start-first,
        }
      rollback_config: { parallelism: 0 }
      resources:
        limits: { cpus: "0.5", memory: 1g, pids: 7 }
        reservations:
          {
            cpus: "0.25",
            memory: 64M,
            generic_resources: [{ discrete_resource_spec: { kind: gpu, value: 2 } }],
          }
      restart_policy: { condition: on-failure, delay: 1s, max_attempts: 3, window: 2m }
      placement:
        {
          constraints: ["node.role==manager"],
          preferences: [{ spread: node.labels.zone }],
          max_replicas_per_node: 2,
        }
    x-tsswarm:
      max_unavailable: 1
      preserve_source: true
      restart_max_delay: 5m
      disconnect: { lost_after: 30s, keep: original }
      placement: { strategy: binpack, affinity: [cache], anti_affinity: [db, other] }
  db:
    {
      image: postgres,
      ports: [{ target: 1, published: "54", mode: host, host_ip: 127.0.0.1 }],
      deploy: { endpoint_mode: dnsrr, mode: global },
    }
  migrate: { image: x, scale: 2 }
  cache:
    {
      image: redis,
      network_mode: host,
      gpus: all,
      privileged: true,
      read_only: true,
      healthcheck: { disable: true },
    }
  plain: { image: x, network_mode: bridge }
networks:
  front:
    {
      attachable: true,
      driver_opts: { encrypted: "" },
      ipam: { config: [{ subnet: 10.9.0.0/24, gateway: 10.9.0.1 }] },
      labels: { q: r },
    }
  out: { external: true, name: outside }
volumes:
  data:
  nfs: { driver: local, driver_opts: { type: nfs, o: "addr=10.0.0.1", device: ":/x" } }
  old: { external: true }
secrets: { key: { file: ./many-keys.yaml } }
configs: { page: { content: one, template_driver: golang }, text: { content: "a $$b\n" } }
