services:
  rabbit1:
    image: ${IMAGE}
    hostname: rabbit1
    command: rabbitmq-server
    environment:
      PATH: ${PREFIX}/bin:/usr/bin:/bin
      HOME: /var/lib/rabbitmq
      LANG: C.UTF-8
      RABBITMQ_MNESIA_BASE: /var/lib/rabbitmq/mnesia
      RABBITMQ_LOG_BASE: /tmp
      RABBITMQ_LOGS: "-"
      RABBITMQ_CONFIG_FILE: /etc/rabbitmq.conf
      RABBITMQ_ENABLED_PLUGINS_FILE: /tmp/enabled_plugins
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none
    volumes: ["${PREFIX}:${PREFIX}:ro", "./rabbitmq.conf:/etc/rabbitmq.conf:ro", "data1:/var/lib/rabbitmq"]
  app:
    image: ${IMAGE}
    command: python3 /app/rabbitmq_app.py rabbit1
    environment: { PYTHONPATH: /lib/app }
    volumes: [".:/app:ro", "${LIB}:/lib/app:ro"]
    init: true
    healthcheck: { test: [CMD, "true"], interval: 1s }
volumes: { data1: {} }
