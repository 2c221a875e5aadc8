<?php

// Prints a hash of each setting that a framework's loader returns, as JSON on the last line.

declare(strict_types=1);

namespace Cfgstore\Setup;

/** @return array<string, string> */
function hashes(mixed $value, string $key = ''): array
{
    if (!is_array($value)) {
        $text = is_object($value) && !$value instanceof \UnitEnum ? $value::class : var_export($value, return: true);
        return [$key => hash('sha256', $text)];
    }
    $all = [];
    foreach (array_keys($value) as $name) {
        $all += hashes($value[$name], $key === '' ? (string) $name : "{$key}.{$name}");
    }
    return $all;
}

(static function (): void {
    $result = ['is_linked' => getenv('CFGSTORE_INJECTED_SECRETS') !== false];
    try {
        define('LARAVEL_START', microtime(true));
        require './vendor/autoload.php';
        $result['settings'] = (object) hashes(eval((string) getenv('CFGSTORE_LOADER')));
    } catch (\Throwable $error) {
        // The message of an exception may quote a secret.
        $cause = $error::class === \Error::class ? $error->getMessage() : $error::class;
        $result['error'] = "{$cause} in {$error->getFile()}:{$error->getLine()}";
    }
    echo "\ncfgstore: ", json_encode($result, JSON_INVALID_UTF8_SUBSTITUTE), "\n";
})();
