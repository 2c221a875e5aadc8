<?php
// Step 1: connect. With default settings, the first call starts an embedded store on this host.

$config = new Cfgstore\Client(prefix: '/config-manager/');
$status = [$config->revision(), $config->status()->agentAlive];
echo "connected, at revision $status[0]\n";
exit($status[1] ? 0 : 1);
