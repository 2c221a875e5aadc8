<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\FlagDetails;

/**
 * Evaluates the flags that need no rule. A second evaluator of rules could disagree with the extension's.
 *
 * @internal
 */
final class Flag
{
    private const MAX_BYTES = 65536;
    private const MAX_DEPTH = 48;

    public static function evaluate(string $name, ?string $bytes, #[\SensitiveParameter] mixed $default): FlagDetails
    {
        $make = static fn (mixed $value, string $reason, array $rest = []): FlagDetails => Make::data(
            FlagDetails::class,
            compact('value', 'reason') + $rest + ['variant' => null, 'error' => null, 'message' => null],
        );
        $fail = static fn (string $error, string $cause): FlagDetails =>
            $make($default, 'ERROR', ['error' => $error, 'message' => "the flag \"$name\" $cause"]);
        if ($bytes === null) {
            return $fail($name === '' ? 'GENERAL' : 'FLAG_NOT_FOUND', 'is not in the fake store; use putFlag()');
        }
        $flag = strlen($bytes) > self::MAX_BYTES ? null : json_decode($bytes, false, self::MAX_DEPTH + 1);
        $variant = $flag->defaultVariant ?? '';
        $variant = is_bool($variant) ? json_encode($variant) : $variant;
        $rule = $flag->targeting ?? new \stdClass();
        $invalid = match (false) {
            is_object($flag) => 'a JSON object of at most 64 KiB and 48 levels',
            in_array($flag->state ?? null, ['ENABLED', 'DISABLED'], true) => 'the "state" ENABLED or DISABLED',
            is_object($flag->variants ?? null) && (array) $flag->variants !== [] => 'an object of "variants"',
            is_string($variant) => 'a name or null as "defaultVariant"',
            is_object($rule) => 'an object as "targeting"',
            default => null,
        };
        if ($invalid !== null) {
            return $fail('PARSE_ERROR', "is invalid: expected $invalid");
        }
        $value = Json::decode($bytes)['variants'][$variant] ?? null;
        [$actual, $wanted] = [get_debug_type($value), is_object($default) ? 'array' : get_debug_type($default)];
        return match (true) {
            $flag->state === 'DISABLED' => $make($default, 'DISABLED'),
            (array) $rule !== [] => $fail('GENERAL', 'has a rule, and the fake evaluates no rules; '
                . 'in a test, pin its value with putFlag(), and elsewhere install the extension'),
            $variant === '' => $make($default, 'DEFAULT'),
            $value === null => $fail('GENERAL', "lacks its default variant \"$variant\""),
            $wanted === $actual, $wanted === 'null' => $make($value, 'STATIC', ['variant' => $variant]),
            "$actual $wanted" === 'int float' => $make((float) $value, 'STATIC', ['variant' => $variant]),
            default => $fail('TYPE_MISMATCH', "is of type $actual, but the default is of type $wanted"),
        };
    }
}
