<?php
// Forks through FFI (Debian's php-fpm has no pcntl_fork()) with a lock held and a watch open. Both processes
// then read and write. The child calls the C function named by `how`: exit (runs exit handlers) or _exit.
$c = FFI::cdef('int fork(void); int waitpid(int pid, int *status, int options); void exit(int status); void _exit(int status);', 'libc.so.6');
$how = $_GET['how'];
$config = new Cfgstore\Client();
$own = 'fork/' . getmypid();
$config->put("$own/parent", 1);
$lock = $config->lock($own);
$value = $config->get('pair/a');
$changes = $config->subscribe("$own/");
$changes->next(0.0);
$child = $c->fork();
if ($child === 0) {
    $fine = !$lock->isHeld() && $config->get('pair/a') === $value && $config->get("$own/parent") === 1 && $config->put("$own/child", 2) > 0
        && $config->get("$own/child") === 2 && $changes->next(20.0)?->key === "$own/child";
    $c->$how($fine ? 0 : 1);
}
$status = FFI::new('int');
$c->waitpid($child, FFI::addr($status), 0);
$seen = $changes->next(20.0)?->key;
$config->put("$own/parent", 3);
$fine = $status->cdata === 0 && $seen === "$own/child" && $lock->isHeld() && $config->get("$own/child") === 2 && $config->get("$own/parent") === 3;
$lock->release();
if (!$fine) {
    http_response_code(500);
    var_dump($status->cdata, $seen, $config->get("$own/child"), $config->get("$own/parent"));
}
