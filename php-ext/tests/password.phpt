--TEST--
A password from php.ini or the environment is used, but appears in nothing that PHP prints
--FILE--
<?php
require __DIR__ . '/setup.inc';
// The constructor fails for a user without a password, so "kept" shows that hiding it did not lose it.
$print = '$client = new Cfgstore\Client(user: "shop"); echo "[kept]"; phpinfo();
    var_dump($client, $client->status(), ini_get_all(), get_cfg_var("cfgstore.password"), $_SERVER, $_ENV, getenv());
    echo new ReflectionExtension("cfgstore");';
$hidden = fn (string $what, string $output, int $requests = 1) =>
    check($what, substr_count($output, '[kept]') === $requests && !str_contains($output, 'hunter2'));

$directory = getenv('CFGSTORE_TEST_DIR');
$hidden('setting', php($print, ['cfgstore.password' => 'hunter2']));
file_put_contents("$directory/password.ini", "cfgstore.password=hunter2-a\n[PATH=$directory]\ncfgstore.password=hunter2-b\n");
$hidden('setting of a directory', php($print, cgi: true, options: ['-c', "$directory/password.ini", '-T', '2']), 2);
putenv('CFGSTORE_PASSWORD=hunter2');
$hidden('environment', php($print));
$hidden('environment, copied early', php($print, ['auto_globals_jit' => 0]));
putenv('CFGSTORE_PASSWORD');

var_dump(ini_set('cfgstore.password_file', '/etc/shadow'));
foreach ([['user' => 'shop'], ['certFile' => '/a'], ['caFile' => 'ca.crt'], ['caFile' => "/a\0"]] as $arguments) {
    echo failure(fn () => new Cfgstore\Client(...$arguments)), "\n";
}
ini_set('open_basedir', __DIR__);
echo failure(fn () => new Cfgstore\Client(user: 'shop', passwordFile: '/etc/shadow')), "\n";
?>
--EXPECT--
ok - setting
ok - setting of a directory
ok - environment
ok - environment, copied early
bool(false)
InvalidArgumentException: a user is set without a password; set a password or a password file
InvalidArgumentException: only one of the client certificate and its key is set; set both files
InvalidArgumentException: the path of the CA file is not absolute
InvalidArgumentException: the path of the CA file has a NUL byte
AccessDeniedException: the password file is outside of open_basedir; php.ini may name it
