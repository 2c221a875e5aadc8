"""Idle PHP processes keep no outdated copy of the mirror, and busy ones keep their revision."""

import os
import resource
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from harness import Fpm, Host, World, eventually, fpm, is_readable

VALUE_BYTES = 200_000
KEYS = 5


@pytest.fixture
def store(world: World) -> Host:
    host = world.store()
    rewrite(host, "a")
    return host


def rewrite(store: Host, letter: str) -> None:
    """Each of these puts writes a new base."""
    value = f"str_repeat('{letter}', {VALUE_BYTES})"
    store.php(f'for ($i = 0; $i < {KEYS}; $i++) (new Cfgstore\\Client)->put("/$i", {value});')


def outdated(pid: int) -> list[bool]:
    """Tells for each removed generation that a process has mapped whether its memory has been freed."""
    found = []
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        if line.endswith(".snap (deleted)"):
            inode = int(line.split()[4])
            files = (descriptor.stat() for descriptor in Path(f"/proc/{pid}/fd").iterdir())
            found.append(any(file.st_ino == inode and file.st_size == 1 for file in files))
    return found


def expect_freed(*pids: int) -> None:
    eventually(lambda: all(outdated(pid) == [True] for pid in pids), "the freeing of the outdated copy")


def pool(world: World, store: Host, workers: int) -> Fpm:
    return Fpm(world, f"cfgstore.data_dir={store.dir}", "cfgstore.timeout=60", workers=workers)


def page(world: World, code: str) -> Path:
    file = world.dir / f"page{next(world.numbers)}.php"
    file.write_text(f"<?php $c = new Cfgstore\\Client; {code}")
    return file


def pausing_request(world: World, php: Fpm):
    """Begins a request that reads, and reads another key once the returned function is called."""
    began, go_on = (world.dir / f"signal{next(world.numbers)}" for _ in range(2))
    code = f"""$c->get('/0'); file_put_contents('{began}', getmypid());
        while (!file_exists('{go_on}')) usleep(2000);
        echo $c->get('/1')[0];"""
    connection = fpm.send(php.address, page(world, code))
    eventually(lambda: began.exists() and began.read_text())

    def finish() -> str:
        go_on.touch()
        return fpm.receive(connection)[1]

    return int(began.read_text()), finish


class Script:
    """A command-line script in which `pause()` prints a word and sleeps until `step()`."""

    def __init__(self, world: World, store: Host, code: str) -> None:
        start = r"""function pause($word) { echo "$word\n"; fgets(STDIN); } $c = new Cfgstore\Client;"""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        self.process = world.spawn(*store.php_command(start + code), env=store.env(), **pipes)
        world.enter_context(self.process.stdin)
        world.enter_context(self.process.stdout)

    def word(self) -> str:
        assert is_readable(self.process.stdout), self.process.log()
        return self.process.stdout.readline().decode().strip()

    def step(self) -> str:
        self.process.stdin.write(b"\n")
        return self.word()


def test_idle_workers_keep_no_outdated_copy(world: World, store: Host) -> None:
    php, requests = pool(world, store, 4), []
    for letter in "bcde":
        # A request that still runs makes the next one go to another worker.
        requests.append(pausing_request(world, php))
        rewrite(store, letter)
    assert [finish() for _, finish in requests] == list("abcd")
    expect_freed(*(pid for pid, _ in requests))
    requests = [pausing_request(world, php) for _ in range(4)]
    assert [finish() for _, finish in requests] == list("eeee")


def test_a_running_release_keeps_no_outdated_copy(world: World, store: Host) -> None:
    propose = "$c->changeSet($c->transaction()->put('/new', 'candidate')->propose('A test'))"
    store.php(f"$c = new Cfgstore\\Client; {propose}->release(['100%'], manual: true);")
    php, script = pool(world, store, 1), page(world, "echo $c->get('/new', 'stable'), ' ', getmypid();")
    # The second request at a revision must find the release too, although the first has dropped its steps.
    eventually(lambda: all(php.respond(script)[1].startswith("candidate") for _ in range(2)))
    pid = php.respond(script)[1].split()[1]
    rewrite(store, "b")
    expect_freed(int(pid))


def test_a_killed_request_releases_the_copy_that_it_shared(world: World, store: Host) -> None:
    php = pool(world, store, 2)
    (idle, finish), (victim, lose) = pausing_request(world, php), pausing_request(world, php)
    assert finish() == "a"
    rewrite(store, "b")
    assert outdated(idle) == [False]
    os.kill(victim, signal.SIGKILL)
    assert lose() == ""
    expect_freed(idle)


def test_a_sleeping_script_keeps_no_outdated_copy(world: World, store: Host) -> None:
    script = Script(world, store, "pause($c->get('/0')[0]); pause($c->status()->keys); pause($c->get('/0')[0]);")
    assert script.word() == "a"
    for letter, word in ("b", str(KEYS)), ("c", "c"):
        rewrite(store, letter)
        expect_freed(script.process.pid)
        assert script.step() == word


