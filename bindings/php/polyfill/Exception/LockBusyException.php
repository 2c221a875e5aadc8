<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/**
 * The store works, but another client holds the lock or all permits.
 *
 * The properties name the holder in its own words, which nobody has verified. Of several readers or permits, it is
 * this process, or else the oldest. They are null if the holder is unknown: a client of etcd, or any holder if
 * the store is etcd.
 */
class LockBusyException extends TimeoutException
{
    /** The name of the holder's machine or container, in printable ASCII. */
    public ?string $holderHost = null;
    /** Its process id there. */
    public ?int $holderPid = null;
    /** Its `cfgstore.client_name`, in printable ASCII. */
    public ?string $holderClient = null;
    /** When it asked for the lock, in seconds since 1970 by its own clock. It may have waited since then. */
    public ?float $holderSince = null;
    /** Whether it is this very process. Locks are not reentrant. */
    public bool $holderIsThisProcess = false;
}
