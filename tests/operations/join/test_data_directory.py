"""Every file of a data directory has an owner, which decides whether it survives a switch."""

import re

from harness import ROOT, eventually, run

from operations.join.joining import add_host, add_member, create

TABLE = re.findall(r'(Store|Host) \w+ "([^"]+)"', (ROOT / "core/os/src/data_dir/mod.rs").read_text())


def owners(directory):
    """Fails on a file that the table lacks."""
    found = {}
    for path in directory.iterdir():
        name = re.sub(r"\.(tmp|new)$", "", path.name)
        rows = [owner for owner, known in TABLE if name == known or known.endswith("-") and name.startswith(known)]
        assert rows, f"add {path.name} to core/os/src/data_dir/mod.rs"
        found[name] = rows[0]
    return found


def test_every_file_in_use_has_an_owner(world):
    flags = "--on-change=/shop/=/bin/true", "--local-access=user:65534=shop"
    world.dir.chmod(0o755)
    a = create(world.store(*flags))
    (world.dir / ".env").write_text("DB_PASSWORD=hunter2-hunter2\n")
    a.ctl("env", "import", "shop/prod", world.dir / ".env")
    b = add_member(a, world.store())
    web = add_host(a, world.store(), "--env=shop/prod", "--prefix=/")
    a.ctl("lease", "grant", "3600")
    for host in a, web:
        host.ctl("put", "/shop/n", "1")
        host.ctl("lock", "/shop/job", "--", "true")
        host.ctl("service", "register", "shop", "--port=80")
    eventually((a.dir / "hooks").exists)
    with_tls = world.store("--auto-tls", "--listen-client-urls=https://127.0.0.1:0")
    file = a.ctl("backup", "create").strip()
    seen = {}
    for host in with_tls, web, b, a:
        seen |= owners(host.dir)
        host.stop()
        seen |= owners(host.dir)
    try:
        run(world.build / "cfgctl", "--timeout=60", "put", "/autostarted", "1", env=with_tls.env())
    finally:
        run(world.build / "cfgctl", "stop", env=with_tls.env())
    seen |= owners(with_tls.dir)
    assert {"last.keys", "master-keys", "registrations-1", "fixtures", "cfgstored.log"} <= set(seen)

    (a.dir / "last.keys.new").touch()
    a.start().ctl("backup", "restore", file, "--yes")
    assert set(owners(a.dir / "set-aside/1").values()) == {"Store"}
    assert "last.keys" not in owners(a.dir)


def test_a_restore_follows_an_interrupted_switch(world):
    a = world.store()
    a.ctl("put", "/n", "1")
    file = a.ctl("backup", "create").strip()
    a.ctl("put", "/n", "2")
    a.stop()
    (a.dir / "staged/moving").mkdir(parents=True)
    (a.dir / "wal").rename(a.dir / "staged/moving/wal")
    for _ in range(2):
        run(a.build / "cfgctl", "--no-start", "--timeout=0.2", "backup", "restore", file, "--yes", env=a.env())
    assert a.start().ctl("get", "/n") == "1\n"
    assert (a.dir / "set-aside/1/wal").is_dir()
    assert not list((a.dir / "staged").iterdir())
