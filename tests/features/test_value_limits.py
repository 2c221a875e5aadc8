"""Every language has the same limits on a value, and reaches them on a stack of 64 KiB."""

import json
import signal
import sys

import cfgstore
import pytest
from harness import BUILD, ROOT, run

from features.situations.clients import python

# The deepest rule that a flag may have.
RULE = '{"!!":' * 46 + '{"var":"a"}' + "}" * 46
FLAG = '{"state":"ENABLED","variants":{"true":true,"false":false},"targeting":' + RULE + "}"

KEYRING = json.dumps({"primary": "a", "keys": {"a": "A" * 43 + "="}, "patterns": ["secret"]})
SMALL_FIBER = "fiber.stack_size=64K", "cfgstore.autostart=1", f"cfgstore.cfgstored={BUILD}/cfgstored"

PHP_HELPERS = """function nested(int $levels, mixed $value = 1, string|int $name = 'a') {
    while ($levels--) $value = [$name => $value];
    return $value;
}
function refusal(callable $call) {
    try { $call(); } catch (Cfgstore\\Exception\\ExceptionInterface $error) { return $error; }
}
"""

PHP_CALLS = PHP_HELPERS + """
class Wrapper implements JsonSerializable {
    function __construct(private mixed $inner) {}
    function jsonSerialize(): mixed { return $this->inner; }
}
$deep = nested(512);
for ($wrapped = 1, $i = 0; $i < 250; $i++) $wrapped = new Wrapper((object) ['a' => $wrapped]);
$fiber = new Fiber(function () use ($deep, $wrapped) {
    $config = new Cfgstore\\Client;
    $first = $config->put('deep', nested(512, 2));
    $changes = $config->watch('deep', fromRevision: $first);
    $config->withLock('lock', fn () => Fiber::suspend($config->put('deep', $deep)));
    foreach ($changes as $change) break;
    $config->put('wrapped', $wrapped);
    $config->putJob('jobs', $deep);
    $config->putBytes('flags/deep', getenv('FLAG'));
    $config->put(str_repeat('t/', 64), 1);
    foreach ($config->watchValue('deep') as $watched) break;
    $read = [$config->get('deep'), $watched, $config->tree('')['deep']];
    $counts = array_map('count', [$config->history('deep'), $config->diff('deep', $first), $config->blame('deep')]);
    $config->rollback('deep', $first);
    $config->writeLock('rw')->release();
    refusal(fn () => $config->services()->register('web', meta: nested(120)))->getMessage();
    refusal(fn () => $config->setNotification('n', nested(120)))->getMessage();
    refusal(fn () => $config->put('deep', nested(511, [NAN])))->getMessage();
    return [$read, $counts, $config->flag('deep', false, ['a' => nested(4, 1, 0)])];
});
$fiber->start();
$fiber->resume();
[$read, $counts, $flag] = $fiber->getReturn();
echo json_encode([$read === [$deep, $deep, $deep], $counts, $flag]);"""

PYTHON_CALLS = """
import concurrent.futures, functools, json, os, sys, threading
import cfgstore

def nested(levels, wrap=lambda value: {"a": value}):
    return functools.reduce(lambda value, _: wrap(value), range(levels), 1)

def calls():
    with cfgstore.open(keyring="env:KEYRING", **json.loads(sys.argv[1])) as config:
        with config.lock("lock"):
            first = config.put("deep", deep)
        config.put_job("jobs", deep)
        config.put_bytes("flags/deep", os.environ["FLAG"].encode())
        config.put("t/" * 64, deep)
        assert config.flag("deep", False, {"a": [[[[1]]]]})
        assert config.flag_details("deep", False, {"a": nested(48, lambda value: [value])}).error == "INVALID_CONTEXT"
        config.put("secret", 1)
        assert config.get("secret") == 1
        assert config.get("deep", frozen=True)["a"]
        try:
            config.services().register("web", meta=nested(60))
        except cfgstore.InvalidArgument:
            pass
        watched = config.watch("deep", from_revision=first).next(60).value, next(config.watch_value("deep"))
        read = config.get("deep"), config.get("deep"), config.tree()["deep"], config.history("deep")[0].value
        return [*watched, *read]

deep = nested(512)
threading.stack_size(max(64 << 10, os.sysconf("SC_THREAD_STACK_MIN")))
print(concurrent.futures.ThreadPoolExecutor().submit(calls).result() == [deep] * 6)
"""


