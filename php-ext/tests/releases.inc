<?php

// Functions for the tests of releases.

/** Proposes values, where null deletes a key, and starts a release that only the test advances. */
function start_release(Cfgstore\Client $client, array $values, array $steps = ['50%']): Cfgstore\ChangeSet
{
    $transaction = $client->transaction();
    foreach ($values as $key => $value) {
        $value === null ? $transaction->delete($key) : $transaction->put($key, $value);
    }
    $change = $client->changeSet($transaction->propose('A test'));
    return $change->release($steps, manual: true, slow: 3600.0, maxErrors: 1.0);
}

/** Runs $work in many units, and returns how often it had each result, as JSON and sorted. */
function in_units(Cfgstore\Client $client, callable $work, int $units = 100): array
{
    $results = [];
    for ($n = 0; $n < $units; $n++) {
        $client->beginRequest();
        $results[] = json_encode($work(), JSON_UNESCAPED_SLASHES);
        $client->endRequest();
    }
    $counts = array_count_values($results);
    ksort($counts, SORT_STRING);
    return $counts;
}

/** Prints the distinct results of in_units(). */
function show(string $what, array $counts): void
{
    echo "$what: ", implode(' or ', array_keys($counts)), "\n";
}

/** Begins units until one reads this value, and leaves that one open. */
function begin_with(Cfgstore\Client $client, string $key, mixed $value): void
{
    await('the lot', function () use ($client, $key, $value) {
        $client->beginRequest();
        return $client->get($key) === $value;
    });
}
