<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

final class Response
{
    public readonly int $status;
    /** @var array<string, list<string>> By lower-case name. */
    public readonly array $headers;
    public readonly string $body;

    /** @param string $errors What PHP logged during the request. */
    public function __construct(string $cgiOutput, public readonly string $errors)
    {
        [$head, $this->body] = explode("\r\n\r\n", $cgiOutput, 2) + ['', ''];
        $headers = [];
        foreach (explode("\r\n", $head) as $line) {
            [$name, $value] = explode(':', $line, 2) + ['', ''];
            $headers[strtolower($name)][] = trim($value);
        }
        $this->headers = $headers;
        $this->status = (int) ($headers['status'][0] ?? 200);
    }

    public function json(): mixed
    {
        try {
            return json_decode($this->body, true, flags: JSON_THROW_ON_ERROR);
        } catch (\JsonException) {
            throw new \RuntimeException("the response ($this->status) is not JSON:\n$this->body\n$this->errors");
        }
    }
}
