<?php
// One of `workers` requests that use the store for the first time simultaneously. Each creates a file in
// `directory` and waits until all others have done so.
$directory = $_GET['directory'];
touch("$directory/" . getmypid());
while (count(glob("$directory/*")) < (int) $_GET['workers']) {
    usleep(500);
}
$config = new Cfgstore\Client();
$config->put('first/' . getmypid(), true);
echo getmypid();
