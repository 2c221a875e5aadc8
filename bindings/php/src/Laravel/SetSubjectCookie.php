<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Symfony\Component\HttpFoundation\Cookie;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Response;

/**
 * Middleware that gives each browser a random id for a year, in the cookie that cfgstore.subject_cookie names.
 *
 * Laravel reads its configuration before it knows the user, so only a cookie is in time for every key of a sticky
 * release. The cookie is never renewed, because EncryptCookies would change its value.
 */
final class SetSubjectCookie
{
    /** @param \Closure(Request): Response $next */
    public function handle(Request $request, \Closure $next): Response
    {
        $name = (string) ini_get('cfgstore.subject_cookie');
        // PHP, but not every server of Octane, replaces the dots in a cookie's name.
        $isNew = $name !== '' && !$request->cookies->has($name) && !$request->cookies->has(strtr($name, '.', '_'));
        $response = $next($request);
        // A shared cache would give one id to everybody.
        if ($isNew && !$response->headers->hasCacheControlDirective('public')) {
            $response->headers->setCookie(Cookie::create($name, bin2hex(random_bytes(16)), '+1 year'));
        }
        return $response;
    }
}
