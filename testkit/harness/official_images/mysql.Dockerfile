ARG BASE
FROM $BASE
RUN useradd -r -o -u 999 -U mysql && mkdir -p /docker-entrypoint-initdb.d /etc/mysql/conf.d \
 && install -d -o mysql -g mysql /var/lib/mysql \
 && printf '[mysqld]\nskip-name-resolve\ndatadir=/var/lib/mysql\nsecure-file-priv=NULL\n!includedir /etc/mysql/conf.d/\n' > /etc/my.cnf
COPY mysql.sh /usr/local/bin/docker-entrypoint.sh
VOLUME /var/lib/mysql
EXPOSE 3306 33060
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["mysqld"]
