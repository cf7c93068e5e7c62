# A loyalty card service with three planted bugs. BUGS is "all" (the default), "none", or a comma-separated list of the names in README.md.
x-environment: &environment
  BUGS: ${BUGS:-all}
  DATABASE_DSN: loyalty:mariadb-password@tcp(mariadb)/loyalty?timeout=2s&readTimeout=5s
  AMQP_URL: amqp://loyalty:rabbitmq-password@rabbitmq

services:
  api:
    build: app
    command: [loyalty, api]
    environment:
      <<: *environment
      LOYALTY_PASSWORD: ${LOYALTY_PASSWORD:-open-sesame}
      TOKEN_LIFETIME: ${TOKEN_LIFETIME:-1h}
    expose: ["8080"]
    depends_on: [mariadb, rabbitmq]

  consumer:
    build: app
    command: [loyalty, consumer]
    environment: *environment
    depends_on: [mariadb, rabbitmq]
    healthcheck:  # tells a copy that this is a worker, and not a job whose end it must wait for
      test: [CMD, "true"]
      interval: 5s

  mariadb:
    build: mariadb
    environment:
      MARIADB_ROOT_PASSWORD: root-password  # a recording needs it to restore the data
      MARIADB_USER: loyalty
      MARIADB_PASSWORD: mariadb-password
      MARIADB_DATABASE: loyalty

  rabbitmq:
    build: rabbitmq
    environment:
      RABBITMQ_DEFAULT_USER: loyalty
      RABBITMQ_DEFAULT_PASS: rabbitmq-password
