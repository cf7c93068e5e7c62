<?php
$c->pg_connect[] = 'host=postgres dbname=davical user=davical_app password=postgres-password';
$c->admin_email = 'admin@example.com';
