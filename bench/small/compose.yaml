# The stack of `bench/small`: the shop of `bench/day.ts --production`, with five volumes.
services:
  web:
    build: .
    environment:
      DB_PASSWORD: ${POSTGRES_PASSWORD}
    ports: ["8080:80"]
    volumes: [./uploads:/uploads]
    depends_on: [db, redis]
  db:
    image: postgres:17
    env_file: .env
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
  archive:
    image: redis:7
    # New random files keep restic busy, because it can neither skip nor compress them.
    command:
      - sh
      - -c
      - while true; do for name in invoices photos; do head -c 60000000 /dev/urandom >/$$name/new; mv /$$name/new /$$name/all; done; sleep 20; done
    volumes: [invoices:/invoices, photos:/photos]
volumes:
  orders:
  visits:
  invoices:
  photos:
