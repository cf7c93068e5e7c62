# An application on the cluster of ../patroni, with synchronous replication: api -> HAProxy -> three Patroni nodes.
x-service: &service
  build: ../patroni  # it also has Python and psycopg2
  init: true

x-patroni: &patroni
  <<: *service
  user: postgres
  command: [patroni, /config]  # merges the files of that folder
  volumes:
    - ../patroni/config/patroni.yml:/config/patroni.yml:ro
    - ./synchronous.yml:/config/synchronous.yml:ro
    - /var/lib/postgresql
  depends_on: [etcd]

x-environment: &environment
  PATRONICTL_CONFIG_FILE: /config/patroni.yml
  PATRONI_SUPERUSER_USERNAME: postgres
  PATRONI_SUPERUSER_PASSWORD: example-password
  PATRONI_REPLICATION_USERNAME: replicator
  PATRONI_REPLICATION_PASSWORD: example-replication-password

services:
  api:
    <<: *service
    user: nobody
    command: [python3, /app/api.py]
    volumes: [".:/app:ro"]
    environment:
      DATABASE_URL: postgresql://postgres:example-password@haproxy/postgres
      POOL: ${POOL:-broken}
      RETRY: ${RETRY:-never}
    expose: ["8000"]
    depends_on: [haproxy]

  haproxy:
    <<: *service
    command: [haproxy, -f, /config/haproxy.cfg]
    volumes: ["../patroni/config:/config:ro"]
    depends_on: [pg1, pg2, pg3]

  pg1:
    <<: *patroni
    environment:
      <<: *environment
      PATRONI_NAME: pg1
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg1:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg1:5432

  pg2:
    <<: *patroni
    environment:
      <<: *environment
      PATRONI_NAME: pg2
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg2:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg2:5432

  pg3:
    <<: *patroni
    environment:
      <<: *environment
      PATRONI_NAME: pg3
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg3:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg3:5432

  etcd:
    <<: *service
    command: etcd --data-dir /var/lib/etcd/data --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379
    volumes: [/var/lib/etcd]
