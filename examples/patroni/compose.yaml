# PostgreSQL with automatic failover: PgBouncer -> HAProxy -> three Patroni nodes, which keep their leader key in etcd.
x-service: &service
  build: .
  volumes: ["./config:/config:ro"]
  init: true
  restart: unless-stopped
  stop_grace_period: 2s

x-patroni: &patroni
  <<: *service
  user: postgres
  command: [patroni, /config/patroni.yml]
  depends_on: [etcd]
  healthcheck:
    test: [CMD, pg_isready, --host, localhost]
    interval: 5s
    start_period: 60s

x-environment: &environment
  PATRONICTL_CONFIG_FILE: /config/patroni.yml
  PATRONI_SUPERUSER_USERNAME: postgres
  PATRONI_SUPERUSER_PASSWORD: example-password
  PATRONI_REPLICATION_USERNAME: replicator
  PATRONI_REPLICATION_PASSWORD: example-replication-password

services:
  pg1:
    <<: *patroni
    volumes: ["./config:/config:ro", "pg1:/var/lib/postgresql"]
    environment:
      <<: *environment
      PATRONI_NAME: pg1
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg1:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg1:5432

  pg2:
    <<: *patroni
    volumes: ["./config:/config:ro", "pg2:/var/lib/postgresql"]
    environment:
      <<: *environment
      PATRONI_NAME: pg2
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg2:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg2:5432

  pg3:
    <<: *patroni
    volumes: ["./config:/config:ro", "pg3:/var/lib/postgresql"]
    environment:
      <<: *environment
      PATRONI_NAME: pg3
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg3:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg3:5432

  etcd:
    <<: *service
    command: etcd --data-dir /var/lib/etcd/data --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379
    volumes: ["etcd:/var/lib/etcd"]
    healthcheck:
      test: [CMD, etcdctl, endpoint, health]
      interval: 10s

  haproxy:
    <<: *service
    command: [haproxy, -f, /config/haproxy.cfg]
    depends_on: [pg1, pg2, pg3]
    healthcheck:  # passes once it leads to a primary
      test: [CMD, pg_isready, --host, localhost, --username, postgres]
      interval: 5s
      start_period: 60s

  pgbouncer:
    <<: *service
    user: postgres
    command: [pgbouncer, /config/pgbouncer.ini]
    depends_on: [haproxy]
    healthcheck:
      test: [CMD, pg_isready, --host, localhost, --port, "6432"]
      interval: 10s
      start_period: 60s

volumes:
  pg1: {}
  pg2: {}
  pg3: {}
  etcd: {}
