<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * Replaces the references in a variable such as `env/URL`, which is stored as `{"$template": "redis://${HOST}"}`.
 *
 * @internal
 */
final class Variable
{
    /**
     * Returns the value that a read of a key gives.
     *
     * @param array<Record> $records
     * @param string        $key     With its prefix.
     */
    public static function valueOf(array $records, string $key, string $bytes): mixed
    {
        return Json::open($key, self::expanded($records, $key, $bytes, []));
    }

    /**
     * Returns the JSON of a variable's text, and the bytes of any other key.
     *
     * @param array<Record> $records
     * @param list<string>  $callers The variables whose references have led here.
     */
    private static function expanded(array $records, string $key, string $bytes, array $callers): string
    {
        if (preg_match('~(^|/)env/\w+$~D', $key) !== 1 || !Json::isObject($bytes) || Json::hasFields($key, $bytes)) {
            return $bytes;
        }
        Check::that(!in_array($key, $callers, true), "the variable \"$key\" refers to itself; remove the reference");
        $replace = static function (array $found) use ($records, $key, $callers): string {
            $name = (string) $found[1];
            if ($name === '$') {
                return '$';
            }
            $target = dirname($key) . "/$name";
            Check::that(isset($records[$target]), "the variable \"$key\" refers to \"$target\"; put that key too");
            $json = self::expanded($records, $target, $records[$target]->bytes, [...$callers, $key]);
            Check::that(is_string(Json::open($target, $json)), "the variable \"$target\" is no string; put it as one");
            return (string) ($json === '""' ? $found[2] ?? '' : Json::decode($json));
        };
        $template = (string) Json::decode((new JsonText($bytes))->at(['$template']));
        return Json::encode(preg_replace_callback('/\$\{(\$|\w+)(?::-([^{}]*))?\}/', $replace, $template));
    }
}
