x-kafka: &kafka
  image: ${KAFKA_IMAGE:-apache/kafka:3.9.0}
  restart: unless-stopped

x-settings: &settings
  CLUSTER_ID: c2hvcC1rYWZrYS10ZXN0MQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:9093,2@kafka2:9093,3@kafka3:9093
  KAFKA_LISTENERS: INTERNAL://:19092,CONTROLLER://:9093,EXTERNAL://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_HEAP_OPTS: -Xmx384m
  KAFKA_JVM_PERFORMANCE_OPTS: -XX:TieredStopAtLevel=1 -XX:+UseSerialGC

services:
  kafka1:
    <<: *kafka
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka1:19092,EXTERNAL://localhost:21392
    volumes:
      - data1:/var/lib/kafka/data
  kafka2:
    <<: *kafka
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka2:19092,EXTERNAL://localhost:22392
    volumes:
      - data2:/var/lib/kafka/data
  kafka3:
    <<: *kafka
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka3:19092,EXTERNAL://localhost:23392
    volumes:
      - data3:/var/lib/kafka/data
  app:
    image: ${IMAGE}
    command: [python3, /app/kafka_app.py]
    environment: { PYTHONPATH: /lib/app }
    restart: unless-stopped
    depends_on: [kafka1, kafka2, kafka3]
    volumes: [".:/app:ro", "${LIB}:/lib/app:ro"]

volumes:
  data1:
  data2:
  data3:
