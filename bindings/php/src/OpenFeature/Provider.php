<?php

declare(strict_types=1);

namespace Cfgstore\OpenFeature;

use Cfgstore\ReaderInterface;
use OpenFeature\implementation\provider\AbstractProvider;
use OpenFeature\implementation\provider\ResolutionDetailsBuilder;
use OpenFeature\implementation\provider\ResolutionError;
use OpenFeature\interfaces\flags\EvaluationContext as Context;
use OpenFeature\interfaces\provider\ErrorCode;
use OpenFeature\interfaces\provider\ResolutionDetails as Details;

/**
 * A provider for open-feature/sdk 2.
 *
 * It takes a client, a view, the fake or Symfony's Config. A rule sees a DateTime as Unix milliseconds.
 */
final class Provider extends AbstractProvider
{
    protected static string $NAME = 'cfgstore';

    public function __construct(private readonly ReaderInterface $reader)
    {
    }

    public function resolveBooleanValue(string $flagKey, bool $defaultValue, ?Context $context = null): Details
    {
        return $this->resolve($flagKey, $defaultValue, $context);
    }

    public function resolveStringValue(string $flagKey, string $defaultValue, ?Context $context = null): Details
    {
        return $this->resolve($flagKey, $defaultValue, $context);
    }

    public function resolveIntegerValue(string $flagKey, int $defaultValue, ?Context $context = null): Details
    {
        return $this->resolve($flagKey, $defaultValue, $context);
    }

    public function resolveFloatValue(string $flagKey, float $defaultValue, ?Context $context = null): Details
    {
        return $this->resolve($flagKey, $defaultValue, $context);
    }

    public function resolveObjectValue(string $flagKey, array $defaultValue, ?Context $context = null): Details
    {
        return $this->resolve($flagKey, $defaultValue, $context);
    }

    private function resolve(string $name, mixed $default, ?Context $context): Details
    {
        $attributes = $context?->getAttributes()->toArray() ?? [];
        // The evaluator reads no objects, and flagd compares a time as Unix milliseconds.
        array_walk_recursive($attributes, static function (mixed &$it): void {
            $it = $it instanceof \DateTimeInterface ? $it->getTimestamp() * 1000 + (int) $it->format('v') : $it;
        });
        $attributes['targetingKey'] = $context?->getTargetingKey() ?? $attributes['targetingKey'] ?? null;
        $details = $this->reader->flagDetails($name, $default, $attributes);
        $result = (new ResolutionDetailsBuilder())->withValue($details->value)->withReason($details->reason);
        if ($details->variant !== null) {
            $result->withVariant($details->variant);
        }
        if ($details->error !== null) {
            $result->withError(new ResolutionError(new ErrorCode($details->error), $details->message));
        }
        return $result->build();
    }
}
