<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * Computes the expressions of a PHP file that need no execution, with PHP's own operators.
 *
 * @internal
 */
final class PhpExpression
{
    public const CONDITIONAL = 3;
    private const PREFIX = 16;

    /** The operators of each precedence, from the loosest to the tightest. */
    private const LEVELS = [
        ['or'], ['xor'], ['and'], ['?'], ['??'], ['||'], ['&&'], ['|'], ['^'], ['&'],
        ['==', '!=', '<>', '===', '!==', '<=>'], ['<', '<=', '>', '>='], ['.'], ['<<', '>>'], ['+', '-'],
        ['*', '/', '%'], [], ['**'],
    ];
    private const OPERATOR = '(?:or|xor|and)\b|\?\?|\?(?!>)|\|\||&&|[=!]==?|<=>|<>|<<|>>|[<>]=?|\*\*|[-+*/%.|^&]';
    private const CAST = '\([ \t]*(?:int|integer|float|double|string|bool|boolean|array|object)[ \t]*\)';

    private int $depth = 0;
    /** The operator that was read last, and is too loose for the expression before it. */
    private ?string $waiting = null;

    public function __construct(private readonly PhpSource $source, private readonly PhpScope $scope)
    {
    }

    public function read(int $loosest = 0): mixed
    {
        $value = $this->operation($loosest);
        return $this->waiting === null ? $value : $this->source->fail("put $this->waiting in parentheses");
    }

    private function operation(int $loosest): mixed
    {
        $left = $this->prefixed();
        while (($operator = $this->waiting ??= $this->source->take(self::OPERATOR)) !== null) {
            $operator = strtolower($operator);
            $level = key(array_filter(self::LEVELS, fn (array $level) => in_array($operator, $level, true)));
            if ($level < $loosest) {
                break;
            }
            $this->waiting = null;
            if ($operator === '?' && $this->source->take(':') === null) {
                $middle = $this->enclosed(':');
                $right = $this->operation($level + 1);
                $left = $left ? $middle : $right;
            } else {
                $left = $this->apply($operator, $left, $this->operation($operator === '**' ? $level : $level + 1));
            }
        }
        return $left;
    }

    public function apply(string $operator, mixed $left, mixed $right): mixed
    {
        return match ($operator) {
            'or', '||' => $left || $right,
            'and', '&&' => $left && $right,
            'xor' => $left xor $right,
            '?' => $left ?: $right,
            '??' => $left ?? $right,
            '|' => $left | $right,
            '^' => $left ^ $right,
            '&' => $left & $right,
            '==' => $left == $right,
            '!=', '<>' => $left != $right,
            '===' => $left === $right,
            '!==' => $left !== $right,
            '<=>' => $left <=> $right,
            '<' => $left < $right,
            '<=' => $left <= $right,
            '>' => $left > $right,
            '>=' => $left >= $right,
            '.' => $left . $right,
            '<<' => $left << $right,
            '>>' => $left >> $right,
            '+' => $left + $right,
            '-' => $left - $right,
            '*' => $left * $right,
            '/' => $left / $right,
            '%' => $left % $right,
            '**' => $left ** $right,
        };
    }

    private function prefixed(): mixed
    {
        $operator = $this->source->take('[-+!\~]|' . self::CAST);
        if ($operator === null) {
            return $this->operand();
        }
        $value = $this->operation(self::PREFIX);
        return match (strtolower(trim($operator, "() \t"))) {
            '-' => $value * -1,
            '+' => $value * 1,
            '!' => !$value,
            '~' => ~$value,
            'int', 'integer' => (int) $value,
            'float', 'double' => (float) $value,
            'string' => (string) $value,
            'bool', 'boolean' => (bool) $value,
            'array' => (array) $value,
            'object' => is_scalar($value) ? $this->source->fail('expected an array after (object)') : (object) $value,
        };
    }

    private function operand(): mixed
    {
        $source = $this->source;
        if (($opening = $source->take('\[|array\s*\(')) !== null) {
            return $this->items($opening === '[' ? '\]' : '\)');
        } elseif ($source->take('\(') !== null) {
            return $this->enclosed('\)');
        } elseif (($literal = $source->literal()) !== null) {
            return $literal;
        }
        $name = $source->expect('\$' . PhpScope::WORD . '|' . PhpScope::NAME, 'a value');
        if (!preg_match('/^(?:\$|(?:self|static|parent)$)/i', $name) && $source->take('::\s*class\b') !== null) {
            return $this->scope->resolve($name);
        }
        if (($use = $source->take('\(|::\w*')) !== null) {
            $source->fail($name . ($use === '(' ? '()' : $use) . ' needs execution, and no code is run');
        }
        $value = $name[0] === '$' ? $this->scope->variable($name) : $this->scope->constant($name);
        foreach ($this->keys() as $key) {
            $value = is_array($value) ? $value[$key] : $source->fail("$name has no such item");
        }
        return $value;
    }

    private function enclosed(string $closing): mixed
    {
        $value = $this->read();
        $this->source->expect($closing, stripslashes($closing));
        return $value;
    }

    /** @return list<int|string|null> The `[key]`s after a name, with a null for `[]`. */
    public function keys(): array
    {
        $keys = [];
        while ($this->source->take('\[') !== null) {
            $keys[] = $this->source->take('\]') === null ? $this->key($this->enclosed('\]')) : null;
        }
        return $keys;
    }

    private function key(mixed $key): int|string
    {
        return is_scalar($key) ? key([$key => true]) : $this->source->fail('expected a string or an integer as a key');
    }

    /** @return array<mixed> */
    private function items(string $closing): array
    {
        if (++$this->depth > Json::MAX_DEPTH) {
            $this->source->fail('the value is nested deeper than 512 levels');
        }
        [$items, $hasSpread] = [[], false];
        while ($this->source->take($closing) === null) {
            $spreads = $this->source->take('\.\.\.') !== null;
            $first = $this->read();
            if ($spreads) {
                $hasSpread = true;
                foreach ([...$first] as $key => $item) {
                    is_int($key) ? $items[] = $item : $items[$key] = $item;
                }
            } elseif ($this->source->take('=>') === null) {
                $items[] = $first;
            } elseif (array_key_exists($key = $this->key($first), $items) && !$hasSpread) {
                $this->source->fail("the name \"$key\" is repeated");
            } else {
                $items[$key] = $this->read();
            }
            $this->source->expect(",|(?=$closing)", 'a comma or the end of the array');
        }
        $this->depth--;
        return $items;
    }
}
