x-node: &node
  image: ${IMAGE}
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
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -setcookie example
  healthcheck: { test: [CMD, bash, -c, "exec 3<>/dev/tcp/localhost/5672"], interval: 1s, retries: 120 }
services:
  rabbit1:
    <<: *node
    hostname: rabbit1
    volumes: ["${PREFIX}:${PREFIX}:ro", "./rabbitmq-cluster.conf:/etc/rabbitmq.conf:ro", "data1:/var/lib/rabbitmq"]
  rabbit2:
    <<: *node
    hostname: rabbit2
    volumes: ["${PREFIX}:${PREFIX}:ro", "./rabbitmq-cluster.conf:/etc/rabbitmq.conf:ro", "data2:/var/lib/rabbitmq"]
  rabbit3:
    <<: *node
    hostname: rabbit3
    volumes: ["${PREFIX}:${PREFIX}:ro", "./rabbitmq-cluster.conf:/etc/rabbitmq.conf:ro", "data3:/var/lib/rabbitmq"]
  app:
    image: ${IMAGE}
    command: python3 /app/rabbitmq_app.py rabbit1 rabbit2 rabbit3
    environment: { PYTHONPATH: /lib/app }
    volumes: [".:/app:ro", "${LIB}:/lib/app:ro"]
    init: true
    healthcheck: { test: [CMD, "true"], interval: 1s }
    depends_on:
      rabbit1: { condition: service_healthy }
volumes: { data1: {}, data2: {}, data3: {} }
