--TEST--
Missing permissions on the mirror, the socket or the data directory cause AccessDeniedException
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/rights
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$client->put('a', 1);
$directory = getenv('CFGSTORE_TEST_DIR');
mkdir("$directory/closed", 0555);
if (posix_getuid() === 0) {
    $become = "posix_setgid(65534); posix_initgroups('nobody', 65534); posix_setuid(65534);";
} else {
    $become = ''; // remove the permissions from this user's own files instead
    chmod($client->status()->mirrorDir, 0);
    chmod("$directory/rights/cfgstore.sock", 0);
}
$try = fn (string $body, array $settings = []) => preg_replace('/Cfgstore.Exception.|\/\S+/', '', php("$become
    try { $body } catch (Throwable \$e) { echo get_class(\$e), ': ', \$e->getMessage(), \"\\n\"; }", $settings));
echo $try('var_dump((new Cfgstore\Client)->get("a"));');
echo $try('(new Cfgstore\Client)->put("a", 1);');
echo $try('(new Cfgstore\Client)->put("a", 1);', ['cfgstore.data_dir' => "$directory/closed/store"]);
@chmod($client->status()->mirrorDir, 0750);
check('a process with permission still reads', $client->get('a') === 1);
?>
--EXPECTF--
AccessDeniedException: %s
AccessDeniedException: %s
AccessDeniedException: %s
ok - a process with permission still reads
