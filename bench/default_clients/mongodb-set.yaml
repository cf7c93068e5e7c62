x-member: &member
  image: ${IMAGE}
  command: ${PREFIX}/bin/mongod --replSet rs --bind_ip_all --dbpath /data/db --wiredTigerCacheSizeGB 0.25
services:
  mongo1: { <<: *member, volumes: ["${PREFIX}:${PREFIX}:ro", "data1:/data/db"] }
  mongo2: { <<: *member, volumes: ["${PREFIX}:${PREFIX}:ro", "data2:/data/db"] }
  mongo3: { <<: *member, volumes: ["${PREFIX}:${PREFIX}:ro", "data3:/data/db"] }
  initiate:
    image: ${IMAGE}
    command:
      - python3
      - -c
      - |
        import pymongo
        first, *others = [pymongo.MongoClient(f"mongo{n}", directConnection=True) for n in (1, 2, 3)]
        for other in others:
            other.admin.command("ping")
        first.admin.command("replSetInitiate", {"_id": "rs", "members": [{"_id": n, "host": f"mongo{n}"} for n in (1, 2, 3)]})
    environment: { PYTHONPATH: /lib/app }
    volumes: ["${LIB}:/lib/app:ro"]
    depends_on: [mongo1, mongo2, mongo3]
  app:
    image: ${IMAGE}
    command: python3 /app/mongodb_app.py mongodb://mongo1,mongo2,mongo3/?replicaSet=rs
    environment: { PYTHONPATH: /lib/app }
    volumes: [".:/app:ro", "${LIB}:/lib/app:ro"]
    init: true
    healthcheck: { test: [CMD, "true"], interval: 1s }
volumes: { data1: {}, data2: {}, data3: {} }
