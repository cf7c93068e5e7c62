# A library's project: a MySQL source with a replica, and a web server that stands idle. Nothing here knows of Splitbrain.
# With a registry, replace `build` and `image` by `image: mysql:9`. Without one: ./dev bench projects mysql
version: "2.4"

x-server: &server
  image: library-mysql
  env_file: .env
  restart: unless-stopped
  healthcheck:
    test: ["CMD", "mysqladmin", "ping", "-h", "127.0.0.1", "--silent"]
    interval: 2s
    retries: 90

services:
  source:
    <<: *server
    build: { context: ., args: [BASE_IMAGE] }
    command: --server-id=1 --gtid-mode=ON --enforce-gtid-consistency=ON
    volumes:
      - source-data:/var/lib/mysql
      - ./books.sql:/docker-entrypoint-initdb.d/1.sql:ro
      - ./login.sql:/docker-entrypoint-initdb.d/2.sql:ro

  replica:
    <<: *server
    command: --server-id=2 --gtid-mode=ON --enforce-gtid-consistency=ON --read-only=ON --replica-net-timeout=4
    volumes:
      - replica-data:/var/lib/mysql
      - ./follow.sql:/docker-entrypoint-initdb.d/1.sql:ro
    depends_on:
      source: { condition: service_healthy }

  web:
    image: library-mysql
    command: sleep infinity
    init: true
    depends_on: [source]

volumes:
  source-data: {}
  replica-data: {}
