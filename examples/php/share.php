<?php

// Shared work. Each running copy of this program gets some of the 16 parts, and takes over those of a copy that dies.

$config = new Cfgstore\Client(prefix: '/examples/');
$share = $config->share('nightly-jobs', parts: 16, standbys: 1);

for ($round = 1; $round <= 2; $round++) {               // a permanent worker loops for ever
    $parts = $share->rebalance(wait: 0.1);              // returns sooner if this worker's parts change
    foreach ($parts as $part => $lock) {
        $runs = $config->getInt("runs/$part", 0);       // includes what the part's previous owner wrote
        $config->transaction()->ifHeld($lock)->put("runs/$part", $runs + 1)->commit();
    }
    printf("owner of %s, standby of %s\n", json_encode(array_keys($parts)), json_encode($share->standbyParts()));
}
$share->close();
