# Creates the database on the first start only, so that a restart is quick.
set -e
if [ ! -f /tmp/seeded ]; then
    export PGHOST=postgres PGUSER=postgres PGPASSWORD=postgres-password
    until pg_isready; do sleep 1; done
    for role in davical_dba davical_app; do psql -c "CREATE USER $role PASSWORD '$PGPASSWORD'"; done
    /usr/share/davical/dba/create-database.sh davical admin-password
    touch /tmp/seeded
fi
. /etc/apache2/envvars
rm -f "$APACHE_PID_FILE"
exec apache2 -D FOREGROUND
