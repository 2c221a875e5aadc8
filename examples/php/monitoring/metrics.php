<?php
// Sends the application's own metrics by DogStatsD.

/** Sends a count (c), a gauge (g) or a sample of a distribution (d). It drops the metric if no agent can take it. */
function metric(string $name, int|float $value, string $type, array $tags = []): void
{
    static $socket;
    $socket ??= @stream_socket_client(str_replace('unix://', 'udg://', getenv('DD_DOGSTATSD_URL') ?: 'udp://127.0.0.1:8125'));
    $pairs = array_map(fn ($key, $tag) => strtr("$key:$tag", ",|\n", '___'), array_keys($tags), $tags);
    if ($socket && stream_set_blocking($socket, false)) {
        @fwrite($socket, "$name:$value|$type" . ($pairs ? '|#' . implode(',', $pairs) : ''));
    }
}

$config = new Cfgstore\Client(prefix: '/examples/');
$started = hrtime(true);

// A setting with few values makes a good tag. A revision does not, because each one would create new time series.
$tags = ['checkout' => $config->getString('checkout/variant', 'classic')];
metric('shop.orders', 1, 'c', $tags);
metric('shop.checkout.duration', (hrtime(true) - $started) / 1e9, 'd', $tags);
