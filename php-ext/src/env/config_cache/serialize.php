<?php

/**
 * In a builder, this runs in place of the cache that config:cache has just written. builder.rs supplies the arguments.
 *
 * No object outlasts a request, so each becomes null in the data, and code that puts it back. If the cache is invalid,
 * as with a closure, eval() throws, and Laravel names the setting.
 */

(static function (string $cache, string $result): void {
    $split = static function (array $items) use (&$split): array {
        $objects = [];
        /** @var mixed $value */
        foreach ($items as $key => $value) {
            if (is_object($value)) {
                $items[$key] = null;
                $objects[$key] = $value;
            } elseif (is_array($value)) {
                /** @var Closure(array<mixed>): array{array<mixed>, array<mixed>} $split */
                [$items[$key], $inner] = $split($value);
                if ($inner !== []) {
                    $objects[$key] = $inner;
                }
            }
        }
        return [$items, $objects];
    };
    /** @var array<mixed> $all */
    $all = eval('?>' . $cache);
    [$items, $objects] = $split($all);
    file_put_contents($result, serialize([
        'items' => $items,
        'objects' => $objects === [] ? null : var_export($objects, true),
    ]));
})('CFGSTORE_VALUE', 'CFGSTORE_RESULT');
