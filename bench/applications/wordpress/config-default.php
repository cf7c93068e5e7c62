<?php
define('DB_HOST', 'mariadb');
define('DB_PASSWORD', 'mariadb-password');
define('DB_CHARSET', 'utf8mb4');
define('WP_HOME', 'http://blog.test');
define('WP_SITEURL', WP_HOME);

// No update checks, pingbacks or other calls to the outside.
define('DISABLE_WP_CRON', true);
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('AUTOMATIC_UPDATER_DISABLED', true);
