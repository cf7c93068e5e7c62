# An application on Redis with two replicas and three Sentinels.
x-replica: &replica
  build: ../projects/redis
  command: redis-server --protected-mode no --repl-diskless-sync-delay 0 --replicaof redis1 6379
  depends_on: [redis1]

x-sentinel: &sentinel
  build: ../projects/redis
  command:
    - sh
    - -c
    - |
      printf '%s\n' 'protected-mode no' 'sentinel resolve-hostnames yes' 'sentinel monitor notes redis1 6379 2' \
        'sentinel down-after-milliseconds notes 5000' 'sentinel failover-timeout notes 10000' > sentinel.conf
      exec redis-server sentinel.conf --sentinel
  depends_on: [redis2, redis3]

services:
  api:
    build: ../applications/common
    command: [python3, /app/with_redis.py]
    environment: {SETTINGS: "${SETTINGS}"}
    volumes: ["./python:/app:ro", "../../build/applications/stacks:/libraries:ro"]
    expose: ["8000"]

  redis1:
    build: ../projects/redis
    command: redis-server --protected-mode no --repl-diskless-sync-delay 0
  redis2: *replica
  redis3: *replica
  sentinel1: *sentinel
  sentinel2: *sentinel
  sentinel3: *sentinel
