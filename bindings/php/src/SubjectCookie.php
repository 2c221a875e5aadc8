<?php

declare(strict_types=1);

namespace Cfgstore;

use Symfony\Component\HttpFoundation\Request;

/**
 * Applies cfgstore.subject_cookie under servers such as Swoole and RoadRunner, whose requests the extension cannot see.
 *
 * @internal
 */
final class SubjectCookie
{
    public const MAX_BYTES = 4096;

    public static function pass(?Request $request, ?ClientInterface $client): void
    {
        $name = (string) ini_get('cfgstore.subject_cookie');
        if ($name === '' || \PHP_SAPI !== 'cli' || $request === null || !is_callable([$client, 'setSubject'])) {
            return;
        }
        $header = implode(';', $request->headers->all('cookie'));
        $decoded = $request->cookies->all()[$name] ?? null;
        // Hosts with php-fpm use the raw value. A server that drops the header leaves only the decoded one.
        $subject = preg_match('/(?:^|;)\s*' . preg_quote($name, '/') . '=([^;]*)/', $header, $match)
            ? rtrim($match[1])
            : rawurlencode(is_string($decoded) ? $decoded : '');
        if (strlen($subject) <= self::MAX_BYTES) {
            $client->setSubject($subject);
        }
    }
}
