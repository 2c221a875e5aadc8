<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** A value violates its schema: nothing was written. */
class SchemaException extends StoreException
{
    protected array $violations = [];

    /**
     * Returns the first violations. Each has the "key" (including its prefix), the "path" in the value (a JSON
     * Pointer; for a missing property, its expected location) and a "message", which never quotes the value.
     *
     * @return list<array{key: string, path: string, message: string}>
     */
    final public function violations(): array
    {
        return $this->violations;
    }
}
