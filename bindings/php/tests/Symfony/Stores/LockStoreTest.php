<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\Stores;

use Cfgstore\Symfony\Lock\LockStore;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Store;
use Cfgstore\Tests\Support\Wait;
use Symfony\Component\Lock\Exception\LockConflictedException;
use Symfony\Component\Lock\Exception\LockReleasingException;
use Symfony\Component\Lock\Key;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\PersistingStoreInterface;
use Symfony\Component\Lock\Tests\Store as Symfony;

require_once __DIR__ . '/symfony-tests.php';

final class LockStoreTest extends Symfony\AbstractStoreTestCase
{
    use OnAStore;
    use Symfony\SharedLockStoreTestTrait;
    use Symfony\UnserializableTestTrait;

    protected function getStore(): PersistingStoreInterface
    {
        return new LockStore($this->client);
    }

    /** Symfony's test forks, and its child would stop this process's servers when it exits. */
    public function testBlockingLocksInAProcessOfItsOwn(): void
    {
        $output = Php::code('
            set_include_path(get_include_path() . ":" . DEFAULT_INCLUDE_PATH);
            require "PHPUnit/Autoload.php";
            require ' . var_export(__DIR__ . '/symfony-tests.php', true) . ';
            (new class extends PHPUnit\Framework\TestCase {
                use Symfony\Component\Lock\Tests\Store\BlockingStoreTestTrait;

                protected function getStore()
                {
                    return new Cfgstore\Symfony\Lock\LockStore(new Cfgstore\Client());
                }
            })->testBlockingLocks();
            echo "assertions=", PHPUnit\Framework\Assert::getCount();
        ', self::$host->env())->succeed();
        $this->assertStringContainsString('assertions=2', $output);
    }

    public function testAnyStringIsAResource(): void
    {
        $factory = new LockFactory($this->getStore());
        $locks = array_map($factory->createLock(...), self::oddResources());
        $this->assertNotContains(false, array_map(fn ($lock) => $lock->acquire(), $locks));
    }

    public function testReleasingALostLockIsReported(): void
    {
        $host = new Store();
        $lock = (new LockFactory(new LockStore($host->client())))->createLock('a');
        $lock->acquire();
        $host->stop();
        Wait::until('the loss', fn () => !$lock->isAcquired());
        $this->expectException(LockReleasingException::class);
        $lock->release();
    }

    public function testALockThatEndedCannotBeRefreshedButCanBeAcquiredAgain(): void
    {
        $store = $this->getStore();
        $key = new Key('a');
        $this->client->beginRequest();
        $store->save($key);
        $this->client->endRequest();
        try {
            $store->putOffExpiration($key, 10);
            $this->fail('The lock ended with its unit.');
        } catch (LockConflictedException) {
            $store->save($key);
        }
        $this->assertTrue($store->exists($key));
    }
}
