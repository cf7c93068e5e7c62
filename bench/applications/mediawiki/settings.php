<?php
// Additions to the settings that the installer writes.
$wgEnableUploads = true;
$wgSMTP = ['host' => 'mail', 'port' => 1025, 'IDHost' => 'wiki.test', 'auth' => false];
$wgPasswordSender = $wgEmergencyContact = 'wiki@example.com';
$wgCacheDirectory = '/var/cache/mediawiki';
$wgJobRunRate = 0;  // the service `jobs` runs them
