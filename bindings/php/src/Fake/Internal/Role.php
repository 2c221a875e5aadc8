<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * What a caller in a Line does.
 *
 * @internal
 */
enum Role
{
    case Waiting;
    case WaitingToRead;
    case WaitingToWrite;
    case Holding;
    case Reading;
    case Upgrading;
    /** A party that waits for the others to leave a barrier. */
    case Finished;
    case Dismissed;
}
