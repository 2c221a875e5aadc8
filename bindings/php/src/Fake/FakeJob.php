<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Fake\Internal\Json;
use Cfgstore\Fake\Internal\Line;
use Cfgstore\JobInterface;

/** See Cfgstore\Job. */
final class FakeJob implements JobInterface
{
    private bool $isCompleted = false;

    /** @internal */
    public function __construct(
        public readonly FakeLock $lock,
        public readonly string $id,
        private readonly string $bytes,
        public readonly int $attempts,
    ) {
    }

    public function value(): mixed
    {
        return Json::decode($this->bytes);
    }

    public function complete(): void
    {
        $this->isCompleted = $this->isCompleted || $this->lock->place->await(0.0, function (Line $line): bool {
            unset($line->jobs[$this->id]);
            return true;
        });
        $this->lock->release();
    }

    public function release(): void
    {
        $this->lock->release();
    }
}
