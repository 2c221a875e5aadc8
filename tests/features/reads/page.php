<?php

// Reads documents that say what they must hold, and reports the worker, their versions and its shared segments.

$client = new Cfgstore\Client();
$versions = [];
foreach (explode(',', $_GET['keys']) as $key) {
    $versions[$key] = $client->get($key);
}
$listing = isset($_GET['list']) ? $client->all($_GET['list']) : [];
usleep((int) ($_GET['pause'] ?? 0));
foreach ($versions as $key => $document) {
    $version = $versions[$key] = $document['version'];
    $number = 0;
    foreach ($document['items'] as $id => $item) {
        $item['tags'][] = 'changed';
        if ($id !== ++$number || $item !== ['title' => "é $version $id", 'tags' => [$version, 'changed']]) {
            exit("wrong item $id of $key: " . json_encode($item));
        }
    }
    if ($number !== $document['count'] || ($listing && $listing[$key] !== $document)) {
        exit("wrong document $key");
    }
}
preg_match_all('/^\S+ (\S+) \S+ \S+ (\d+) +\/SYSV/m', file_get_contents('/proc/self/maps'), $found);
$segments = (object) array_combine($found[2], $found[1]);
echo json_encode(['pid' => getmypid(), 'versions' => $versions, 'segments' => $segments]);
