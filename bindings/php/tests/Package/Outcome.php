<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Exception\ExceptionInterface;

final class Outcome
{
    /** Returns the result of a call, or the short name of cfgstore's exception. */
    public static function of(callable $call): mixed
    {
        try {
            return $call();
        } catch (ExceptionInterface $error) {
            return (new \ReflectionClass($error))->getShortName();
        }
    }
}
