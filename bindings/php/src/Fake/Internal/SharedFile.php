<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\CorruptException;
use Cfgstore\Exception\UnavailableException;

/**
 * Keeps a State in a file, for several processes. It creates more files whose names begin with that of the file.
 *
 * @internal
 */
final class SharedFile
{
    private const HEADER = "cfgstore fake 1\n";

    /** @var array<string, State> The states that this process has open, by path. */
    private static array $open = [];
    /** @var array<int, resource> A locked file for each caller of this process. The system unlocks it after a crash. */
    private array $presences = [];

    public function __construct(private readonly string $path)
    {
    }

    /**
     * @template T
     *
     * @param \Closure(State): T $work
     *
     * @return T
     */
    public function access(\Closure $work): mixed
    {
        // A lock's destructor can run in the middle of other work, and must not wait for its own process.
        if (isset(self::$open[$this->path])) {
            return $work(self::$open[$this->path]);
        }
        $lock = $this->locked("$this->path.lock");
        try {
            $stored = file_exists($this->path) ? (string) stream_get_contents($this->open($this->path, 'rb')) : '';
            $state = self::$open[$this->path] = $stored === '' ? new State() : $this->decode($stored);
            $this->removeDeadCallers($state);
            try {
                return $work($state);
            } finally {
                // A failed call may still have seen keys expire, and that has given out revisions.
                if (($bytes = self::HEADER . serialize($state)) !== $stored) {
                    $this->save($bytes);
                }
            }
        } finally {
            unset(self::$open[$this->path]);
            fclose($lock);
        }
    }

    public function arrive(int $id): void
    {
        $this->presences[$id] = $this->locked("$this->path.caller$id");
    }

    public function depart(int $id): void
    {
        unset($this->presences[$id]);
        @unlink("$this->path.caller$id");
    }

    private function removeDeadCallers(State $state): void
    {
        foreach ($state->lines as $line) {
            foreach (array_keys(array_diff_key($line->callers, $this->presences)) as $id) {
                if (flock($this->open("$this->path.caller$id", 'cb'), LOCK_EX | LOCK_NB)) {
                    $line->remove($id);
                    $this->depart($id);
                }
            }
        }
    }

    private function decode(string $stored): State
    {
        $ofServices = [Instance::class, HealthCheck::class];
        $classes = ['allowed_classes' => [State::class, Record::class, Line::class, Holder::class, ...$ofServices]];
        $isOurs = str_starts_with($stored, self::HEADER);
        $state = $isOurs ? @unserialize(substr($stored, strlen(self::HEADER)), $classes) : null;
        return $state instanceof State ? $state : throw new CorruptException(
            "$this->path is not the file of a fake store, or is damaged; name another file, or delete it",
        );
    }

    private function save(string $bytes): void
    {
        $isWritten = @fwrite($this->open("$this->path.new", 'wb'), $bytes) === strlen($bytes);
        if (!$isWritten || !@rename("$this->path.new", $this->path)) {
            throw $this->failure();
        }
    }

    /** @return resource */
    private function locked(string $path): mixed
    {
        $file = $this->open($path, 'cb');
        return flock($file, LOCK_EX) ? $file : throw $this->failure();
    }

    /** @return resource */
    private function open(string $path, string $mode): mixed
    {
        // With "e", a program that this process starts does not inherit the file and its lock.
        return @fopen($path, "{$mode}e") ?: throw $this->failure();
    }

    private function failure(): UnavailableException
    {
        return new UnavailableException(
            "the fake store cannot use $this->path; its directory must exist, be writable and support locks",
        );
    }
}
