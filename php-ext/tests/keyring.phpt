--TEST--
Keyring sources, rotation in a running program, and invalid keyrings
--FILE--
<?php
require __DIR__ . '/setup.inc';
require __DIR__ . '/keyring.inc';
$prefix = test_prefix();
$directory = getenv('CFGSTORE_TEST_DIR');
$keys = ['old' => random_bytes(32)];
$keyring_path = write_keyring("$directory/keyring.json", $keys, ["{$prefix}*"]);
$raw = client();
$cfg = new Cfgstore\Client(prefix: $prefix, keyring: $keyring_path);
$cfg->put('a', 'secret one');

// The three forms in php.ini. The variable is read at startup, before php-fpm clears a worker's environment.
$show = 'var_dump((new Cfgstore\Client(prefix: "' . $prefix . '"))->get("a"));';
echo php($show, ['cfgstore.keyring' => $keyring_path]);
echo php($show, ['cfgstore.keyring' => "command:cat $keyring_path"]);
putenv('CFGSTORE_TEST_KEYRING=' . file_get_contents($keyring_path));
echo php("putenv('CFGSTORE_TEST_KEYRING'); $show", ['cfgstore.keyring' => 'env:CFGSTORE_TEST_KEYRING']);
foreach (['immutable', 'refcounted'] as $mode) {
    echo php($show, ['cfgstore.keyring' => $keyring_path, 'cfgstore.value_mode' => $mode], cgi: true, options: ['-q']);
}

// Rotate the key while the program runs.
$keys['new'] = random_bytes(32);
$raw->putBytes('b', seal_by_hand('new', $keys['new'], "{$prefix}b", '"secret two"'));
echo failure(fn () => $cfg->get('b')), "\n";
write_keyring($keyring_path, $keys, ["{$prefix}*"]);
check('the new key is found', $cfg->get('b') === 'secret two');
check('the old key still opens values', $cfg->refresh() && $cfg->get('a') === 'secret one');
$cfg->put('c', 3);
check('the new key seals', str_contains($raw->getBytes('c'), 'v1.new.'));

// A watch also delivers changes that cannot be opened.
$from = $cfg->put('d', 'seen');
$raw->putBytes('e', substr($raw->getBytes('d'), 0, -4));
$cfg->put('f', 'seen after');
$changes = [];
foreach ($cfg->watch(timeout: 20.0, fromRevision: $from) as $change) {
    $changes[] = $change;
    if ($change->key === 'f') break;
}
check('changes', $changes[0]->value === 'seen' && $changes[0]->error === null && $changes[2]->value === 'seen after');
echo get_class($changes[1]->error), ': ', $changes[1]->error->getMessage(), "\n", failure(fn () => $changes[1]->value), "\n";

// Error cases.
write_keyring($keyring_path, $keys, ["{$prefix}*"], ['require_sealed' => true]);
$raw->putBytes('plain', '"injected"');
$strict = new Cfgstore\Client(prefix: $prefix, keyring: write_keyring("$directory/strict.json", $keys, ["{$prefix}*"], ['require_sealed' => true]));
echo failure(fn () => $strict->get('plain')), "\n";
chmod($keyring_path, 0644);
clearstatcache();
foreach ([$keyring_path, "$directory/missing.json", 'relative.json', 'env:', "a\0b", 'command:cat ' . $keyring_path, 'env:CFGSTORE_NO_SUCH'] as $bad) {
    echo str_replace($directory, 'DIR', failure(fn () => (new Cfgstore\Client(prefix: $prefix, keyring: $bad))->put('z', 1))), "\n";
}
check('nothing was stored', !$raw->has('z'));
$missing = new Cfgstore\Client(prefix: $prefix, keyring: "$directory/missing.json");
check('unsealed values need the keyring too', str_starts_with(failure(fn () => $missing->get('plain')), 'SealedException'));
write_keyring("$directory/missing.json", $keys, ["{$prefix}*"]);
check('they are readable once it is loaded', $missing->get('plain') === 'injected');
echo str_replace($directory, 'DIR', php("echo get_class((function () { try { new Cfgstore\\Client(keyring: '/etc/passwd'); } catch (Exception \$e) { return \$e; } })());",
    ['open_basedir' => $directory])), "\n";
echo php('try { new Cfgstore\Client(); } catch (Exception $e) { echo $e->getMessage(), "\n"; }', ['cfgstore.keyring' => 'relative.json']);
check('only php.ini can set the keyring', ini_set('cfgstore.keyring', '/x') === false);

// php --ri shows counts, but no secret.
chmod($keyring_path, 0600);
$ri = php('', ['cfgstore.keyring' => $keyring_path], options: ['--ri', 'cfgstore']);
preg_match('/^Keyring => .*/m', $ri, $line);
echo $line[0] ?? $ri, "\n";
$shown = $ri . print_r($cfg, true) . var_export((array) $cfg, true);
check('no secret is shown', !str_contains($shown, base64_encode($keys['new'])) && !str_contains($shown, base64_encode($keys['old'])));
?>
--EXPECTF--
string(10) "secret one"
string(10) "secret one"
string(10) "secret one"
string(10) "secret one"
string(10) "secret one"
SealedException: the value of "/keyring/b" is sealed with key "new", which this keyring does not have: %s
ok - the new key is found
ok - the old key still opens values
ok - the new key seals
ok - changes
Cfgstore\Exception\SealedException: the sealed value of "/keyring/e" is truncated; put it again, or restore it from the history
Error: Typed property Cfgstore\Change::$value must not be accessed before initialization
SealedException: the value of "/keyring/plain" is not sealed, and the keyring requires that it is (require_sealed): %s
SealedException: the value of "/keyring/z" can be neither sealed nor opened: the keyring DIR/keyring.json has mode 0644, so that every user of this host may use it, and is refused: chmod 0600 it, %s
SealedException: the value of "/keyring/z" can be neither sealed nor opened: the keyring DIR/missing.json cannot be read: No such file or directory%s
InvalidArgumentException: the keyring's path is not absolute; %s
InvalidArgumentException: the keyring source is invalid: env: must be followed by a variable name; %s
InvalidArgumentException: keyring has a NUL byte
AccessDeniedException: only php.ini may name a program that gives a keyring (cfgstore.keyring)
SealedException: the value of "/keyring/z" can be neither sealed nor opened: the keyring in the environment variable CFGSTORE_NO_SUCH cannot be read: it is not set
ok - nothing was stored
ok - unsealed values need the keyring too
ok - they are readable once it is loaded
Cfgstore\Exception\AccessDeniedException
the keyring's path is not absolute; %s
ok - only php.ini can set the keyring
Keyring => keys: 2, patterns: 1, sealed values required
ok - no secret is shown
