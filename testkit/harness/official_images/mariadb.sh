#!/bin/bash
set -e
shopt -s nullglob
case "$1" in -*) set -- mariadbd "$@" ;; esac
[ "$1" = mariadbd ] || [ "$1" = mysqld ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
    chown -R mysql /var/lib/mysql
    exec setpriv --reuid mysql --regid mysql --clear-groups "$0" "$@"
fi
database=${MARIADB_DATABASE:-$MYSQL_DATABASE}
user=${MARIADB_USER:-$MYSQL_USER}

print_set_up() {
    echo "set sql_log_bin = 0;"
    echo "grant all on *.* to root@'%' identified by '${MARIADB_ROOT_PASSWORD:-$MYSQL_ROOT_PASSWORD}' with grant option;"
    echo "create user healthcheck@'127.0.0.1';"
    echo "set sql_log_bin = 1;"
    [ -z "$database" ] || echo "create database if not exists $database;"
    [ -z "$user" ] || echo "grant all on $database.* to $user identified by '${MARIADB_PASSWORD:-$MYSQL_PASSWORD}';"
    if [ -n "$MARIADB_MASTER_HOST" ]; then
        echo "change master to master_host = '$MARIADB_MASTER_HOST', master_user = '$MARIADB_REPLICATION_USER',"
        echo "master_password = '$MARIADB_REPLICATION_PASSWORD', master_connect_retry = 10;"
    elif [ -n "$MARIADB_REPLICATION_USER" ]; then
        echo "grant replication replica on *.* to $MARIADB_REPLICATION_USER identified by '$MARIADB_REPLICATION_PASSWORD';"
    fi
}

if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db --auth-root-authentication-method=normal --skip-test-db --skip-name-resolve "${@:2}" --skip-log-bin
    # As in the original, the temporary server gets the command's options.
    "$@" --skip-networking --skip-slave-start &
    until mariadb --user root --execute 'select 1' &> /dev/null; do
        kill -0 $!
        sleep 0.3
    done
    print_set_up | mariadb --user root
    for file in /docker-entrypoint-initdb.d/*.sql; do
        mariadb --user root $database < "$file"
    done
    kill $!
    wait
fi
exec "$@"
