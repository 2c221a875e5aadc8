<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\Reads;
use Cfgstore\Fake\Internal\State;
use Cfgstore\ReaderInterface;

/** See Cfgstore\View. */
final class FakeView implements ReaderInterface
{
    use Reads;

    /** @internal */
    public function __construct(private readonly State $state, Layers $layers)
    {
        $this->layers = $layers;
    }

    private function snapshot(): State
    {
        return $this->state;
    }
}
