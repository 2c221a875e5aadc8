"""Completion in bash, zsh and fish, with the scripts that the packages install."""

import socket
import subprocess

from harness import BUILD

FILES = {
    "bash": "bash-completion/completions/cfgctl",
    "zsh": "zsh/site-functions/_cfgctl",
    "fish": "fish/vendor_completions.d/cfgctl.fish",
}
# Each of these is the only key that begins with its first three characters.
AWKWARD = [
    "/k1 two words",
    "/k2'single\"double",
    "/k3$(touch ran)`touch ran`;touch ran",
    "/k4:colon=equals",
    "/k5*?[a]{b,c}\\!#~&|<>",
    "/k6é",
]


class Shell:
    """An interactive shell that has loaded the completion from the folder `share` of the store."""

    def __init__(self, store, name, env=None):
        share = store.dir / "share"
        show = store.dir / "show"
        show.write_text("#!/bin/sh\nshift\nprintf '<%s>' \"$@\" >shown.new\nmv shown.new shown\n")
        show.chmod(0o755)
        self.shown = store.dir / "shown"
        zsh = f"bindkey -e; fpath=({share}/zsh/site-functions $fpath); autoload compinit; compinit -uD"
        command, setup = {
            "bash": (["bash", "--norc", "-i"], f"source {share / FILES[name]}"),
            "zsh": (["zsh", "-fi"], zsh),
            "fish": (["fish", "--no-config", "-i"], f"set fish_autosuggestion_enabled 0; source {share / FILES[name]}"),
        }[name]
        self.terminal = store.terminal(*command, env=env)
        self.terminal.send(f"{setup}; echo is''ready\r")
        self.terminal.wait_for("isready")

    def words(self, keys):
        """Types `keys` after `cfgctl`, and returns the arguments that a program receives from that line."""
        self.shown.unlink(missing_ok=True)
        # Ctrl-A moves to the start of the line.
        self.terminal.send(f"cfgctl {keys}\x01./show \r")
        self.terminal.wait_until(self.shown.exists, f"the result of {keys!r}")
        return self.shown.read_text()

    def expect(self, keys, expected):
        """Completion gives up after a moment, so on a busy machine a user has to press the key again."""
        for _ in range(20):
            if (words := self.words(keys)) == expected:
                return
        raise AssertionError(f"{keys!r} gave {words!r} instead of {expected!r}:\n{self.terminal.text()}")


def completes(store, name):
    for key in ["/shop/prod/db", "/shop/test/db", "/k7\x1b[31m\n", "plain", *AWKWARD]:
        store.run("put", key, "1")
    (store.dir / "value.json").write_text("1")
    share = store.dir / "share"
    subprocess.run([BUILD / "cfgctl", "--write-manuals", share], check=True)
    assert store.run("completion", name) == (share / FILES[name]).read_text()
    shell = Shell(store, name)
    shell.expect("sear\t--names\tx", "<search><--names-only><x>")
    shell.expect("get /sh\tp\t\tx", "<get></shop/prod/db><x>")
    shell.expect("export --prefix=/sh\t", "<export><--prefix=/shop/>")
    shell.expect("get --layers /a/,/sh\t", "<get><--layers></a/,/shop/>")
    shell.expect("put pl\t@val\t", "<put><plain><@value.json>")
    for key in AWKWARD:
        shell.expect(f"del {key[:3]}\t", f"<del><{key}>")
    shell.expect("get /k1\\ t\t", "<get></k1 two words>")
    shell.expect("get '/k1 t\t", "<get></k1 two words>")
    shell.expect("get /k4:colon=e\t", "<get></k4:colon=equals>")
    shell.expect("get /k7\t", "<get></k7>")
    assert not (store.dir / "ran").exists()

    unused = store.dir / "unused"
    shell = Shell(store, name, env={"CFGSTORE_DATA_DIR": str(unused)})
    shell.expect("get pl\t", "<get><pl>")
    shell.expect("--data-dir ~/data ls pl\t", f"<--data-dir><{store.dir}/data><ls><plain>")
    endpoint = f"--endpoints=unix://{store.dir}/data/cfgstore.sock"
    shell.expect(f"get {endpoint} pl\t", f"<get><{endpoint}><plain>")
    if name != "fish":
        # Ctrl-B moves the cursor back. Only fish hides the words after the cursor from a completion.
        shell.expect(f"get pl {endpoint}" + "\x02" * (len(endpoint) + 1) + "\t", f"<get><plain><{endpoint}>")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        words = shell.words(f"--endpoints {address} --timeout 1000 get pl\t")
        assert words == f"<--endpoints><{address}><--timeout><1000><get><pl>"
    assert shell.words("--data-dir data --user shop get zz\t") == "<--data-dir><data><--user><shop><get><zz>"
    assert b"Password" not in shell.terminal.raw and b"cfgctl:" not in shell.terminal.raw
    assert not unused.exists()


def test_bash(store):
    completes(store, "bash")


def test_zsh(store):
    completes(store, "zsh")


def test_fish(store):
    completes(store, "fish")


def test_every_command_with_a_key_completes_it(store):
    store.run("put", "/shop/db", "1")
    for line in [
        *["get", "put", "set", "unset", "del", "watch", "ls", "tree", "history", "blame", "diff", "rollback"],
        *["search x --prefix", "apply --prefix", "log --prefix", "schema check", "role grant-permission r read"],
        *["edit", "cp", "cp a", "mv", "mv a", "exec --prefix"],
    ]:
        command = [BUILD / "cfgctl", "--complete", "fish", f"cfgctl {line} /shop/", ""]
        attempts = (subprocess.run(command, env=store.env, capture_output=True, check=True).stdout for _ in range(20))
        assert b"/shop/db\t\n" in attempts, line