@pytest.fixture(scope="module")
def store(shared_world):
    return shared_world.store()


@pytest.fixture
def host(world):
    """A host without a server, which the first client starts."""
    return world.host("own", variables={"CFGSTORE_CFGSTORED": str(BUILD / "cfgstored"), "FLAG": FLAG})


def tls_store(world):
    """Returns the URL of a store, and the file of its CA."""
    return world.store(*world.certificate_port()[:3]).url, str(world.dir / "certificates/ca.crt")


@pytest.mark.parametrize("mode", ["immutable", "refcounted"])
def test_a_small_fiber_starts_a_store_and_makes_every_kind_of_call(host, mode):
    assert json.loads(host.php(PHP_CALLS, f"cfgstore.value_mode={mode}", *SMALL_FIBER)) == [True, [2, 1, 1], True]


def test_a_small_fiber_uses_tls(world, host):
    url, ca_file = tls_store(world)
    code = f"""(new Fiber(function () {{
        $config = new Cfgstore\\Client(endpoints: '{url}', caFile: '{ca_file}');
        foreach ($config->watch('k', fromRevision: $config->put('k', 'new')) as $change) break;
        echo $change->value, $config->get('k');
    }}))->start();"""
    assert host.php(code, *SMALL_FIBER) == "newnew"


@pytest.mark.parametrize("address", ["autostart", "embedded", "https"])
def test_a_small_python_thread_makes_every_kind_of_call(world, host, address):
    options = {"autostart": {}, "embedded": {"address": f"embedded:{world.dir}/inside"}}.get(address)
    options = dict(zip(["address", "ca_file"], tls_store(world), strict=True)) if options is None else options
    env = host.env(KEYRING=KEYRING)
    assert run(sys.executable, "-c", PYTHON_CALLS, json.dumps(options), env=env).stdout == "True\n"


@pytest.mark.parametrize("address", ["autostart", "https"])
def test_a_small_c_thread_makes_every_kind_of_call(world, host, address):
    program, library = world.dir / "small_stack", (f"-I{BUILD}", f"-L{BUILD}", "-lcfgstore", f"-Wl,-rpath,{BUILD}")
    run("cc", "-o", program, ROOT / "tests/operations/platforms/small_stack.c", *library, "-lpthread")
    output = run(program, *(tls_store(world) if address == "https" else [""]), env=host.env()).stdout
    assert output.strip().removeprefix('{"a":' * 510).removesuffix("}" * 510) in ('{"x":1,"y":2}', '{"y":2,"x":1}')


def test_a_signal_handler_may_exit_while_a_call_waits(world, store):
    """`exit()` frees the thread's values, and the handler runs on the library's spare stack."""
    code = """import cfgstore, ctypes, signal
libc = ctypes.CDLL(None)
libc.signal(signal.SIGALRM, libc.exit)
config = cfgstore.open(prefix="/shop/")
config.put("started", True)
signal.setitimer(signal.ITIMER_REAL, 0.15)
config.lock("held", wait=3600)"""
    with python(world, store).lock("held", ttl=3600):
        assert run(sys.executable, "-c", code, env=store.env(), check=False).returncode == signal.SIGALRM


def nested(levels, value=1):
    for _ in range(levels):
        value = [value]
    return value


