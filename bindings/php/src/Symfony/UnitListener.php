<?php

declare(strict_types=1);

namespace Cfgstore\Symfony;

use Cfgstore\ClientInterface;
use Cfgstore\Exception\UnavailableException;
use Cfgstore\SubjectCookie;
use Symfony\Component\DependencyInjection\ContainerInterface;
use Symfony\Component\EventDispatcher\EventSubscriberInterface;
use Symfony\Component\HttpFoundation\RequestStack;
use Symfony\Component\HttpKernel\Event\KernelEvent;
use Symfony\Component\HttpKernel\Event\ResponseEvent;
use Symfony\Component\HttpKernel\Event\TerminateEvent;
use Symfony\Component\HttpKernel\KernelEvents;
use Symfony\Component\Messenger\Event\WorkerMessageFailedEvent;
use Symfony\Component\Messenger\Event\WorkerMessageReceivedEvent;
use Symfony\Component\Messenger\Event\WorkerRunningEvent;
use Symfony\Component\Messenger\Event\WorkerStoppedEvent;

/**
 * Makes each main request and each message of a worker a unit of work. Whatever runs inside one belongs to it.
 *
 * A request lasts from kernel.request to kernel.terminate, also under FrankenPHP and RoadRunner, and includes its
 * sub-requests and synchronous messages. A request that a console command handles ends at kernel.finish_request, so it
 * needs no terminate(). A batch that the worker flushes between two messages also sees one revision. The cookie that
 * cfgstore.subject_cookie names is read under RoadRunner and Swoole too.
 */
final class UnitListener implements EventSubscriberInterface
{
    /** The unit surrounds the other listeners, including the profiler's. */
    private const FIRST = 100_000;
    private const LAST = -100_000;

    /** The client that began the current unit. */
    private ?ClientInterface $began = null;
    private bool $inMessage = false;
    private bool $failed = false;
    private int $runningCommands = 0;

    /** @param \Closure(): ClientInterface $client */
    public function __construct(
        private readonly \Closure $client,
        private readonly Config $config,
        private readonly RequestStack $requests,
        private readonly ContainerInterface $container,
    ) {
    }

    /** @return array<string, array{string, int}> */
    public static function getSubscribedEvents(): array
    {
        return [
            KernelEvents::REQUEST => ['onRequest', self::FIRST],
            KernelEvents::RESPONSE => ['onResponse', self::LAST],
            KernelEvents::FINISH_REQUEST => ['onFinishRequest', self::LAST],
            KernelEvents::TERMINATE => ['onTerminate', self::LAST],
            'console.command' => ['onCommand', self::FIRST],
            'console.terminate' => ['onCommandEnd', self::FIRST],
            WorkerMessageReceivedEvent::class => ['onMessage', self::FIRST],
            WorkerMessageFailedEvent::class => ['onMessageFailed', self::FIRST],
            WorkerRunningEvent::class => ['onWorkerRunning', self::LAST],
            WorkerStoppedEvent::class => ['onWorkerStopped', self::LAST],
        ];
    }

    public function onRequest(KernelEvent $event): void
    {
        if ($this->isUnit($event)) {
            $this->begin();
            SubjectCookie::pass($event->getRequest(), $this->began);
            // A request that throws has no response.
            $this->failed = true;
        }
    }

    public function onResponse(ResponseEvent $event): void
    {
        if ($this->isUnit($event)) {
            $this->failed = $event->getResponse()->isServerError();
        }
    }

    /** A command that renders pages rarely terminates them. What it does between them must not join their units. */
    public function onFinishRequest(KernelEvent $event): void
    {
        if ($this->runningCommands > 0 && $this->isUnit($event)) {
            $this->end();
        }
    }

    public function onCommand(): void
    {
        $this->runningCommands++;
    }

    public function onCommandEnd(): void
    {
        $this->runningCommands = max(0, $this->runningCommands - 1);
    }

    public function onTerminate(TerminateEvent $event): void
    {
        if (!$this->inMessage && !$this->inRequest()) {
            $this->failed = $event->getResponse()->isServerError();
            $this->end();
        }
    }

    public function onMessage(): void
    {
        if (!$this->inRequest()) {
            $this->begin();
            $this->inMessage = true;
        }
    }

    public function onMessageFailed(): void
    {
        $this->failed = $this->inMessage;
    }

    public function onWorkerRunning(): void
    {
        if (!$this->inRequest()) {
            $this->end();
            // A worker flushes its batch handlers between two messages, with no event. They get one revision too.
            $this->config->hold();
        }
    }

    public function onWorkerStopped(): void
    {
        if (!$this->inRequest()) {
            $this->end();
        }
    }

    private function isUnit(KernelEvent $event): bool
    {
        return $event->isMainRequest() && !$this->inMessage && $this->requests->getParentRequest() === null;
    }

    private function inRequest(): bool
    {
        return $this->requests->getMainRequest() !== null;
    }

    private function begin(): void
    {
        // A request that threw, or that its runtime did not terminate, is still open.
        if ($this->config->isHolding()) {
            $this->end();
        }
        $this->config->hold();
        // Symfony 5.4 and 6.4 keep the first value of each variable.
        if (method_exists($this->container, 'resetEnvCache')) {
            $this->container->resetEnvCache();
        }
        try {
            $this->began = ($this->client)();
        } catch (UnavailableException) {
            // The PHP extension is missing. The first read reports that, and a page that reads nothing works.
            return;
        }
        $this->began->beginRequest();
    }

    private function end(): void
    {
        [$client, $failed] = [$this->began, $this->failed];
        $this->began = null;
        $this->inMessage = $this->failed = false;
        $this->config->follow();
        $client?->endRequest($failed);
    }
}
