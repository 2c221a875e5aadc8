--TEST--
cfgstore.env fails for an unusable document and leaves out an unusable variable, with the cause but no value
--FILE--
<?php

require __DIR__ . '/setup.inc';
require __DIR__ . '/keyring.inc';
$client = client();
$run = function (mixed $document, array $settings = []) use ($client) {
    $document === null || $client->put('env', $document);
    $output = php('echo "ran ", getenv("A");', $settings + ['cfgstore.env' => '/env_errors/env', 'log_errors' => 0]);
    echo str_replace(['/env_errors/', ' in Unknown on line 0'], '', trim($output)), "\n";
};
$run(null);
$run('A=hunter2');
$run(array_fill_keys([7, 'HTTP_HOST', 'LD_PRELOAD', 'PHP_VALUE', 'REMOTE_USER', 'argv', 'https_proxy'], 'hunter2'));
$run(['A' => "hunter2\0", 'B' => str_repeat('x', 128 << 10)]);
$harmless = ['PHP_CLI_SERVER_WORKERS' => 4, 'LD_SDK_KEY' => 'x', 'PHP_VERSION' => 8];
$run(['A' => 'usual names', ...$harmless, 'REDIRECT_URI' => '/', 'REQUEST_TIMEOUT' => 1]);
$run(['A' => 'listed', 'DB_HOST' => 'db', 'HTTP_TIMEOUT' => 1], ['cfgstore.env_allow' => 'DB_*,HTTP_*']);
$run(null, ['cfgstore.env_allow' => 'A, DB_*, HTTP_TIMEOUT']);
$run(null, ['cfgstore.env_children' => 'perhaps']);
$run(['A' => 'listed', 'LD_PRELOAD' => 'x'], ['cfgstore.env_allow' => 'A']);

[$right, $wrong] = array_map(
    fn ($id) => write_keyring(getenv('CFGSTORE_TEST_DIR') . "/env-$id.json", [$id => str_repeat($id, 32)]),
    ['a', 'b'],
);
(new Cfgstore\Client(keyring: $right))->put('/env_errors/env', ['A' => 'secret']);
foreach (['', $wrong, $right] as $keyring) {
    $run(null, ['cfgstore.keyring' => $keyring]);
}
--EXPECTF--
Fatal error: cfgstore.env: key "env" does not exist; store it with `cfgctl apply`, or name a full key such as /shop/env
Fatal error: cfgstore.env: key "env" is not a JSON object with distinct names; store a .env file with `cfgctl apply`
cfgstore.env leaves out a variable: env.7 gives 7, which PHP would take for an array index; rename it
cfgstore.env leaves out a variable: env.HTTP_HOST gives HTTP_HOST, which can control %s; remove it, or set cfgstore.env_allow="*,HTTP_HOST"
cfgstore.env leaves out a variable: env.LD_PRELOAD gives LD_PRELOAD, which can control %s
cfgstore.env leaves out a variable: env.PHP_VALUE gives PHP_VALUE, which can control %s
cfgstore.env leaves out a variable: env.REMOTE_USER gives REMOTE_USER, which can control %s
cfgstore.env leaves out a variable: env.argv gives argv, which can control %s
cfgstore.env leaves out a variable: env.https_proxy gives https_proxy, which can control %s
ran
Fatal error: cfgstore.env: env.A contains a zero byte, which a variable cannot hold
  env.B has 131072 bytes; %s
ran usual names
Fatal error: cfgstore.env: env.A gives A, which is not allowed; remove it, or set cfgstore.env_allow="%s,A"
ran listed
Fatal error: cfgstore.env: cfgstore.env_children must be on or off
Fatal error: cfgstore.env: env.LD_PRELOAD gives LD_PRELOAD, which can control %s
Fatal error: cfgstore.env: %s"env"%skeyring%s
Fatal error: cfgstore.env: %s"env"%skeyring%s
ran secret