def test_php_reads_the_deepest_value_that_python_can_write(world, store):
    config = python(world, store)
    config.put("deep", nested(512))
    shared = nested(300, "x" * 100_000)
    for write in config.put, config.set, config.put_job, config.transaction().put:
        for value in nested(513), [shared, nested(300, shared)]:
            with pytest.raises(cfgstore.InvalidArgument, match="deeper than 512 levels"):
                write("deep", value)
    code = """$config = new Cfgstore\\Client('/shop/'); $shared = nested(300, str_repeat('x', 100000));
        echo json_encode($config->get('deep') === nested(512, 1, 0)), ' ';
        echo refusal(fn () => $config->put('deep', [$shared, nested(300, $shared)]))::class;"""
    assert store.php(PHP_HELPERS + code) == "true Cfgstore\\Exception\\EncodingException"


def test_python_refuses_shared_parts_that_expand_beyond_the_limit(world, store):
    config, lists, dicts = python(world, store), 1, 1
    for _ in range(30):
        lists, dicts = [lists, lists], {"a": dicts, "b": (dicts,)}
    for value in lists, dicts, [[0] * 2**15] * 2**15, ["x" * 2**20] * 2**20:
        with pytest.raises(cfgstore.TooLarge, match="exceeds 256 MiB"):
            config.put("large", value)


def test_php_refuses_shared_parts_that_expand_beyond_the_limit(store):
    code = """$config = new Cfgstore\\Client;
        for ($lists = $objects = 1, $i = 0; $i < 30; $i++) {
            [$lists, $objects] = [[$lists, $lists], (object) ['a' => $objects, 'b' => [$objects]]];
        }
        $wide = array_fill(0, 2**15, array_fill(0, 2**15, 0));
        foreach ([$lists, $objects, $wide, array_fill(0, 2**15, str_repeat('x', 2**20))] as $value) {
            $error = refusal(fn () => $config->put('large', $value));
            echo $error::class, ' ', $error->getMessage(), "\\n";
        }"""
    lines = store.php(PHP_HELPERS + code, "memory_limit=16M").splitlines()
    assert ["TooLargeException" in line and "exceeds 256 MiB" in line for line in lines] == [True] * 4, lines


def test_php_writes_shared_parts_in_full_and_as_they_are_at_that_moment(store):
    code = """class Row implements JsonSerializable {
            function __construct(private object $reused, private int $id) {}
            function jsonSerialize(): mixed { $this->reused->id = $this->id; return [$this->reused]; }
        }
        $config = new Cfgstore\\Client;
        $part = (object) ['id' => 0, 'list' => range(0, 99), 'text' => str_repeat('x', 200)];
        foreach ([fn ($id) => [$part, $id, $part->list], fn ($id) => new Row($part, $id)] as $row) {
            $config->put('shared', $rows = array_map($row, range(1, 500)));
            echo json_encode($config->getBytes('shared') === json_encode($rows));
        }"""
    assert store.php(code) == "truetrue"


def test_a_refusal_names_its_limit_and_quotes_little(world, store):
    config = python(world, store)
    config.put("parts/" + "part/" * 10_000, 1)
    transaction = config.transaction()
    for number in range(129):
        transaction.put(f"key{number}", 1)
    for call, limit in [
        (lambda: config.put("k" * 60_000, "x" * 1_600_000), "--max-request-bytes, by default 1.5 MiB"),
        (lambda: config.put("k", "x" * 3_000_000), "--max-request-bytes, by default 1.5 MiB"),
        (transaction.commit, "--max-txn-ops, by default 128"),
        (lambda: config.tree("parts/"), "more than 64 parts"),
    ]:
        with pytest.raises(cfgstore.TooLarge, match=limit) as raised:
            call()
        assert len(str(raised.value)) < 500
    code = """foreach ([nested(500, NAN), [str_repeat('k', 100000) => NAN]] as $value) {
        echo refusal(fn () => (new Cfgstore\\Client)->put('k', $value))->getMessage(), "\\n";
    }"""
    lines = store.php(PHP_HELPERS + code).splitlines()
    assert ["INF and NAN" in line and len(line) < 200 for line in lines] == [True] * 2, lines
