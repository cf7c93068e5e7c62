<?php
// Creates the schema and the administrator, and switches on registration and readable URLs.
define('WP_INSTALLING', true);
$_SERVER['HTTP_HOST'] = 'blog.test';
require '/usr/share/wordpress/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';

wp_install('Blog', 'admin', 'admin@example.com', false, '', 'admin-password');
update_option('users_can_register', 1);
$wp_rewrite->set_permalink_structure('/%postname%/');
delete_option('rewrite_rules');
echo "seeded\n";
