<?php

namespace App;

use Doctrine\DBAL\Connection;
use Doctrine\DBAL\DriverManager;
use Doctrine\DBAL\Tools\DsnParser;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\Messenger\Attribute\AsMessageHandler;

final class Shop
{
    public function __construct(
        private string $sender,
        private bool $debug,
        private string $key,
        private Connection $database,
    ) {
    }

    public static function connect(string $url): Connection
    {
        return DriverManager::getConnection((new DsnParser(['mysql' => 'pdo_mysql']))->parse($url));
    }

    public function report(): string
    {
        return json_encode([
            'sender' => $this->sender,
            'debug' => $this->debug,
            'key' => hash('sha256', $this->key),
            'login' => $this->database->fetchOne('SELECT CURRENT_USER()'),
            'database' => $this->database->fetchOne('SELECT DATABASE()'),
        ]);
    }

    public function page(): Response
    {
        return new Response($this->report());
    }

    /** Creates the job's file, and writes the report to it once no FILE.hold exists. */
    #[AsMessageHandler]
    public function handle(Job $job): void
    {
        touch($job->file);
        while (file_exists("$job->file.hold")) {
            usleep(20_000);
        }
        file_put_contents($job->file, $this->report());
    }
}
