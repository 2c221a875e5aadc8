<?php

namespace Tests;

use Doctrine\DBAL\Connection;
use Symfony\Bundle\FrameworkBundle\Test\KernelTestCase;
use Symfony\Component\Dotenv\Dotenv;

final class EmptyDatabase extends KernelTestCase
{
    public function testItHasItsOwnDatabase(): void
    {
        (new Dotenv())->bootEnv(__DIR__ . '/../.env');
        $database = self::bootKernel()->getContainer()->get(Connection::class);
        $database->executeStatement('DROP TABLE IF EXISTS orders');
        self::assertSame('pdo_sqlite', $database->getParams()['driver']);
        self::assertArrayNotHasKey('DB_PASSWORD', $_SERVER);
    }
}
