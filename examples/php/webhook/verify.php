<?php
declare(strict_types=1);

/** Returns whether the body was signed with this secret within the last five minutes. */
function verify(string $secret, string $signature, string $body, int $now): bool
{
    if ($secret === '' || !preg_match('/^t=(\d+),v1=([0-9a-f]{64})$/D', $signature, $parts)) {
        return false;
    }
    [, $time, $given] = $parts;
    if (abs($now - (int) $time) > 300) {
        return false;
    }
    // Compare in constant time to prevent timing attacks.
    return hash_equals(hash_hmac('sha256', "$time.$body", $secret), $given);
}
