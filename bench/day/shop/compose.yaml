# The stack of `bench/day.ts`. Its volumes have standbys until the step `mirror`.
services:
  web:
    image: shop:1
    environment:
      RELEASE: ${RELEASE}
    secrets: [db_password]
    ports: ["8080:80"]
    stop_grace_period: 30s
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1/page"]
      interval: 10s
    deploy:
      replicas: 3
  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: [orders:/var/lib/postgresql/data]
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1]
      interval: 10s
      start_period: 5m
  redis:
    image: redis:7
    command:
      [
        redis-server,
        --dir,
        /data,
        --appendonly,
        "yes",
        --appendfsync,
        always,
        --protected-mode,
        "no",
      ]
    volumes: [visits:/data]
    healthcheck:
      test: [CMD, redis-cli, -e, ping]
      interval: 10s
volumes:
  orders:
    x-tsswarm: &safety
      size: 2g
      standbys: 1
      interval: 5s
      max_loss: 30s
      backup:
        to: ${BACKUPS}
        password_secret: backup_password
        interval: 24h
        at: "03:00"
        keep: { daily: 7, weekly: 4 }
  visits:
    x-tsswarm: *safety
secrets:
  db_password:
    external: true
  backup_password:
    external: true
