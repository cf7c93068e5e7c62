#!/bin/bash
# Unlike the original, this image has no client, so the set-up is part of the initialization.
set -e
shopt -s nullglob
case "$1" in -*) set -- mysqld "$@" ;; esac
[ "$1" = mysqld ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
    chown -R mysql /var/lib/mysql
    exec setpriv --reuid mysql --regid mysql --clear-groups "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then
    {
        echo "create user root@'%' identified by '$MYSQL_ROOT_PASSWORD';"
        echo "grant all on *.* to root@'%' with grant option;"
        [ -z "$MYSQL_DATABASE" ] || printf 'create database %s;\nuse %s;\n' "$MYSQL_DATABASE" "$MYSQL_DATABASE"
        cat /dev/null /docker-entrypoint-initdb.d/*.sql
    } > /tmp/set-up.sql
    "$@" --initialize-insecure --init-file=/tmp/set-up.sql
fi
exec "$@"
