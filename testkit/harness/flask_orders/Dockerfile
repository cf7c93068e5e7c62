# PostgreSQL, Redis, Memcached, Flask with Flask-Caching, and RQ, from Debian's packages.
FROM debian:bookworm-slim
# The same layer as in examples/patroni, so that Docker builds it once.
RUN mkdir -p /etc/postgresql-common \
 && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      -o Dpkg::Options::=--force-confold -o Dpkg::Options::=--force-unsafe-io postgresql \
 && rm -rf /var/lib/apt/lists/*
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
      redis-server memcached python3-pylibmc python3-flask python3-flask-caching python3-psycopg2 python3-rq \
 && rm -rf /var/lib/apt/lists/*
ENV PATH=/usr/lib/postgresql/15/bin:$PATH
RUN su postgres -c '/usr/lib/postgresql/15/bin/initdb --no-sync /var/lib/postgresql/data' \
 && echo 'host all all samenet trust' >> /var/lib/postgresql/data/pg_hba.conf
