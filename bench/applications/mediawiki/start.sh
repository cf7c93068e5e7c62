# Installs the wiki on the first start only, so that a restart is quick.
until [ -f /etc/mediawiki/LocalSettings.php ]; do
    php /var/lib/mediawiki/maintenance/install.php --confpath /tmp --server http://wiki.test --scriptpath '' \
        --dbserver mariadb --dbname wiki --dbuser wiki --dbpass mariadb-password --pass admin-password Wiki Admin \
        && echo 'require "/settings.php";' | cat /tmp/LocalSettings.php - > /etc/mediawiki/LocalSettings.php || sleep 1
done
. /etc/apache2/envvars
rm -f "$APACHE_PID_FILE"
exec apache2 -D FOREGROUND
