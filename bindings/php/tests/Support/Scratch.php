<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

/** Folders and ports for one run. The script that runs the tests removes the folders. */
final class Scratch
{
    public static function folder(string $name = 'd'): string
    {
        $path = getenv('CFGSTORE_TEST_DIR') . "/$name-" . bin2hex(random_bytes(4));
        mkdir($path);
        return $path;
    }

    /** Returns a new folder with a copy of another. */
    public static function copy(string $source): string
    {
        $path = self::folder();
        (new Process(['cp', '-a', "$source/.", $path]))->succeed();
        return $path;
    }

    /** Returns a free address on loopback, as 127.0.0.1:PORT. */
    public static function address(): string
    {
        return stream_socket_get_name(stream_socket_server('tcp://127.0.0.1:0'), false);
    }
}
