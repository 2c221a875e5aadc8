<?php

// Runs the front controller of the Symfony in the working directory, until that creates its kernel. No kernel boots, so
// nothing can compile a changed value into the site's cache.

declare(strict_types=1);

namespace Cfgstore\Setup;

/** Stands in for Symfony's, and ends the script. */
abstract class Kernel
{
    public static Change $change;

    public function __construct(string $environment = 'prod')
    {
        $change = self::$change;
        $arrived = $change->arrivedIn(array_intersect_key($_ENV + $_SERVER, $change->oldValues));
        $result = ['arrived' => $arrived, 'hidden' => array_diff(array_keys($change->oldValues), $arrived)];

        // A value that config/ has read with getenv() stays in the compiled container.
        foreach ((array) glob("var/cache/{$environment}/Container*/*.php") as $file) {
            $compiled = $change->writtenIn((string) $file);
            if ($compiled !== []) {
                $result['hidden'] = array_merge($result['hidden'], $compiled);
                $result['holder'] = "var/cache/{$environment}";
            }
        }
        $change->finish(['hidden' => array_values(array_unique($result['hidden']))] + $result);
    }
}

return static function (Change $change): void {
    $createsKernel = static function (string $file): bool {
        return is_file($file) && str_contains((string) file_get_contents($file), 'Kernel');
    };
    $scripts = array_filter(['public/index.php', 'bin/console'], $createsKernel);
    if ($scripts === []) {
        $change->finish(['error' => 'neither public/index.php nor bin/console creates a kernel']);
    }

    Kernel::$change = $change;
    class_alias(Kernel::class, 'Symfony\Component\HttpKernel\Kernel');
    $_SERVER['SCRIPT_FILENAME'] = (string) realpath(reset($scripts));
    require $_SERVER['SCRIPT_FILENAME'];
};
