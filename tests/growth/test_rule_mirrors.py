"""A write costs nothing in the mirrors of the access rules that it does not concern."""

import shutil

import harness
import pytest

CLIENT = "$c = new Cfgstore\\Client;"
WRITER, OTHER = 61000, 61001


@pytest.fixture(params=["store", "agent"])
def host(request, world):
    rules = [f"--local-access=user:{user}=site{user}" for user in (WRITER, OTHER)]
    host = world.store(*rules) if request.param == "store" else world.agent(world.cluster(1), *rules)
    for user in WRITER, OTHER:
        host.ctl("role", "add", f"site{user}")
        host.ctl("role", "grant-permission", f"site{user}", "readwrite", "--prefix", f"/{user}/")
        host.ctl("put", f"/{user}/key", '"a value"')
        harness.eventually(lambda user=user: b"a value" in b"".join(files(host, user)))
    return host


def mirror(host, user):
    (link,) = host.dir.glob(f"mirror-for-*-{user}")
    return link


def generation(host, user):
    return int.from_bytes((mirror(host, user) / "control").read_bytes()[64:72], "little") // 2


def files(host, user):
    for path in mirror(host, user).glob("*.snap"):
        try:
            yield path.read_bytes()
        except FileNotFoundError:
            continue


@pytest.mark.root
def test_only_the_mirror_of_the_writer_follows_each_revision(world, host):
    world.dir.chmod(0o755)
    shutil.copy(host.build / "cfgstore.so", world.dir)
    host.build = world.dir
    code = f"""for ($i = 0; $i < 50; $i++) {{
        $lock = $c->lock('/{WRITER}/job');
        if ($i < 25) $c->put('/{WRITER}/key', $i);
        if ($c->get('/{WRITER}/key') !== min($i, 24)) exit(1);
        $lock->release();
    }}
    $c->sync(); echo $c->revision();"""
    command = host.php_command(CLIENT + code, f"cfgstore.endpoints={host.socket}")
    before = generation(host, OTHER)
    done = harness.run("setpriv", f"--reuid={WRITER}", "--clear-groups", *command, env=host.env())
    # A reader that had to ask for its revisions would have updated all mirrors 25 times.
    assert generation(host, OTHER) - before < 25
    assert min(map(len, files(host, WRITER))) == 192, "an empty delta"
    assert host.stop() == 0
    assert max(int.from_bytes(file[64:72], "little") for file in files(host, OTHER)) == int(done.stdout)


def test_a_reader_without_the_rule_and_a_waiting_writer_get_their_revision(host):
    code = CLIENT + "$revision = $c->put('/elsewhere', 1); echo $c->revision() - $revision;"
    assert host.php(code, f"cfgstore.endpoints={host.socket}", f"cfgstore.mirror_dir={mirror(host, OTHER)}") == "0"
    host.ctl("put", "/elsewhere", "2", "--wait")
