<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

/** php-fpm with opcache on a unix socket, and a FastCGI client for it. */
final class Fpm
{
    private const BEGIN_REQUEST = 1;
    private const END_REQUEST = 3;
    private const PARAMS = 4;
    private const STDIN = 5;
    private const STDOUT = 6;
    private const STDERR = 7;

    public readonly Process $process;
    private string $address;

    /**
     * @param array $env The workers' environment, such as Store::env().
     * @param array $ini Further settings, by name.
     * @param list<string> $wrapper A program that runs php-fpm, such as valgrind, with its arguments.
     */
    public function __construct(array $env = [], array $ini = [], int $workers = 1, array $wrapper = [])
    {
        $folder = Scratch::folder('fpm');
        $this->address = "unix://$folder/socket";
        file_put_contents("$folder/conf", implode("\n", [
            '[global]', "error_log = $folder/log", '[www]', "listen = $folder/socket", 'clear_env = no',
            'pm = static', "pm.max_children = $workers", '',
        ]));
        // A framework's cache files may change several times in one second.
        $ini += ['zend_extension' => 'opcache', 'opcache.revalidate_freq' => 0];
        $ini += ['display_errors' => 0, 'log_errors' => 1];
        $program = dirname(getenv('CFGSTORE_PHP')) . '/php-fpm';
        $debian = '/usr/sbin/php-fpm' . PHP_MAJOR_VERSION . '.' . PHP_MINOR_VERSION;
        $command = [is_file($program) ? $program : $debian, '-F', '-R', '-y', "$folder/conf"];
        foreach ($ini as $name => $value) {
            array_push($command, '-d', "$name=$value");
        }
        $this->process = new Process([...$wrapper, ...$command], $env);
        Wait::forServer($this->process, $this->address);
    }

    /**
     * Runs a script for a URI such as /cart?item=1.
     *
     * @param array<string, string> $params Further FastCGI parameters, such as HTTP_COOKIE.
     * @param ?array                $form   If given, it is sent with POST.
     */
    public function request(string $script, string $uri = '/', array $params = [], ?array $form = null): Response
    {
        $body = http_build_query($form ?? []);
        $params += [
            'SCRIPT_FILENAME' => $script, 'SCRIPT_NAME' => '/' . basename($script), 'DOCUMENT_ROOT' => dirname($script),
            'REQUEST_METHOD' => $form === null ? 'GET' : 'POST', 'REQUEST_URI' => $uri,
            'QUERY_STRING' => explode('?', $uri, 2)[1] ?? '', 'SERVER_PROTOCOL' => 'HTTP/1.1',
            'HTTP_HOST' => 'localhost', 'SERVER_NAME' => 'localhost', 'SERVER_PORT' => 80, 'REMOTE_ADDR' => '127.0.0.1',
        ];
        if ($form !== null) {
            $params += ['CONTENT_TYPE' => 'application/x-www-form-urlencoded', 'CONTENT_LENGTH' => strlen($body)];
        }
        $pairs = '';
        foreach ($params as $name => $value) {
            $pairs .= pack('NN', strlen($name) | 1 << 31, strlen((string) $value) | 1 << 31) . $name . $value;
        }
        $socket = stream_socket_client($this->address);
        stream_set_timeout($socket, 120);
        fwrite($socket, self::record(self::BEGIN_REQUEST, pack('nx6', 1)));
        fwrite($socket, self::stream(self::PARAMS, $pairs) . self::stream(self::STDIN, $body));

        $received = [self::STDOUT => '', self::STDERR => ''];
        while (strlen($header = (string) stream_get_contents($socket, 8)) === 8) {
            ['type' => $type, 'size' => $size, 'padding' => $padding] = unpack('x/Ctype/x2/nsize/Cpadding', $header);
            if ($type === self::END_REQUEST) {
                return new Response($received[self::STDOUT], $received[self::STDERR]);
            }
            $received[$type] .= substr(stream_get_contents($socket, $size + $padding), 0, $size);
        }
        throw new \RuntimeException("php-fpm did not finish $uri:\n" . implode("\n", $received));
    }

    public function stop(): void
    {
        $this->process->stop();
    }

    private static function stream(int $type, string $content): string
    {
        $parts = $content === '' ? [''] : [...str_split($content, 0xffff), ''];
        return implode('', array_map(fn (string $part) => self::record($type, $part), $parts));
    }

    private static function record(int $type, string $content): string
    {
        return pack('CCnnxx', 1, $type, 1, strlen($content)) . $content;
    }
}
