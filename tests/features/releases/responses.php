<?php

// The mode is the status and the size of the front page, such as "200:5409". The page "?about" does not depend on it.

$mode = (new Cfgstore\Client())->get('/shop/mode');
[$status, $size] = explode(':', isset($_GET['about']) ? '200:2500' : $mode);
if (isset($_GET['gzip'])) {
    ini_set('zlib.output_compression', '1');
}
http_response_code((int) $status);
foreach (str_split(str_repeat('x', (int) $size), 500) as $part) {
    echo $part;
}
