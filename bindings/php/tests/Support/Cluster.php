<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

/** One member on loopback, and two hosts with an agent each. */
final class Cluster
{
    public readonly string $url;
    public readonly Process $member;
    public readonly Store $a;
    public readonly Store $b;

    public function __construct()
    {
        $address = Scratch::address();
        $folder = Scratch::folder('member');
        $this->url = "http://$address";
        $this->member = new Process([
            getenv('CFGSTORE_BUILD_DIR') . '/cfgstored',
            ...['--data-dir', "$folder/data", '--mirror-dir', "$folder/mirror", '--listen-client-urls', $this->url],
        ]);
        Wait::forServer($this->member, "tcp://$address");
        $this->a = new Store($this->url);
        $this->b = new Store($this->url);
    }

    /** Waits until both hosts show every write that has returned. */
    public function sync(): void
    {
        $this->a->client()->sync();
        $this->b->client()->sync();
    }

    public function stop(): void
    {
        $this->a->stop();
        $this->b->stop();
        $this->member->stop();
    }
}
