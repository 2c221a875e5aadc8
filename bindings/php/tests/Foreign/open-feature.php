<?php

declare(strict_types=1);

// What the provider uses of open-feature/sdk, which Debian lacks.
// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses

namespace OpenFeature\interfaces\flags {
    final class EvaluationContext
    {
        public function __construct(private readonly ?string $id, private readonly array $attributes = [])
        {
        }

        public function getTargetingKey(): ?string
        {
            return $this->id;
        }

        public function getAttributes(): self
        {
            return $this;
        }

        public function toArray(): array
        {
            return $this->attributes;
        }
    }
}

namespace OpenFeature\interfaces\provider {
    final class ErrorCode
    {
        public function __construct(public readonly string $name)
        {
        }
    }

    final class ResolutionDetails
    {
        public function __construct(public readonly array $fields)
        {
        }
    }
}

namespace OpenFeature\implementation\provider {
    use OpenFeature\interfaces\provider\ErrorCode;
    use OpenFeature\interfaces\provider\ResolutionDetails;

    abstract class AbstractProvider
    {
        protected static string $NAME = '';
    }

    final class ResolutionError
    {
        public function __construct(public readonly ErrorCode $code, public readonly ?string $message)
        {
        }
    }

    final class ResolutionDetailsBuilder
    {
        private array $fields = [];

        /** Records withValue(), withReason(), withVariant() and withError(). */
        public function __call(string $method, array $arguments): self
        {
            [$value] = $arguments;
            $field = lcfirst(substr($method, 4));
            $this->fields[$field] = $value instanceof ResolutionError ? $value->code->name : $value;
            return $this;
        }

        public function build(): ResolutionDetails
        {
            return new ResolutionDetails($this->fields);
        }
    }
}
