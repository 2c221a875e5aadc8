<?php
// Every public method of the extension occurs in an example. Examples name their objects alike: $config, $watch, $changes (a
// subscription), $lock, $latch, $barrier, $job, $share, $services, $e; a transaction is a chain of calls.
// usage: php -d extension=cfgstore.so check-examples.php EXAMPLE…

$examples = implode("\n", array_map('php_strip_whitespace', array_slice($argv, 1)));
$of = ['Client' => '\$config->%s\(', 'Watch' => '\$watch->%s\(', 'Subscription' => '\$changes->%s\(', 'Lock' => '\$lock->%s\(',
    'LeaderLatch' => '\$latch->%s\(', 'DoubleBarrier' => '\$barrier->%s\(', 'Job' => '\$job->%s\(', 'ChangeSet' => '\$change->%s\(',
    'ValueWatch' => '\$(?:hosts|limit|colour)->%s\(',
    'Services' => '\$services->%s\(', 'Share' => '\$share->%s\(', 'Transaction' => 'transaction\(\)[^;]*->%s\(', 'ExceptionInterface' => '\$e->%s\('];
// PHP calls these methods implicitly.
$by_syntax = [
    'Client::__construct' => 'new Cfgstore\\\\Client\(', 'Client::offsetGet' => '\$config\[[^]]*\](?! =)', 'Client::offsetExists' => 'isset\(\$config\[',
    'Client::offsetSet' => '\$config\[[^]]*\] = ', 'Client::offsetUnset' => 'unset\(\$config\[',
] + array_fill_keys(['Watch::rewind', 'Watch::valid', 'Watch::current', 'Watch::key', 'Watch::next'], 'foreach \(\$watch as \$\w+ => \$\w+\)');
$by_syntax += array_fill_keys(['ServiceWatch::rewind', 'ServiceWatch::valid', 'ServiceWatch::current', 'ServiceWatch::key',
    'ServiceWatch::next'], 'foreach \(\$services->watch\([^)]*\) as \$\w+ => \$\w+\)');
$by_syntax += array_fill_keys(['ValueWatch::rewind', 'ValueWatch::valid', 'ValueWatch::current', 'ValueWatch::key', 'ValueWatch::next'],
    'foreach \(\$hosts as \$\w+ => \$\w+\)');
$checked = $missing = 0;
$extension = new ReflectionExtension('cfgstore');
$wanted = array_map(fn ($function) => [$function->name, $function->name . '\('], array_values($extension->getFunctions()));
foreach ($extension->getClasses() as $class) {
    // These repeat the methods of other classes.
    if (preg_match('/^Cfgstore.(View|\w+Interface)$/', $class->name)) {
        continue;
    }
    foreach ($class->getMethods(ReflectionMethod::IS_PUBLIC) as $method) {
        // Methods of enums and of exceptions are PHP's, except those of the interface.
        if ($method->class !== $class->name || $class->isEnum() || $class->isSubclassOf(Throwable::class) && !$class->isInterface()) {
            continue;
        }
        $name = "{$class->getShortName()}::$method->name";
        // The stub marks it as internal to the Composer package.
        if ($name === 'Client::tryIncrement') {
            continue;
        }
        $wanted[] = [$name, $by_syntax[$name] ?? sprintf($of[$class->getShortName()] ?? throw new Exception("how is $class->name used?"), $method->name)];
    }
}
foreach ($wanted as [$name, $pattern]) {
    $checked++;
    if (!preg_match("/$pattern/", $examples)) {
        echo "FAIL no example uses $name\n";
        $missing++;
    }
}
exit($missing > 0 || $checked < 40 ? 1 : 0);
