"""A bar is drawn as soon as its step begins, so these tests do not depend on how long the step takes."""

import subprocess

from harness import PATIENCE_SECS, eventually, free_port

CFGCTL = ["cfgctl", "--timeout", str(PATIENCE_SECS)]


def check(store, labels, result, arguments):
    """Runs `arguments(name)` in a terminal, where only the result remains, and in a pipe, which has nothing else."""
    terminal = store.terminal(*CFGCTL, *arguments("terminal"))
    assert terminal.wait() == 0, terminal.text()
    piped = subprocess.run([*CFGCTL, *arguments("pipe")], env=store.env, cwd=store.dir, capture_output=True, check=True)
    for label in labels:
        assert label.encode() in terminal.raw, (label, terminal.raw)
        assert label not in terminal.text() and label.encode() not in piped.stdout, terminal.text()
    assert result in terminal.text() and result in piped.stdout.decode(), terminal.text()
    assert len(terminal.text().splitlines()) == len(piped.stdout.splitlines()), terminal.text()
    assert piped.stderr == b"" and b"\x1b" not in piped.stdout, piped


def test_snapshots_and_migrate(store):
    store.run("put", "a", "1")
    saving = ["Saving the snapshot", "Verifying the snapshot"]
    check(store, saving, "Snapshot saved at", lambda name: ["snapshot", "save", f"{name}.db"])
    restoring = ["Reading the snapshot", "Writing the data directory"]
    check(store, restoring, "Restored pipe.db", lambda name: ["snapshot", "restore", "pipe.db", "--data-dir", name])
    copying = ["Reading the snapshot", "Copying keys [", "] 0/1"]
    check(store, copying, "copied 0 keys", lambda _: ["migrate", "--from", "pipe.db", "--force"])


def test_zookeeper_import(store, world):
    source = f"127.0.0.1:{free_port()}"
    world.store("--listen-zookeeper-urls", f"http://{source}").ctl("put", "/source", "1")
    target = world.store("--listen-zookeeper-urls", "http://127.0.0.1:0")
    target.ctl("put", "/target", "1")
    arguments = ["--endpoints", target.socket, "zookeeper", "import", "--from", source]
    # A member enables its tree in the background, after it has begun to serve.
    eventually(lambda: store.run(*arguments, "--dry-run"))
    check(store, ["Copying nodes", "Looking for changes", "Verifying the copy"], "in sync", lambda _: arguments)


def test_apply_and_export(store):
    (store.dir / "files").mkdir()
    (store.dir / "files/a.json").write_text("1")
    applying = ["Reading files", "Reading the store", "Writing"]
    check(store, applying, "revision", lambda name: ["apply", "--folder", "files", "--prefix", f"/{name}/"])
    exporting = ["Reading the store", "Writing files"]
    check(store, exporting, "1", lambda name: ["export", "--prefix", "/pipe/", "--output", name])


def test_a_bar_moves_while_the_command_waits(store, world):
    host = world.store()
    host.pause()
    terminal = store.terminal(*CFGCTL, "--endpoints", host.socket, "snapshot", "save", "saved.db", columns=20)
    for frame in "|/":
        terminal.wait_for(f"{frame} Saving")
    host.resume()
    assert terminal.wait() == 0
    assert terminal.text().replace("\n", "") == "Snapshot saved at saved.db"


def test_an_error_erases_the_bar(store):
    terminal = store.terminal("cfgctl", "snapshot", "restore", "missing.db", "--data-dir", "new")
    assert terminal.wait() != 0
    assert b"Reading the snapshot" in terminal.raw
    assert terminal.text().startswith("cfgctl: ") and "Reading" not in terminal.text(), terminal.text()


def test_json_and_dumb_terminals_get_no_bar(store):
    store.run("put", "a", "1")
    for options, name in [(["--json"], "xterm"), ([], "dumb")]:
        terminal = store.terminal(*CFGCTL, *options, "snapshot", "save", name, env={"TERM": name})
        assert terminal.wait() == 0
        assert terminal.raw.count(b"\r") == 1 and b"\x1b" not in terminal.raw, terminal.raw
