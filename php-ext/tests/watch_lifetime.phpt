--TEST--
A watch is collected when it is part of a cycle, and cannot be revived while it is freed
--INI--
zend.exception_ignore_args=0
--FILE--
<?php
require __DIR__ . '/setup.inc';
require __DIR__ . '/keyring.inc';
[$writer, $reader] = array_map(fn (string $id) => new Cfgstore\Client(
    prefix: test_prefix(),
    keyring: write_keyring(getenv('CFGSTORE_TEST_DIR') . "/watch_lifetime_$id.json", [$id => random_bytes(32)]),
), ['writer', 'reader']);
$revision = $writer->put('k', 1);

// The reader cannot open the value, so the change has an exception whose trace refers to the watch.
$watch = $reader->watch(timeout: 60.0, fromRevision: $revision);
(fn (Cfgstore\Watch $watch) => $watch->rewind())($watch);
gc_collect_cycles();
check('a cycle in use is kept', $watch->current()->error->getTrace()[1]['args'] === [$watch]);
$reference = WeakReference::create($watch);
unset($watch);
gc_collect_cycles();
check('an unused cycle is collected', $reference->get() === null);

$watch = $writer->watch(timeout: 60.0, fromRevision: $revision);
$watch->rewind();
$reference = WeakReference::create($watch);
$attached = new WeakMap();
$attached[$watch->current()] = new class {
    public function __destruct()
    {
        check('a destructor cannot reach the freed watch', $GLOBALS['reference']->get() === null);
    }
};
unset($watch);
echo "done\n";
?>
--EXPECT--
ok - a cycle in use is kept
ok - an unused cycle is collected
ok - a destructor cannot reach the freed watch
done
