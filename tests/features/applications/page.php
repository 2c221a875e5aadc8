<?php

// $_ENV comes first, because php-fpm builds the second array from the first.
$forms = [$_ENV['A'] ?? '-', $_SERVER['A'] ?? '-', getenv('A') ?: '-', getenv()['A'] ?? '-'];
if (isset($_GET['read'])) {
    $forms[] = cfgstore_get('/shop/env.A');
}
echo implode(' BUT ', array_unique($forms)), isset($_SERVER['REQUEST_METHOD']) ? '' : ' WITHOUT ITS PARAMETERS';
echo ini_set('cfgstore.env', '/blog/env') === false ? '' : ' AND SCRIPTS CAN SET IT';
putenv('A=left by an earlier request');
