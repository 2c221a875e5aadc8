<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Connection;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Fake\Store;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Scratch;
use PHPUnit\Framework\TestCase;

/** What only the fake has. ParityTest and the conformance table cover the rest. */
final class FakeTest extends TestCase
{
    public function testTheClockExpiresKeysButNotThoseOfAView(): void
    {
        $fake = new FakeClient();
        $fake->put('short', ['a' => 1], ttl: 1000);
        $fake->put('long', 1, ttl: 1000);
        $fake->advance(600);
        $fake->set('short.a', 2);
        $fake->expire('long', 1000);
        $view = $fake->view();
        $changes = $fake->subscribe();

        $fake->advance(600);

        $this->assertSame(['long' => 1], $fake->all());
        $this->assertLessThanOrEqual(400, $fake->ttl('long'));
        $this->assertSame(2, $view->get('short.a'));
        $this->assertSame(['a' => 2], $changes->next()->previous);
        $this->assertSame('InvalidArgumentException', Outcome::of(fn () => $fake->advance(-1)));
    }

    public function testTheClockFailsAndRemovesInstances(): void
    {
        $fake = new FakeClient();
        $services = $fake->services();
        $services->register('pay', 1, id: 'silent', check: ['ttl' => '16m40s', 'remove_after' => 1000]);
        $services->register('pay', 2, id: 'probed', check: ['http' => '/health']);
        $ports = fn (bool $all) => array_column($services->find('pay', all: $all), 'port');
        $fake->advance(600);
        $services->heartbeat('silent');
        $fake->advance(600);
        $this->assertSame([2, 1], $ports(false));
        $fake->advance(600);
        $this->assertSame([[2], [2, 1]], [$ports(false), $ports(true)]);
        $fake->advance(900);
        $this->assertSame([2], $ports(true));
    }

    public function testRegisteringAgainPostponesTheRemovalAndAWildcardIsTheHost(): void
    {
        $fake = new FakeClient();
        foreach (['0.0.0.0', '::'] as $address) {
            $fake->services()->register('pay', address: $address, check: ['ttl' => 1, 'remove_after' => 1000]);
            $fake->advance(600);
            $this->assertSame(['127.0.0.1'], array_column($fake->services()->local(), 'address'));
        }
    }

    public function testAWatchGoesBackAThousandRevisions(): void
    {
        $fake = new FakeClient();
        $first = $fake->put('k', 0);
        array_map(fn (int $value) => $fake->put('k', $value), range(1, 1000));

        $this->assertSame('CompactedException', Outcome::of($fake->subscribe(fromRevision: $first)->next(...)));
        $this->assertSame(1, $fake->subscribe(fromRevision: $first + 1)->next()->value);
    }

    public function testAWatchWhoseStartIsDiscardedComparesTheStates(): void
    {
        $fake = new FakeClient(['a/changed' => 1, 'a/gone' => 1, 'a/same' => 1]);
        $fake->all('a/');
        $fake->transaction()->put('a/changed', 2)->delete('a/gone')->commit();
        array_map(fn (int $value) => $fake->put('other', $value), range(0, 1000));
        $changes = fn () => array_map(
            fn ($change) => [$change->key, $change->value],
            iterator_to_array($fake->watch('a/', timeout: 0.0), false),
        );

        $this->assertSame([['a/changed', 2], ['a/gone', null]], $changes());
        $this->assertSame([], $changes());
    }

    public function testAWatchThatIsLeftInsideATransactionLosesAndRepeatsNothing(): void
    {
        $fake = new FakeClient();
        $fake->all();
        $fake->transaction()->put('a', 1)->put('b', 1)->commit();
        $keys = [];
        for ($round = 0; $round < 3; $round++) {
            $watch = $fake->subscribe();
            $keys[] = $watch->next()?->key;
        }
        $this->assertSame(['a', 'b', null], $keys);
    }

    public function testAVariableHasItsReferencesReplaced(): void
    {
        $fake = new FakeClient(['env/HOST' => 'db1', 'env/PORT' => '', 'env/SELF' => ['$template' => '${SELF}']]);
        $fake->put('env/URL', ['$template' => '${HOST}:${PORT:-1}/${$}']);
        $this->assertSame('db1:1/$', $fake->get('env/URL'));
        $this->assertSame('InvalidArgumentException', Outcome::of(fn () => $fake->get('env/SELF')));
    }

    public function testASealedValueIsNeitherReturnedNorReplaced(): void
    {
        $fake = new FakeClient(['k' => ['$sealed' => 'v1.k.AAAA.AAAA']]);
        foreach ([['get', 'k', 1], ['get', 'k.a', 1], ['entry', 'k'], ['all'], ['tree'], ['put', 'k', 1]] as $call) {
            $this->assertSame('SealedException', Outcome::of(fn () => $fake->{array_shift($call)}(...$call)));
        }
        $this->assertSame('{"$sealed":"v1.k.AAAA.AAAA"}', $fake->getBytes('k'));
    }

    public function testProcessesShareAFileAndLoseNoWrite(): void
    {
        $options = ['fake' => [], 'fake_file' => Scratch::folder() . '/state'];
        $code = '$state = Cfgstore\Connection::state(' . var_export($options, true) . ');
            for ($round = 0; $round < 30; $round++) {
                $lock = $state->lock("counter", wait: 120.0);
                $state->put("count", $state->get("count", 0) + 1);
                $lock->release();
            }';

        foreach (array_map(fn () => Php::code($code, Php::withoutExtension()), range(1, 3)) as $process) {
            $this->assertSame('', $process->succeed());
        }

        $this->assertSame(90, Connection::state($options)->get('count'));
        $this->assertSame([], glob("{$options['fake_file']}.caller*"));
    }

    public function testALockMayEndDuringACommitOrAfterItsFile(): void
    {
        $folder = Scratch::folder();
        $output = Php::code("\$folder = '$folder';" . <<<'PHP'
            $fake = new Cfgstore\Fake\FakeClient(store: new Cfgstore\Fake\Store("$folder/state"));
            $fake->transaction()->ifHeld($fake->leaderLatch('l')->awaitLeadership())->put('k', 'written')->commit();
            $again = $fake->leaderLatch('l')->awaitLeadership() ?? exit('the leader is still there');
            echo $fake->withLock('x', fn () => [$fake->get('k'), rename($folder, "$folder.gone")][0]);
            PHP)->succeed();

        $this->assertSame('written', $output);
    }

    public function testAnotherFileIsNeverOverwritten(): void
    {
        $file = Scratch::folder() . '/notes';
        file_put_contents($file, 'mine');
        $put = fn (string $path) => Outcome::of(fn () => (new FakeClient(store: new Store($path)))->put('k', 1));

        $this->assertSame('CorruptException', $put($file));
        $this->assertStringEqualsFile($file, 'mine');
        $this->assertSame('UnavailableException', $put("$file.missing/state"));
    }
}
