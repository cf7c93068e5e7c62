# MongoDB comes from conda-forge: micromamba create -y -p build/applications/mongodb -c conda-forge mongodb=8.3.7
x-girder: &girder
  build: ../common
  user: root  # who owns a new volume
  environment:
    HOME: /tmp
    C_FORCE_ROOT: "1"
    LOGLEVEL: WARNING
    GIRDER_MONGO_URI: mongodb://mongodb:27017/girder
    GIRDER_NOTIFICATION_REDIS_URL: redis://redis:6379/0
    GIRDER_WORKER_BROKER: redis://redis:6379/1
    GIRDER_WORKER_BACKEND: redis://redis:6379/1
    GIRDER_SETTING_CORE_SMTP_HOST: mail
    GIRDER_SETTING_CORE_SMTP_PORT: "1025"
  volumes: [".:/app:ro", "../../../build/applications/girder:/libraries:ro", "uploads:/uploads"]
  depends_on: [mongodb, redis, mail]

services:
  web:
    <<: *girder
    command:  # seed on the first start only, so that a restart is quick; each request has its own thread
      - sh
      - -c
      - |
        until [ -f /tmp/seeded ]; do python3 -m seed && touch /tmp/seeded; done
        exec python3 /libraries/bin/girder serve --mode production --host 0.0.0.0
    expose: ["8080"]

  worker:  # copies and deletes folders and collections; without girder-plugin-worker, web logs an error for each job, which still runs
    <<: *girder
    command: [python3, -m, celery, -A, girder_worker.app, worker, -Q, local, --concurrency, "3"]

  mail:
    build: ../common
    command: [python3, -m, sink]
    expose: ["1025", "9000"]

  mongodb:
    build: ../common
    user: root
    command: [/mongodb/bin/mongod, --bind_ip_all, --dbpath, /data/db, --replSet, girder, --wiredTigerCacheSizeGB, "0.25", --quiet]
    volumes: ["../../../build/applications/mongodb:/mongodb:ro", "documents:/data/db"]
    expose: ["27017"]

  redis:
    build: ../../../examples/market/redis

volumes:
  documents:
  uploads:
