<?php
// A work queue. A job stays in the store until a worker completes it, so it survives a worker that dies.

function send(array $mail): void
{
    $to = $mail['to'] ?? throw new DomainException('no recipient');
    echo "mail to $to\n";
}

$config = new Cfgstore\Client(prefix: '/examples/');
$config->putJob('mail', ['to' => 'ada@example.org']);
$config->putJob('mail', []);

while ($job = $config->takeJob('mail')) {               // a permanent worker passes wait: INF
    try {
        if ($job->attempts > 3) {
            $config->putJob('failed-mail', $job->value());
        } else {
            send($job->value());
        }
        $job->complete();
    } catch (DomainException $e) {
        echo "attempt {$job->attempts} at {$job->id}: {$e->getMessage()}\n";
        $job->release();
    }
}
echo $config->countJobs('failed-mail'), " failed\n";
