<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\ExtendedReaderInterface;
use Cfgstore\Fake\Internal\Journal;
use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\Reads;
use Cfgstore\Fake\Internal\State;

/** See Cfgstore\View. */
final class FakeView implements ExtendedReaderInterface
{
    use Reads;

    /** @internal */
    public function __construct(
        private readonly State $state,
        Layers $layers,
        private readonly Journal $journal = new Journal(),
    ) {
        $this->layers = $layers;
    }

    private function snapshot(): State
    {
        return $this->state;
    }

    private function journal(): Journal
    {
        return $this->journal;
    }
}
