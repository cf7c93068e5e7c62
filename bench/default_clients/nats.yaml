services:
  nats1:
    image: ${NATS_IMAGE:-nats}
    restart: unless-stopped
    command: -js -sd /data -m 8222 --name nats1 --cluster_name shop --cluster nats://0.0.0.0:6222 --routes nats://nats1:6222,nats://nats2:6222,nats://nats3:6222
    volumes: [data1:/data]
  nats2:
    image: ${NATS_IMAGE:-nats}
    restart: unless-stopped
    command: -js -sd /data -m 8222 --name nats2 --cluster_name shop --cluster nats://0.0.0.0:6222 --routes nats://nats1:6222,nats://nats2:6222,nats://nats3:6222
    volumes: [data2:/data]
  nats3:
    image: ${NATS_IMAGE:-nats}
    restart: unless-stopped
    command: -js -sd /data -m 8222 --name nats3 --cluster_name shop --cluster nats://0.0.0.0:6222 --routes nats://nats1:6222,nats://nats2:6222,nats://nats3:6222
    volumes: [data3:/data]
  app:
    image: ${IMAGE}
    command: [python3, /app/nats_app.py]
    environment: { PYTHONPATH: /lib/app }
    restart: unless-stopped
    depends_on: [nats1, nats2, nats3]
    volumes: [".:/app:ro", "${LIB}:/lib/app:ro"]
volumes: {data1: {}, data2: {}, data3: {}}
