FROM debian:bookworm-slim
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends mariadb-server-core mariadb-client-core \
 && rm -rf /var/lib/apt/lists/* && useradd -r -o -u 999 -U mysql && mkdir /docker-entrypoint-initdb.d \
 && install -d -o mysql -g mysql /var/lib/mysql /run/mysqld \
 && printf '[mariadbd]\nskip-name-resolve\ndatadir=/var/lib/mysql\n' > /etc/mysql/conf.d/docker.cnf \
 && printf '#!/bin/sh\nexec mariadb --host 127.0.0.1 --user healthcheck --execute "select 1"\n' > /usr/local/bin/healthcheck.sh \
 && chmod +x /usr/local/bin/healthcheck.sh
COPY mariadb.sh /usr/local/bin/docker-entrypoint.sh
VOLUME /var/lib/mysql
EXPOSE 3306
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["mariadbd"]
