<?php
// Prints the user as whom this pool writes, and then everything in which its password could appear.
$config = new Cfgstore\Client(timeout: 60);
$config->put('identity', hrtime(true));
echo $config->history('identity', 1)[0]->author, "\n";
phpinfo();
var_dump(ini_get_all(), $_SERVER, $_ENV, getenv());
