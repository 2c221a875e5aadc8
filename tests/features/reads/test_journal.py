"""Small writes reach readers through the mirror's journal, and the files follow for those who know no journal."""

import base64
import struct

import pytest
from harness import eventually
from harness.jobs import Job

# It describes the mirror right after each of some writes: its word of the journal, and the revision of its files.
AFTER_EACH = """array_map(function ($n) use ($c) {
    $revision = %s;
    do {
        $words = unpack('Pfiles/x8/Pjournal', file_get_contents("%s/control", offset: 64, length: 24));
        $file = @file_get_contents("%s/" . ($words['files'] >> 1) . '.snap');
    } while (!$file);
    return ['has_record' => ($words['journal'] & 0xffff) > 0, 'lag' => $revision - unpack('P', $file, 64)[1]];
}, range(1, 100))""".replace("\n", " ")


@pytest.fixture(params=["store", "agent"])
def host(request, world):
    host = world.store() if request.param == "store" else world.agent(world.cluster(1))
    host.php("$c = new Cfgstore\\Client; $c->get('/k', 0); $c->put('/k', 0);")
    return host


def after_each(job, host, write):
    return job(AFTER_EACH % (write, host.dir / "mirror", host.dir / "mirror"))


def files_revision(host):
    (word,) = struct.unpack_from("<Q", (host.dir / "mirror/control").read_bytes(), 64)
    return struct.unpack_from("<q", (host.dir / f"mirror/{word >> 1}.snap").read_bytes(), 64)[0]


def test_a_write_is_answered_from_the_journal_and_the_files_follow(world, host):
    writer, reader = Job(world, host), Job(world, host)
    assert any(state["has_record"] for state in after_each(writer, host, "$c->put('/k', $n)"))

    for number in range(20):
        revision = writer(f"$c->put('/list/{number}', {number})")
        assert reader(f"[$c->get('/list/{number}'), count($c->all('/list/'))]") == [number, number + 1]
    eventually(lambda: files_revision(host) == revision)


@pytest.mark.parametrize("write", ["$c->put('/flags/beta', $n % 2 == 0)", "$c->put('/shop/prod/env/PORT', \"$n\")"])
def test_flags_and_variables_go_straight_to_the_files(world, host, write):
    assert after_each(Job(world, host), host, write) == [{"has_record": False, "lag": 0}] * 100


def test_a_write_without_frames_is_answered_from_the_files(world, host):
    writer = Job(world, host)
    key = base64.b64encode(b"/old").decode()
    for number in range(30):
        writer.send(f"$c->put('/k', {number})")
        revision = int(host.call("kv/put", {"key": key, "value": key})["header"]["revision"])
        assert files_revision(host) >= revision
        writer.process.stdout.readline()


def test_a_killed_server_takes_no_write_back(world, host):
    job = Job(world, host, "cfgstore.autostart=0")
    job("[$c->put('/k', 1), $c->put('/k', 2)]")
    host.kill()
    assert Job(world, host, "cfgstore.autostart=0")("$c->get('/k')") == 2

    host.start()
    assert job("[$c->get('/k'), $c->put('/k', 3), $c->get('/k')]")[::2] == [2, 3]
