<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Import;

use Cfgstore\Laravel\ConfigRepository;

/**
 * Decides which values of the application's configuration belong in the store.
 *
 * @internal
 */
final class Selection
{
    private const READ_EARLY = ['app.aliases', 'app.env', 'app.maintenance', 'app.providers', 'app.timezone'];
    private const SECRET_NAME = '/secret|passw|passphrase|token|credential|authori[sz]ation|bearer|webhook'
        . '|(api|access|app|auth|private|signing|encryption|licen[cs]e)[_.-]?key'
        . '|(^|[_.-])(pass|pwd?|keys?|dsn|salt|pepper)([_.-]?v?\d+)?$/';
    /** A URL with a login, a webhook's URL, a secret parameter, the value of a login header, or a private key. */
    private const SECRET_TEXT = '#://[^/\s]*@|://hooks\.|://\S*webhook|/bot\d+:'
        . '|(^|[?&;\s])[\w-]*(token|key|secret|password|pass|pwd|sig|signature)='
        . '|\bBearer\s+\S|^Basic\s+[\w+/]{8,}=*$|Authorization:|PRIVATE KEY( BLOCK)?-----#i';
    private const MAX_DEPTH = 64;

    public function __construct(
        private readonly ConfigRepository $config,
        private readonly string $basePath,
        private readonly bool $withSecrets,
    ) {
    }

    /**
     * Yields the path of each value that is not a map, the value, and why it is left out or null.
     *
     * @param list<string> $path
     *
     * @return \Generator<array{list<string>, mixed, ?string}>
     */
    public function values(array $path, #[\SensitiveParameter] mixed $value): \Generator
    {
        $key = implode('.', $path);
        if (in_array($key, self::READ_EARLY, true)) {
            yield [$path, null, 'Laravel reads it before the store'];
        } elseif ($this->config->isOverridden($key)) {
            yield [$path, null, 'the application sets it while it runs'];
        } elseif (is_array($value) && !array_is_list($value) && count($path) < self::MAX_DEPTH) {
            foreach ($value as $name => $member) {
                yield from $this->values([...$path, (string) $name], $member);
            }
        } else {
            yield [$path, $value, $this->obstacle([$path, $value]) ?? match (true) {
                !$this->withSecrets && self::isSecret($path, $value) => 'it looks like a secret',
                $value === null => 'a stored null would hide what other hosts set in .env',
                $value === [] => 'a stored empty array would hide what other hosts set in .env',
                default => null,
            }];
        }
    }

    /** @param list<string> $path */
    public static function isSecret(array $path, #[\SensitiveParameter] mixed $value): bool
    {
        if (!is_bool($value) && preg_grep(self::SECRET_NAME, array_map(self::words(...), $path))) {
            return true;
        }
        if (is_array($value) && count($path) < 2 * self::MAX_DEPTH) {
            foreach ($value as $name => $member) {
                if (self::isSecret([...$path, (string) $name], $member)) {
                    return true;
                }
            }
        }
        return is_string($value) && preg_match(self::SECRET_TEXT, $value) !== 0;
    }

    private static function words(string $name): string
    {
        return strtolower(preg_replace('/(?<=[a-z0-9])(?=[A-Z])/', '_', $name));
    }

    private function obstacle(#[\SensitiveParameter] mixed $value, int $depth = 0): ?string
    {
        if (is_array($value) && $depth < self::MAX_DEPTH) {
            foreach ($value as $name => $member) {
                if ($reason = $this->obstacle($name) ?? $this->obstacle($member, $depth + 1)) {
                    return $reason;
                }
            }
            return null;
        }
        if (is_string($value) && str_starts_with("$value/", "$this->basePath/")) {
            return 'it is a path in this installation';
        }
        $storable = $value === null || (is_scalar($value) && json_encode($value) !== false);
        // An object cannot have a member whose name begins with a zero byte.
        return $storable && !(is_string($value) && str_starts_with($value, "\0")) ? null : 'JSON cannot hold it';
    }
}
