"""`cfgctl cluster init`, `cfgctl auth init`, and the settings that `--secure` refuses."""

import re

import pytest
from harness import BUILD, ROOT, environment, free_port, run

THREE = "--member=a=10.0.0.1", "--member=b=10.0.0.2", "--member=c=10.0.0.3"


def init(world, *arguments):
    command = 'umask 0; exec "$0" cluster init "$@"'
    return run("sh", "-c", command, BUILD / "cfgctl", *arguments, cwd=world.dir, check=False)


def files(world):
    return {path: path.read_bytes() for path in world.dir.rglob("*") if path.is_file()}


def settings(path):
    return dict(re.findall(r"^(\w+)=(.*)$", path.read_text(), re.MULTILINE))


def test_the_settings_are_those_of_the_packaged_example_and_the_keys_are_private(world):
    assert init(world, *THREE).returncode == 0
    tls, no_token = world.dir / "tls", {"ETCD_INITIAL_CLUSTER_TOKEN": None}
    assert settings(tls / "a.env") | no_token == settings(ROOT / "deploy/systemd/member.env") | no_token
    assert [key.stat().st_mode & 0o777 for key in tls.rglob("*.key")] == [0o600] * 9
    assert [folder.stat().st_mode & 0o777 for folder in (tls, tls / "peer")] == [0o700] * 2


def test_a_repetition_keeps_every_file_and_completes_an_interrupted_run(world):
    init(world, *THREE)
    edited = world.dir / "tls/a.env"
    edited.write_bytes(b"\xef\xbb\xbf" + edited.read_bytes().replace(b"\n", b"\r\n") + b"ETCD_MAX_TXN_OPS=9")
    before = files(world)
    (world.dir / "tls/b.env").unlink()
    assert init(world, *reversed(THREE)).returncode == 0
    assert files(world) == before
    (world.dir / "tls/peer/c.crt").unlink()
    assert init(world, *THREE).returncode == 0
    assert {path.name for path, content in files(world).items() if before[path] != content} == {"c.crt", "c.key"}


def test_bad_arguments_change_nothing(world):
    init(world, *THREE)
    before = files(world)
    for arguments, reason in [
        ((*THREE, "--member=d=10.0.0.4"), "--join"),
        (("--join", "--member=a=10.0.0.9"), "not valid for 10.0.0.9"),
        (("--join", "--dir=new", "--member=d=10.0.0.4"), "no authority"),
        (("--dir=new", "--member=a"), "NAME=ADDRESS"),
        (("--dir=new", "--member=a=10.0.0.1:2379"), "without a scheme or a port"),
        (("--dir=new", "--member=a=0.0.0.0"), "others can reach"),
        (("--dir=new", "--member=a=10.0.0.1", "--member=b=10.0.0.1"), "same name or address"),
        (("--dir=it's", "--member=a=10.0.0.1"), "without quotes"),
        *((("--dir=new", f"--member={name}=10.0.0.1"), "needs a name") for name in ("ca", "root", "../a", "a b", "")),
    ]:
        done = init(world, *arguments)
        assert done.returncode == 2 and reason in done.stderr, (arguments, done.stderr)
    assert files(world) == before


def test_a_shell_reads_unusual_paths_and_addresses(world):
    assert init(world, "--dir=my $files", "--member-dir=my $files", "--member=a=FD00::1,A.test").returncode == 0
    script = '. ./my*/a.env; . ./my*/cfgctl.sh; ls "$ETCD_KEY_FILE" "$CFGSTORE_KEY" >&2 && echo "$CFGSTORE_ENDPOINTS"'
    assert run("sh", "-ec", script, cwd=world.dir).stdout == "https://[fd00::1]:2379\n"
    assert init(world, "--dir=my $files", "--member=a=FD00::1,A.test").returncode == 0


@pytest.mark.parametrize(("flags", "reason"), [
    ("--listen-client-urls=http://0.0.0.0:PORT", "clients without TLS"),
    ("--listen-client-http-urls=http://0.0.0.0:PORT", "clients without TLS"),
    ("--listen-zookeeper-urls=http://0.0.0.0:PORT", "clients without TLS"),
    ("--listen-consul-urls=http://0.0.0.0:PORT", "clients without TLS"),
    ("--listen-peer-urls=http://127.0.0.1:PORT", "members without TLS"),
    ("--listen-peer-urls=https://127.0.0.1:PORT --peer-auto-tls", "does not verify members"),
    (
        "--listen-peer-urls=https://127.0.0.1:PORT --peer-cert-file=tls/a.crt --peer-key-file=tls/a.key "
        "--peer-trusted-ca-file=tls/ca.crt --trusted-ca-file=tls/ca.crt",
        "accepts the certificates of clients",
    ),
    ("--endpoints=http://127.0.0.1:PORT", "applies only to members"),
])
def test_an_unprotected_port_prevents_the_start(world, flags, reason):
    init(world, THREE[0])
    flags = flags.replace("PORT", str(free_port())).split()
    command = BUILD / "cfgstored", "--data-dir=data", *flags
    done = run(*command, cwd=world.dir, env=environment(ETCD_SECURE="true"), check=False)
    assert done.returncode == 1 and "--secure" in done.stderr and reason in done.stderr, done.stderr


def test_auth_init_keeps_what_exists(world):
    host = world.store("--secure", "--bcrypt-cost=4", "--listen-client-urls=http://127.0.0.1:0")
    assert "is empty" in host.try_ctl("auth", "init", "--with-password", stdin="\n").stderr
    assert "created" in host.ctl("auth", "init", "--with-password", stdin="first\n")
    status = host.ctl("auth", "status")
    assert "already" in host.ctl("auth", "init")
    assert host.ctl("auth", "status") == status
    assert "cfgctl auth init" in host.try_ctl("auth", "disable").stderr
    again = host.try_ctl("auth", "init", "--with-password", stdin="second\n")
    assert again.returncode == 4 and "no password was set" in again.stderr
    run(BUILD / "cfgctl", "--timeout=60", "--endpoints", host.url, "--user=root:first", "user", "list")


def test_auth_init_starts_no_store(world):
    done = run(BUILD / "cfgctl", "--data-dir", world.dir / "none", "--timeout=0.2", "auth", "init", check=False)
    assert done.returncode == 3 and not (world.dir / "none").exists()