def test_a_script_without_free_descriptors_reads_after_its_copy_was_freed(world: World, store: Host) -> None:
    read = "pause($c->get('/0')[0]);"
    exhausted = f"while ($files[] = @fopen('/dev/null', 'r')); {read}"
    script = Script(world, store, f"{read} {exhausted * 2} $files = []; $c->sync(); {read}")
    assert script.word() == "a"
    resource.prlimit(script.process.pid, resource.RLIMIT_NOFILE, (64, 64))
    rewrite(store, "b")
    expect_freed(script.process.pid)
    assert script.step() == "b"
    rewrite(store, "c")
    assert [script.step(), script.step()] == ["b", "c"]


@pytest.mark.parametrize("begin", ["", "$c->pin();"])
def test_a_watch_goes_on_after_history_was_lost_while_idle(world: World, begin: str) -> None:
    store = world.store()
    store.ctl("put", "/k", "1")
    code = f"""{begin} pause($c->get('/k'));
        for (;;) try {{ $watch = $c->subscribe('/k'); pause('open'); pause($watch->next(60)->value); }}
        catch (Cfgstore\\Exception\\CompactedException) {{ pause('lost'); }}"""
    script = Script(world, store, code)
    assert script.word() == "1"

    def compact() -> None:
        store.ctl("compact", store.php("$c = new Cfgstore\\Client; $c->put('/k', 2); echo $c->put('/k', 3);"))

    def replace() -> None:
        store.stop()
        shutil.rmtree(store.dir)
        store.start()

    compact()
    assert [script.step() for _ in range(3)] == ["open", "3", "open"]
    store.ctl("put", "/k", "4")
    assert script.step() == "4"

    # Only one watch fails for the replaced store. The next one compares the key with the new store's.
    replace()
    store.ctl("put", "/k", "5")
    assert [script.step() for _ in range(4)] == ["open", "lost", "open", "5"]


@pytest.mark.parametrize(
    ("begin", "end"),
    [
        ("$c->pin(); $r = $c;", "$c->unpin();"),
        ("$r = $c->view();", "$r = null;"),
        ("$c->beginRequest(); $c->has('/0'); $r = $c;", "$c->endRequest();"),
    ],
)
def test_a_script_keeps_its_revision_while_it_needs_it(world: World, store: Host, begin: str, end: str) -> None:
    script = Script(world, store, f"{begin} pause('held'); $old = $r->get('/1')[0]; {end} pause($old);")
    assert script.word() == "held"
    rewrite(store, "b")
    assert outdated(script.process.pid) == [False]
    assert script.step() == "a"
    expect_freed(script.process.pid)


@pytest.mark.parametrize("keeper", ["=== 0", "!== 0"], ids=["child", "parent"])
def test_a_view_survives_its_end_in_the_other_process_of_a_fork(world: World, store: Host, keeper: str) -> None:
    code = f"""$view = $c->view(); [$waits, $tells] = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0);
        if (pcntl_fork() {keeper}) {{
            fgets($waits); pause(getmypid()); $old = $view->get('/1')[0]; $view = null; pause($old);
        }} else {{
            $view = null; fwrite($tells, "\\n"); sleep(3600);
        }}"""
    script = Script(world, store, code)
    pid = int(script.word())
    rewrite(store, "b")
    assert script.step() == "a"
    expect_freed(pid)


@pytest.mark.root
def test_a_worker_follows_the_rules_of_a_new_data_directory(world: World) -> None:
    world.dir.chmod(0o755)
    member = world.store("--listen-client-urls", "http://127.0.0.1:0")
    member.ctl("role", "add", "web")
    member.ctl("role", "grant-permission", "web", "read", "--prefix", "/")
    agent = world.host("agent")
    php = Fpm(world, f"cfgstore.endpoints={agent.socket}", workers=1, config="user = www-data")
    script = page(world, "try { echo $c->get('/k'); } catch (Exception $error) { echo $error::class; }")
    for number, rule in enumerate(["user:www-data", "group:www-data", "user:nobody", "user:www-data", ""]):
        member.ctl("put", "/k", number)
        agent.flags = ["--endpoints", member.url, *([f"--local-access={rule}=web"] if rule else [])]
        agent.start()
        expected = str(number) if "www-data" in rule else "Cfgstore\\Exception\\AccessDeniedException"
        eventually(lambda expected=expected: php.respond(script)[1] == expected, f"{expected} under the rule {rule}")
        agent.stop()
        shutil.rmtree(agent.dir)
        assert "www-data" not in rule or php.respond(script)[1] == expected


def test_each_prefix_learns_once_what_has_changed_in_lost_history(world: World) -> None:
    store = world.store()
    store.ctl("put", "/a", "1")
    code = """pause($c->get('/a'));
        foreach (['/a', '/b'] as $key) {
            pause($c->subscribe($key)->next(60)->type->value);
            $c->put($key, 'next');
            pause($c->subscribe($key)->next(60)->value);
        }"""
    script = Script(world, store, code)
    assert script.word() == "1"
    writes = "$c = new Cfgstore\\Client; $c->delete('/a'); $c->put('/b', 2); echo $c->put('/b', 3);"
    store.ctl("compact", store.php(writes))
    assert [script.step() for _ in range(4)] == ["delete", "next", "put", "next"]
