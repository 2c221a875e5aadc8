<?php

declare(strict_types=1);

namespace Cfgstore\Monolog;

use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\ReaderInterface;
use Monolog\LogRecord;

/**
 * Adds the revision of the configuration to each record of Monolog 2 or 3, as `cfgstore.revision` in `extra`.
 *
 * Monolog accepts any callable. Its ProcessorInterface differs between the two versions.
 *
 * If this host has no copy of the configuration, the record is written without it, after at most the client's timeout.
 */
final class RevisionProcessor
{
    /** @param ReaderInterface|\Closure(): ReaderInterface $reader A closure can return the view of the current job. */
    public function __construct(private readonly ReaderInterface|\Closure $reader)
    {
    }

    /**
     * @template T of array<string, mixed>|LogRecord
     *
     * @param T $record
     *
     * @return T
     */
    public function __invoke(array|LogRecord $record): array|LogRecord
    {
        try {
            $revision = ($this->reader instanceof \Closure ? ($this->reader)() : $this->reader)->revision();
        } catch (ExceptionInterface) {
            // The record may be the report of this very outage, so it must still be written.
            return $record;
        }
        $record['extra'] = ['cfgstore.revision' => $revision] + $record['extra'];
        return $record;
    }
}
