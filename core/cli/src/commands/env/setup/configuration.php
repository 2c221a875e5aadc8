<?php

// Prints a hash of each setting that an application gets, as JSON on the last line. It boots no provider or kernel.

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

function laravel(string $root): mixed
{
    foreach (['CONFIG', 'PACKAGES', 'SERVICES'] as $name) {
        $_SERVER["APP_{$name}_CACHE"] = (string) getenv('CFGSTORE_SCRATCH') . "/{$name}.php";
        $_ENV["APP_{$name}_CACHE"] = $_SERVER["APP_{$name}_CACHE"];
    }
    $application = require "{$root}/bootstrap/app.php";
    $application->make('Illuminate\Contracts\Console\Kernel');
    $steps = ['LoadEnvironmentVariables', 'LoadConfiguration', 'RegisterFacades', 'SetRequestForConsole', 'RegisterProviders'];
    $application->bootstrapWith(array_map(static fn($it) => "Illuminate\\Foundation\\Bootstrap\\{$it}", $steps));
    return $application->make('config')->all();
}

function symfony(string $root): mixed
{
    $manifest = is_file("{$root}/composer.json") ? (string) file_get_contents("{$root}/composer.json") : '';
    $options = json_decode($manifest, associative: true)['extra']['runtime'] ?? [];
    $class = 'Symfony\Component\Dotenv\Dotenv';
    if (class_exists($class) && !($options['disable_dotenv'] ?? false)) {
        $dotenv = new $class($options['env_var_name'] ?? 'APP_ENV', $options['debug_var_name'] ?? 'APP_DEBUG');
        $dotenv->setProdEnvs((array) ($options['prod_envs'] ?? ['prod']));
        $overwrites = $options['dotenv_overload'] ?? false;
        $dotenv->bootEnv("{$root}/" . ($options['dotenv_path'] ?? '.env'), 'dev', (array) ($options['test_envs'] ?? ['test']), $overwrites);
        foreach ($options['dotenv_extra_paths'] ?? [] as $path) {
            $overwrites ? $dotenv->overload("{$root}/{$path}") : $dotenv->load("{$root}/{$path}");
        }
    }
    $isOwn = static fn($name) => !preg_match('/^(CFGSTORE_|SYMFONY_DOTENV_|REQUEST_TIME|APP_CONFIG_CACHE$)/', (string) $name);
    return array_filter($_ENV + $_SERVER, $isOwn, ARRAY_FILTER_USE_KEY);
}

(static function (): void {
    $root = (string) getenv('CFGSTORE_APPLICATION');
    $result = ['is_linked' => getenv('CFGSTORE_INJECTED_SECRETS') !== false];
    try {
        define('LARAVEL_START', microtime(true));
        require "{$root}/vendor/autoload.php";
        $result['settings'] = (object) hashes(match (getenv('CFGSTORE_TASK')) {
            'laravel' => laravel($root),
            'symfony' => symfony($root),
            default => require "{$root}/bootstrap/cache/config.php",
        });
    } catch (\Throwable $error) {
        // The message of an exception may quote a secret.
        $cause = $error::class === \Error::class ? $error->getMessage() : $error::class;
        $result['error'] = "{$cause} in {$error->getFile()}:{$error->getLine()}";
    }
    echo "\ncfgstore: ", json_encode($result, JSON_INVALID_UTF8_SUBSTITUTE), "\n";
})();
