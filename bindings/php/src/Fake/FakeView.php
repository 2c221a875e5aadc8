<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\ExtendedReaderInterface;
use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\Reads;
use Cfgstore\Fake\Internal\State;

/** See Cfgstore\View. */
final class FakeView implements ExtendedReaderInterface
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
