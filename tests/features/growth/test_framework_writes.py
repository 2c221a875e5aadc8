"""The syncs and calls behind the frameworks' locks, cached values and counters, and the rules that they still obey."""

import base64
import re
import time

import harness
import pytest

VALUES = "/app.state/laravel-cache/"


@pytest.fixture(scope="module")
def laravel():
    """PHP code that makes `$cache`."""
    framework = harness.fetch("scripts/fetch/get-framework.sh", "laravel", "trixie").stdout.strip()
    return rf"""require '{harness.ROOT}/bindings/php/autoload.php';
        set_include_path('{framework}/usr/share/php'); require 'Illuminate/Cache/autoload.php';
        $cache = new Cfgstore\Laravel\Cache\Store(new Cfgstore\Laravel\Source(['prefix' => '/app/'], true));
        $client = new Cfgstore\Client(prefix: '{VALUES}');
        function attempt($call) {{
            try {{ echo $call(), ' '; }}
            catch (Exception $error) {{ echo (new ReflectionClass($error))->getShortName(), ' '; }}
        }}"""


@pytest.fixture(scope="module")
def store(shared_world):
    return shared_world.store()


def total(host, series):
    page = host.request("GET", "/metrics").body.decode()
    return sum(map(float, re.findall(rf"^{series}.* (\S+)$", page, re.M)))


def count_together(world, laravel, hosts, times):
    """Returns the sums that one worker for each item of `hosts` has got."""
    code = laravel + f"for ($i = 0; $i < {times}; $i++) echo $cache->increment('hits'), ' ';"
    workers = [world.spawn(*host.php_command(code), env=host.env()) for host in hosts]
    for worker in workers:
        assert worker.wait(harness.PATIENCE_SECS) == 0, worker.log()
    return sorted(int(word) for worker in workers for word in worker.log().split())


@pytest.mark.parametrize(("call", "syncs"), [
    ("!$cache->lock('held', 3600)->get()", 0),
    ("$cache->lock('free', 3600)->get(fn () => true)", 2),
    ("$cache->put('item', 'text', 3600)", 1),
    (r"(new Cfgstore\Cache\SimpleCache($client))->set('item', 1, 3600)", 1),
])
def test_syncs(store, laravel, call, syncs):
    store.php(laravel + "$cache->lock('held', 3600)->get();")
    check_syncs(store, laravel, call, syncs)


@pytest.mark.parametrize("kind", ["LockStore", "ExpiringLockStore"])
@pytest.mark.parametrize(("call", "syncs"), [
    ("!$locks->createLock('held')->acquire()", 0),
    ("$locks->createLock('free')->acquire()", 2),
    # This is what a rate limiter does.
    ("$lock->acquire(true) && $pool->save($pool->getItem('n')->set($i)->expiresAfter(600)) && !$lock->release()", 3),
])
def test_syncs_in_symfony(store, kind, call, syncs):
    framework = harness.fetch("scripts/fetch/get-framework.sh", "symfony", "forky").stdout.strip()
    setup = rf"""require '{harness.ROOT}/bindings/php/autoload.php'; require '{framework}/autoload.php';
        require 'Symfony/Component/Lock/autoload.php'; require 'Symfony/Component/Cache/autoload.php';
        require_once '/usr/share/php/Psr/SimpleCache/autoload.php';
        $client = new Cfgstore\Client(prefix: '/symfony/');
        $pool = new Symfony\Component\Cache\Adapter\Psr16Adapter(new Cfgstore\Cache\SimpleCache($client));
        $locks = new Symfony\Component\Lock\LockFactory(new ('Cfgstore\Symfony\Lock\\' . '{kind}')($client));
        [$lock, $held] = [$locks->createLock('limiter'), $locks->createLock('held')]; $held->acquire();"""
    check_syncs(store, setup, call, syncs, of_setup=2)


def check_syncs(store, setup, call, syncs, of_setup=0, shared=0):
    series = "etcd_disk_wal_fsync_duration_seconds_count"
    began, before = time.monotonic(), total(store, series)
    store.php(setup + f"for ($i = 0; $i < 30; $i++) {call} or exit(1);")
    further = total(store, series) - before - 30 * syncs - of_setup
    # Unused leases are revoked once a second, which may take two entries.
    assert -shared <= further <= 2 * (time.monotonic() - began + 1)


def test_syncs_of_a_job(store):
    call = "$client->putJob('/mail', 1) && !$client->takeJob('/mail')->complete()"
    # Writes that meet share a sync.
    check_syncs(store, "$client = new Cfgstore\\Client;", call, 1 + 4, shared=14)


