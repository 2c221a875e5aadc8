<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

/**
 * Warns of files in config/ that read the store themselves. They run before any provider, so only their source tells.
 *
 * @internal
 */
final class FrozenReads
{
    public static function report(string $configDir): void
    {
        foreach (glob("$configDir/*.php") ?: [] as $file) {
            if (preg_match('/\bcfgstore_get ?\(|\bCfgstore\\\\Client\b(?!::class)/i', php_strip_whitespace($file))) {
                error_log(
                    "cfgstore: $file reads the store, so config:cache freezes those values, and may write them "
                    . 'to disk in plaintext. Keep only defaults there, and read stored values with config().',
                );
            }
        }
    }
}
