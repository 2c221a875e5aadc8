<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Envelope;
use Cfgstore\Exception\UnsupportedException;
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
    /** The default variant of a boolean flag that was turned off. */
    private const OFF = 'cfgstore-off';
    private const HAS_RULE = 'has a rule, and the fake evaluates no rules; '
        . 'in a test, pin its value with putFlag(), and elsewhere install the extension';

    /**
     * Throws if flag() must not give the caller's default.
     *
     * @param bool $mayBeUser Whether the call has two arguments, and the second is neither a boolean nor null.
     */
    public static function checkCall(string $name, ?string $bytes, bool $mayBeUser): void
    {
        Json::open("flags/$name", $bytes ?? 'null');
        $flag = self::parse($bytes ?? 'null');
        if (is_string($flag)) {
            return;
        }
        $isBoolean = array_filter($flag['variants'], is_bool(...)) === $flag['variants'];
        Check::that(
            !$mayBeUser || !$isBoolean,
            "the flag \"$name\" is a boolean, but its default is not; "
            . 'pass the user as the third argument, as in flag(NAME, false, USER)',
        );
        if ($flag['isEnabled'] && $flag['hasRule']) {
            throw new UnsupportedException("the flag \"$name\" " . self::HAS_RULE);
        }
    }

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
        if (Envelope::is(Json::decode($bytes))) {
            return $fail('GENERAL', 'is sealed, and the fake has no keyring');
        }
        $flag = self::parse($bytes);
        if (is_string($flag)) {
            return $fail('PARSE_ERROR', "is invalid: expected $flag");
        }
        $variant = $flag['variant'];
        $value = $flag['variants'][$variant] ?? null;
        [$actual, $wanted] = [get_debug_type($value), is_object($default) ? 'array' : get_debug_type($default)];
        $isOff = $variant === self::OFF || trim($bytes) === 'false';
        return match (true) {
            !$flag['isEnabled'] => $make($default, 'DISABLED'),
            $flag['hasRule'] => $fail('GENERAL', self::HAS_RULE),
            $variant === '' => $make($default, 'DEFAULT'),
            $value === null => $fail('GENERAL', "lacks its default variant \"$variant\""),
            $wanted === $actual, $wanted === 'null', $isOff => $make($value, 'STATIC', ['variant' => $variant]),
            "$actual $wanted" === 'int float' => $make((float) $value, 'STATIC', ['variant' => $variant]),
            default => $fail('TYPE_MISMATCH', "is of type $actual, but the default is of type $wanted"),
        };
    }

    /**
     * Returns the flag, or for an invalid one what was expected.
     *
     * @return array{isEnabled: bool, hasRule: bool, variants: array<mixed>, variant: string}|string
     */
    private static function parse(string $bytes): array|string
    {
        $flag = strlen($bytes) > self::MAX_BYTES ? null : json_decode($bytes, false, self::MAX_DEPTH + 1);
        if (is_bool($flag)) {
            $variant = $flag ? 'on' : 'off';
            return ['isEnabled' => true, 'hasRule' => false, 'variants' => [$variant => $flag], 'variant' => $variant];
        }
        $variant = $flag->defaultVariant ?? '';
        $variant = is_bool($variant) ? json_encode($variant) : $variant;
        $rule = $flag->targeting ?? new \stdClass();
        return match (false) {
            is_object($flag) => 'a boolean, or a JSON object of at most 64 KiB and 48 levels',
            in_array($flag->state ?? null, ['ENABLED', 'DISABLED'], true) => 'the "state" ENABLED or DISABLED',
            is_object($flag->variants ?? null) && (array) $flag->variants !== [] => 'an object of "variants"',
            is_string($variant) => 'a name or null as "defaultVariant"',
            is_object($rule) => 'an object as "targeting"',
            default => [
                'isEnabled' => $flag->state === 'ENABLED' || $variant === self::OFF,
                'hasRule' => (array) $rule !== [],
                'variants' => Json::decode($bytes)['variants'],
                'variant' => $variant,
            ],
        };
    }
}
