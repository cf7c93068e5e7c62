# One image for all services, from Debian's packages. Patroni creates the database, so the package must not.
FROM debian:bookworm-slim
# The same layer as in ../market/postgres, so that Docker builds it once.
RUN mkdir -p /etc/postgresql-common \
 && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      -o Dpkg::Options::=--force-confold -o Dpkg::Options::=--force-unsafe-io postgresql \
 && rm -rf /var/lib/apt/lists/*
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      -o Dpkg::Options::=--force-confold -o Dpkg::Options::=--force-unsafe-io \
      patroni python3-etcd etcd-server etcd-client haproxy pgbouncer \
 && rm -rf /var/lib/apt/lists/*
ENV PATH=/usr/lib/postgresql/15/bin:$PATH
