<?php
// Controls the revision that reads see. A web request stays at one revision; a script like this sees the newest.

$config = new Cfgstore\Client(prefix: '/example/revisions/');
$config->put('a', 1);

$pinned = $config->pin();                                          // reads now stay at this revision
$inside = $config['a'];
// Changes by other clients are not visible here.
echo "at revision $pinned: a = $inside, still pinned: ", var_export($config->revision() === $pinned, true), "\n";
echo 'refreshed: ', var_export($config->refresh() >= $pinned, true), "\n";
$config->unpin();

$status = $config->status();
echo "value mode {$status->valueMode}, reads see: {$status->consistency}\n";
echo 'agent alive: ', var_export($status->agentAlive, true), ', last error: ', $status->lastError ?? 'none', "\n";
