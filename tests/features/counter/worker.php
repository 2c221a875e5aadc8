<?php

// Runs the README's counter, which is the argument, once for each line of input. workers.py describes the protocol.

use Cfgstore\Exception\ExceptionInterface;

// It passes the counter's calls to a client, and reports what became of its write.
$config = new class (new Cfgstore\Client(prefix: '/shop/')) {
    public bool $hesitates = false;

    public function __construct(private readonly Cfgstore\Client $client)
    {
    }

    public function __call(string $method, array $arguments): mixed
    {
        return $this->client->$method(...$arguments);
    }

    public function put(string $key, int $value): int
    {
        if ($this->hesitates) {
            echo "read\n";
            fgets(STDIN);
        }
        try {
            $revision = $this->client->put($key, $value);
        } catch (ExceptionInterface $error) {
            echo $error->mayHaveHappened() ? 'unknown' : 'refused', " $value\n";
            throw $error;
        }
        echo "acknowledged $value\n";
        return $revision;
    }
};

while (($line = fgets(STDIN)) !== false) {
    $config->hesitates = $line === "hesitate\n";
    try {
        eval($argv[1]);
        echo "returned\n";
    } catch (ExceptionInterface $error) {
        echo 'threw ', (new ReflectionClass($error))->getShortName(), "\n";
    }
}
