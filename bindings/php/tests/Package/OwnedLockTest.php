<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\ClientInterface;
use Cfgstore\Exception\TimeoutException;
use Cfgstore\Fake\FakeClient;
use Cfgstore\OwnedLock;
use Cfgstore\Tests\Support\Cluster;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

final class OwnedLockTest extends TestCase
{
    public function testItOutlivesItsProcessAndAnotherHostReleasesItFromAnOldRevision(): void
    {
        $cluster = new Cluster();
        $client = $cluster->b->client();
        $lock = new OwnedLock($client, 'l');
        $acquire = fn (string $owner) => Php::code(
            "echo (int) (new Cfgstore\OwnedLock(new Cfgstore\Client(), 'l'))->acquire('$owner', 3600);",
            $cluster->a->env(),
        )->succeed();
        $client->pin();

        $this->assertSame(['1', '0', '0'], [$acquire('one'), $acquire('one'), $acquire('two')]);
        $this->assertFalse($client->has('l'));
        $this->assertTrue($lock->release('one'));
        $this->assertSame('1', $acquire('two'));
        $this->assertSame([false, false], [$lock->release('one'), $lock->prolong('one', 60)]);
        $this->assertTrue($lock->prolong('two', null));
        $this->assertGreaterThan(9 * 365 * 86400, $client->ttl('l'));
        $lock->forceRelease();
        $this->assertNull($lock->owner());
        $cluster->stop();
    }

    public function testANameWithDotsIsNoField(): void
    {
        $store = new Store();
        foreach ([new FakeClient(), $store->client()] as $client) {
            $client->put('user', ['name' => 'field']);
            foreach (['user.name', 'user.other', 'https://example.org/a'] as $name) {
                $lock = new OwnedLock($client, $name);
                $this->assertNull($lock->owner());
                $lock->forceRelease();
                $this->assertSame([true, false], [$lock->acquire('me', 3600), $lock->acquire('you', 3600)]);
                $this->assertTrue($lock->release('me'));
            }
            $this->assertSame(['user' => ['name' => 'field']], $client->all());
        }
        $store->stop();
    }

    public function testItExpiresUnlessItIsProlonged(): void
    {
        $fake = new FakeClient();
        $lock = new OwnedLock($fake, 'l');
        $lock->acquire('123', 1000);
        $fake->advance(600);
        $lock->prolong('123', 1000);
        $fake->advance(600);
        $this->assertSame('123', $lock->owner());
        $fake->advance(600);
        $this->assertFalse($lock->prolong('123', 1000));
    }

    public function testALateReleaseLeavesTheNextOwnerAlone(): void
    {
        $fake = new FakeClient(['l' => 'one']);
        $client = $this->createStub(ClientInterface::class);
        $client->method('entry')->willReturnCallback($fake->entry(...));
        $client->method('delete')->willReturnCallback(function (string $key, ?int $revision) use ($fake) {
            $fake->put('l', 'two');
            return $fake->delete($key, $revision);
        });

        $this->assertFalse((new OwnedLock($client, 'l'))->release('one'));
        $this->assertSame('two', $fake->get('l'));
    }

    /**
     * @testWith [{"l": "me"}, true]
     *           [{"l": "other"}, "TimeoutException"]
     *           [{}, "TimeoutException"]
     */
    public function testAWriteWithAnUnknownOutcomeIsLookedUp(array $stored, bool|string $expected): void
    {
        $error = new TimeoutException('no response');
        (new \ReflectionProperty($error, 'mayHaveHappened'))->setValue($error, true);
        $client = $this->createStub(ClientInterface::class);
        $client->method('put')->willThrowException($error);
        $client->method('entry')->willReturnCallback((new FakeClient($stored))->entry(...));

        $this->assertSame($expected, Outcome::of(fn () => (new OwnedLock($client, 'l'))->acquire('me', 60)));
    }
}