@pytest.mark.parametrize("clear", [
    "$cache->flush()",
    rf"(new Cfgstore\Cache\SimpleCache(new Cfgstore\Client, '{VALUES}'))->clear()",
])
def test_a_cache_above_the_memory_limit_is_cleared(world, laravel, clear):
    store = world.store()
    store.ctl("put", "/app.state/other", "1")
    store.php(laravel + "for ($i = 0; $i < 70; $i++) $cache->put($i, str_repeat('x', 70000), 3600);")
    store.php(laravel + f"ini_set('memory_limit', '4M') && {clear} or exit(1);")
    assert store.ctl("get", "--prefix", "--keys-only", "/app.state/").split() == ["/app.state/other"]


def test_an_increment_is_one_call_among_many_workers(world, store, laravel):
    series = "grpc_server_started_total.*(?:KV|Lease|Names|ExpiringKeys)"
    before, transactions = total(store, series), total(store, "etcd_mvcc_txn_total")
    assert count_together(world, laravel, [store] * 32, 3) == list(range(1, 97))
    assert total(store, series) - before == total(store, "etcd_mvcc_txn_total") - transactions == 96


def test_all_members_count_together_and_no_old_state_refuses_a_lock(world, laravel):
    cluster = world.cluster(3)
    hosts = [*cluster, world.agent(cluster)]
    hosts[3].php(laravel + "$cache->add('hits', 0, 3600); $cache->lock('job', 3600)->get() or exit(1);")
    assert count_together(world, laravel, hosts * 2, 10) == list(range(1, 81))
    follower, *_, leader = sorted(cluster, key=harness.Host.leads)
    follower.pause()
    leader.php(laravel + "$cache->lock('job')->forceRelease();")
    taker = world.spawn(*follower.php_command(laravel + "$cache->lock('job')->get() or exit(1);"), env=follower.env())
    follower.resume()
    assert taker.wait(harness.PATIENCE_SECS) == 0, taker.log()


def test_a_counter_obeys_the_rules_of_other_writes(store, laravel):
    output = store.php(laravel + """
        $cache->putMany(['timed' => 5, 'text' => 'x', 'digits' => '7', 'ended' => 9, 'small' => 1], 3600);
        $client->putBytes('ended#end', '1');
        $client->bindSchema('small', ['maximum' => 2]);
        $client->put('guarded', 1);
        $client->protect('guarded', 0);
        $client->pin();
        foreach (['timed', 'text', 'digits', 'ended', 'small', 'small', 'guarded'] as $key) {
            attempt(fn () => $cache->increment($key));
        }
        echo json_encode([$cache->decrement('timed', 8), $client->get('timed'), ceil($client->ttl('timed') / 3600)]);
        $client->put('large', PHP_INT_MAX);
        echo json_encode([$client->tryIncrement('large', 1, 'no', 0), $client->tryIncrement('timed', 1, 'large', 0)]);
    """)
    assert output == "6 TypeException 8 1 2 SchemaException ProtectedException [-2,-2,1][null,null]"


def test_a_counter_is_sealed_if_the_keyring_says_so(world, store, laravel):
    keyring = world.dir / "keyring"
    store.ctl("--keyring", keyring, "keys", "new", "--pattern", VALUES + "secret")
    code = laravel + "echo $cache->increment('secret'), $cache->increment('secret');"
    assert store.php(code, f"cfgstore.keyring={keyring}") == "12"
    assert "$sealed" in store.php(laravel + "echo $client->getBytes('secret');")


@pytest.mark.parametrize("ttls", [[], [60, 60], [-1], [2**62]])
def test_invalid_ttls_write_nothing(store, ttls):
    key = {"key": base64.b64encode(b"/invalid").decode()}
    body = {"txn": {"success": [{"request_put": key}]}, "ttl_secs": ttls}
    assert store.request("POST", "/v3/expiringkeys/write", body).status == 400
    assert "kvs" not in store.call("kv/range", key)


def test_a_lease_that_its_key_has_left_ends_after_a_restart_too(world, laravel):
    store = world.store()
    store.php(laravel + "$cache->forever('item', 1); $cache->forever('item', 2);")
    store.restart()
    harness.eventually(lambda: len(store.call("lease/leases")["leases"]) == 1)
    assert store.php(laravel + "echo $cache->get('item');") == "2"


def test_a_dropped_reader_or_writer_refuses_nobody(world, store):
    code = """$c = new Cfgstore\\Client;
        eval('namespace Cfgstore\\Symfony; class Adapter {}');
        $as_adapter = fn ($call) => Closure::bind($call, null, Cfgstore\\Symfony\\Adapter::class)();
        for ($i = 0; $i < 30; $i++) $as_adapter(function () use ($c) {
            $c->writeLock('dropped');
            $c->readLock('dropped');
        });
        $readers = [$c->readLock('dropped'), $c->readLock('dropped')];
        try { $c->writeLock('dropped'); } catch (Cfgstore\\Exception\\LockBusyException) { echo 'busy'; }"""
    assert [host.php(code) for host in (store, world.agent(world.cluster(1)))] == ["busy", "busy"]
