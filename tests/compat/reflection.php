<?php

// Prints the facts of PHP's functions and classes, one on each line.

function describe_function(string $name, ReflectionFunctionAbstract $function): void
{
    echo "function $name requires {$function->getNumberOfRequiredParameters()} returns {$function->getReturnType()}\n";
    if ($function->isStatic()) {
        echo "function $name is static\n";
    }
    foreach ($function->getParameters() as $parameter) {
        $default = $parameter->isDefaultValueAvailable() ? ' = ' . json_encode($parameter->getDefaultValue()) : '';
        echo "parameter $name #{$parameter->getPosition()} {$parameter->getType()} \$$parameter->name$default\n";
    }
}

/** $isOffered selects the bases, constants, properties and methods, by their reflections. */
function describe_class(ReflectionClass $class, Closure $isOffered): void
{
    echo "class $class->name\n";
    if (!$class->isFinal() && !$class->isInterface()) {
        echo "class $class->name can be extended\n";
    }
    foreach ([...class_parents($class->name), ...$class->getInterfaceNames()] as $base) {
        if ($isOffered(new ReflectionClass($base))) {
            echo "class $class->name is a $base\n";
        }
    }
    foreach (array_filter($class->getReflectionConstants(), $isOffered) as $constant) {
        echo "constant $class->name::$constant->name = ", json_encode($constant->getValue()), "\n";
    }
    foreach (array_filter($class->getProperties(), $isOffered) as $property) {
        $access = $property->isPublic() ? '' : 'protected ';
        echo "property $access$class->name::\$$property->name {$property->getType()}\n";
    }
    $methods = array_filter($class->getMethods(ReflectionMethod::IS_PUBLIC), $isOffered);
    // A further method would break every application that implements the interface.
    echo $class->isInterface() ? "interface $class->name has " . count($methods) . " methods\n" : '';
    foreach ($methods as $method) {
        describe_function("$class->name::$method->name", $method);
    }
}
