services:
  catalog:
    image: ${IMAGE}
    command: ${PREFIX}/bin/mongod --bind_ip_all --dbpath /data/db --wiredTigerCacheSizeGB 0.25
    volumes: ["${PREFIX}:${PREFIX}:ro", "catalog:/data/db"]
  app:
    image: ${IMAGE}
    command: python3 /app/mongodb_app.py mongodb://catalog
    environment: { PYTHONPATH: /lib/app }
    volumes: [".:/app:ro", "${LIB}:/lib/app:ro"]
    init: true
    healthcheck: { test: [CMD, "true"], interval: 1s }
volumes:
  catalog:
