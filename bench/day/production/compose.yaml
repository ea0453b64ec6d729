# The stack of `bench/day.ts --production`, as a developer wrote it for `docker compose up`.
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
volumes:
  orders:
  visits:
