<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** See Subscription. */
interface SubscriptionInterface
{
    public function next(float $timeout = 0.0): ?Change;

    /** @return resource */
    public function stream();

    public function position(): int;
}
