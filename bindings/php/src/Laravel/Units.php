<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\ClientInterface;
use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\SubjectCookie;
use Illuminate\Contracts\Events\Dispatcher;
use Illuminate\Queue\Events\JobExceptionOccurred;
use Illuminate\Queue\Events\JobProcessed;
use Illuminate\Queue\Events\JobProcessing;
use Illuminate\Queue\Events\Looping;
use Illuminate\Queue\Jobs\SyncJob;
use Symfony\Component\HttpFoundation\Request;

/**
 * Makes each job of a queue worker, and each request, task and tick of Octane, a unit of work.
 *
 * A synchronous job shares the revision of the unit around it, and elsewhere has one of its own. The cookie that
 * cfgstore.subject_cookie names is read under Octane too.
 *
 * @internal
 */
final class Units
{
    private const OCTANE = 'Laravel\\Octane\\Events\\';

    /** The job that began the present unit. A job that runs inside a unit does not begin another. */
    private ?object $job = null;
    private bool $listensForEnds = false;

    public function __construct(private readonly Source $source)
    {
    }

    public function listen(Dispatcher $events): void
    {
        $events->listen(JobProcessing::class, fn (JobProcessing $event) => $this->beginJob($event->job, $events));
        foreach (['Request', 'Task', 'Tick'] as $kind) {
            $events->listen(self::OCTANE . "{$kind}Received", fn (object $new) => $this->begin($new->request ?? null));
            $events->listen(self::OCTANE . "{$kind}Terminated", fn (object $event) => $this->end(
                isset($event->response) && $event->response->getStatusCode() >= 500,
            ));
        }
        $events->listen(self::OCTANE . 'WorkerErrorOccurred', fn () => $this->end(true));
    }

    private function beginJob(object $job, Dispatcher $events): void
    {
        if ($this->source->held) {
            return;
        }
        // The command that runs a job synchronously may have a unit or a pin of its own, which must go on.
        $job instanceof SyncJob ? $this->source->hold(true) : $this->begin();
        $this->job = $job;
        if ($this->listensForEnds) {
            return;
        }
        // These are added late, so that the application's own listeners still run inside the unit. Looping alone would
        // not do: a worker does not dispatch it in maintenance mode, and would never see `artisan up`.
        $this->listensForEnds = true;
        $events->listen(JobProcessed::class, fn (object $event) => $this->endJob($event->job, false));
        $events->listen(JobExceptionOccurred::class, fn (object $event) => $this->endJob($event->job, true));
        // Another listener may have stopped the events above.
        $events->listen(Looping::class, fn () => $this->endJob($this->job, false));
    }

    private function endJob(?object $job, bool $threw): void
    {
        if ($job === null || $job !== $this->job) {
            return;
        }
        if ($job instanceof SyncJob) {
            $this->job = null;
            $this->source->hold(false);
        } else {
            $this->end($threw || $job->hasFailed());
        }
    }

    private function begin(?Request $request = null): void
    {
        $this->job = null;
        $this->client()?->beginRequest();
        SubjectCookie::pass($request, $this->client());
        $this->source->hold(true);
    }

    private function end(bool $failed): void
    {
        $this->job = null;
        $this->source->hold(false);
        $this->client()?->endRequest($failed);
    }

    /** A job that reads nothing from the store must run without the extension too. A read reports the error. */
    private function client(): ?ClientInterface
    {
        try {
            return $this->source->client();
        } catch (ExceptionInterface) {
            return null;
        }
    }
}
