<?php

// Returns the variables that the Symfony in the working directory has when its Runtime creates the kernel.

declare(strict_types=1);

use Symfony\Component\Dotenv\Dotenv;

$manifest = is_file('composer.json') ? (string) file_get_contents('composer.json') : '';
/**
 * @var array{extra?: array{runtime?: array{
 *     disable_dotenv?: bool, dotenv_overload?: bool, dotenv_path?: string, dotenv_extra_paths?: list<string>,
 *     env_var_name?: string, debug_var_name?: string, prod_envs?: list<string>|string, test_envs?: list<string>|string
 * }}} $project
 */
$project = json_decode($manifest, associative: true) ?? [];
$options = $project['extra']['runtime'] ?? [];
if (class_exists(Dotenv::class) && !($options['disable_dotenv'] ?? false)) {
    $dotenv = new Dotenv($options['env_var_name'] ?? 'APP_ENV', $options['debug_var_name'] ?? 'APP_DEBUG');
    $dotenv->setProdEnvs((array) ($options['prod_envs'] ?? 'prod'));
    $overwrites = $options['dotenv_overload'] ?? false;
    $forTests = (array) ($options['test_envs'] ?? 'test');
    $dotenv->bootEnv('./' . ($options['dotenv_path'] ?? '.env'), 'dev', $forTests, $overwrites);
    foreach ($options['dotenv_extra_paths'] ?? [] as $path) {
        $overwrites ? $dotenv->overload("./{$path}") : $dotenv->load("./{$path}");
    }
}
$bookkeeping = '/^(CFGSTORE_|SYMFONY_DOTENV_|REQUEST_TIME|(APP_CONFIG_CACHE|arg[cv])$)/';
$counts = static fn(int|string $name): bool => !preg_match($bookkeeping, (string) $name);
return array_filter($_ENV + $_SERVER, $counts, ARRAY_FILTER_USE_KEY);
