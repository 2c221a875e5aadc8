<?php
// Prints a value, whether it comes from a stored copy, and whether the agent is alive.
$config = new Cfgstore\Client(timeout: 20);
$a = $config->get('a');
$status = $config->status();
echo json_encode([$a, $status->restored, $status->agentAlive]);
