<?php

// Prints what the extension offers, one fact on each line.

require __DIR__ . '/reflection.php';

$extension = new ReflectionExtension('cfgstore');
foreach ($extension->getFunctions() as $function) {
    describe_function($function->name, $function);
}
// A member may move to a base class of the extension. Those of PHP's own classes differ between its versions.
$isOurs = fn ($item) => $item instanceof ReflectionClass || in_array($item->class, $extension->getClassNames(), true);
foreach ($extension->getClasses() as $class) {
    describe_class($class, $isOurs);
}
foreach (ini_get_all('cfgstore') as $name => $setting) {
    echo "setting $name = ", json_encode((string) $setting['global_value']), "\n";
    foreach ([INI_USER => 'ini_set', INI_PERDIR => 'directory', INI_SYSTEM => 'php.ini'] as $bit => $place) {
        if ($setting['access'] & $bit) {
            echo "setting $name by $place\n";
        }
    }
}
