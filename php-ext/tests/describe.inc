<?php
// Prints the Reflection data of cfgstore's classes and functions as sorted lines.

function default_of(ReflectionParameter $parameter): string
{
    if (!$parameter->isOptional()) {
        return '';
    }
    if (!$parameter->isDefaultValueAvailable()) {
        return ' = UNKNOWN';
    }
    $constant = $parameter->isDefaultValueConstant() ? $parameter->getDefaultValueConstantName() : null;
    return ' = ' . ($constant !== null ? preg_replace('/^.*\\\\/', '', $constant) : var_export($parameter->getDefaultValue(), true));
}

function describe_function(ReflectionFunctionAbstract $function): string
{
    // PHP 8.1 does not have this attribute.
    $hidden = fn ($p) => class_exists('SensitiveParameter') && $p->getAttributes('SensitiveParameter') ? 'hidden ' : '';
    $parameters = array_map(fn ($p) => $hidden($p) . trim("{$p->getType()} " . ($p->isPassedByReference() ? '&' : '') . ($p->isVariadic() ? '...' : '')
        . "\${$p->getName()}") . default_of($p), $function->getParameters());
    return "{$function->getName()}(" . implode(', ', $parameters) . '): ' . ($function->getReturnType() ?? $function->getTentativeReturnType() ?? 'nothing stated');
}

function describe_class(ReflectionClass $class): array
{
    $kind = $class->isInterface() ? 'interface' : ($class->isEnum() ? 'enum' : 'class');
    $interfaces = $class->getInterfaceNames();
    sort($interfaces);
    $lines = [implode(' ', Reflection::getModifierNames($class->getModifiers())) . " $kind {$class->getName()} extends "
        . ($class->getParentClass() ? $class->getParentClass()->getName() : '-') . ' implements ' . implode(', ', $interfaces)];
    foreach ($class->getMethods() as $method) {
        if ($method->getDeclaringClass()->getName() === $class->getName()) {
            $lines[] = "  {$class->getName()}: " . implode(' ', Reflection::getModifierNames($method->getModifiers())) . ' ' . describe_function($method);
        }
    }
    foreach ($class->getProperties() as $property) {
        if ($property->getDeclaringClass()->getName() === $class->getName()) {
            $lines[] = "  {$class->getName()}: " . implode(' ', Reflection::getModifierNames($property->getModifiers()))
                . " {$property->getType()} \${$property->getName()}" . ($property->hasDefaultValue() ? ' = ' . var_export($property->getDefaultValue(), true) : '');
        }
    }
    foreach ($class->getReflectionConstants() as $constant) {
        $value = $constant->getValue();
        $lines[] = "  {$class->getName()}: const {$constant->getName()} = " . var_export($value instanceof BackedEnum ? $value->value : $value, true);
    }
    return $lines;
}

$lines = [];
foreach ([...get_declared_classes(), ...get_declared_interfaces()] as $name) {
    if (str_starts_with($name, 'Cfgstore\\')) {
        array_push($lines, ...describe_class(new ReflectionClass($name)));
    }
}
foreach (array_merge(...array_values(get_defined_functions())) as $name) {
    if (str_starts_with($name, 'cfgstore')) {
        $lines[] = describe_function(new ReflectionFunction($name));
    }
}
sort($lines);
echo implode("\n", $lines), "\n";
