<?php

// Prints what the extension offers, one fact on each line.

$signature = function (string $name, ReflectionFunctionAbstract $function): void {
    echo "function $name requires {$function->getNumberOfRequiredParameters()} returns {$function->getReturnType()}\n";
    if ($function->isStatic()) {
        echo "function $name is static\n";
    }
    foreach ($function->getParameters() as $parameter) {
        $default = $parameter->isDefaultValueAvailable() ? ' = ' . json_encode($parameter->getDefaultValue()) : '';
        echo "parameter $name #{$parameter->getPosition()} {$parameter->getType()} \$$parameter->name$default\n";
    }
};

$extension = new ReflectionExtension('cfgstore');
foreach ($extension->getFunctions() as $function) {
    $signature($function->name, $function);
}
// A member may move to a base class of the extension. Those of PHP's own classes differ between its versions.
$isOurs = fn ($member) => in_array($member->class, $extension->getClassNames(), true);
foreach ($extension->getClasses() as $class) {
    echo "class $class->name\n";
    if (!$class->isFinal() && !$class->isInterface()) {
        echo "class $class->name can be extended\n";
    }
    foreach ([...class_parents($class->name), ...$class->getInterfaceNames()] as $base) {
        echo "class $class->name is a $base\n";
    }
    foreach ($class->getConstants() as $name => $value) {
        echo "constant $class->name::$name = ", json_encode($value), "\n";
    }
    foreach (array_filter($class->getProperties(), $isOurs) as $property) {
        $access = $property->isPublic() ? '' : 'protected ';
        echo "property $access$class->name::\$$property->name {$property->getType()}\n";
    }
    foreach (array_filter($class->getMethods(ReflectionMethod::IS_PUBLIC), $isOurs) as $method) {
        $signature("$class->name::$method->name", $method);
    }
}
foreach (ini_get_all('cfgstore') as $name => $setting) {
    echo "setting $name = ", json_encode((string) $setting['global_value']), "\n";
    foreach ([INI_USER => 'ini_set', INI_PERDIR => 'directory', INI_SYSTEM => 'php.ini'] as $bit => $place) {
        if ($setting['access'] & $bit) {
            echo "setting $name by $place\n";
        }
    }
}
