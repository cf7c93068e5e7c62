FROM debian:bookworm-slim
# The same layer as in ../../patroni, so that Docker builds it once. start.sh creates the database, so the package must not.
RUN mkdir -p /etc/postgresql-common \
 && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      -o Dpkg::Options::=--force-confold -o Dpkg::Options::=--force-unsafe-io postgresql \
 && rm -rf /var/lib/apt/lists/*
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data
RUN install -d -o postgres -g postgres -m 700 $PGDATA
COPY start.sh schema.sql /
VOLUME /var/lib/postgresql/data
STOPSIGNAL SIGINT
USER postgres
EXPOSE 5432
CMD ["bash", "/start.sh"]
