<?php

declare(strict_types=1);

namespace Cfgstore\Cache;

/** A key, a list of keys or a time to live is invalid. */
final class InvalidArgumentException extends \Cfgstore\Exception\InvalidArgumentException implements
    \Psr\SimpleCache\InvalidArgumentException
{
}
