"""Warnings and errors in a container that does not start with `cfgctl entrypoint`, and its console."""

import os
import re
import subprocess

import harness
import pytest
from harness import BUILD

READ = "try { echo (new Cfgstore\\Client())->get('a', 'none'); } catch (Exception $e) { echo $e->getMessage(); }"
POD = {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}
USER = "setpriv", "--reuid=1234", "--regid=5678", "--clear-groups"


@pytest.fixture
def build(world):
    """The programs, where every user can reach them."""
    world.dir.chmod(0o755)
    (folder := world.dir / "build").mkdir()
    harness.run("mount", "--bind", BUILD, folder)
    world.callback(harness.run, "umount", "--lazy", folder)
    return folder


@pytest.mark.isolated
def test_a_volume_that_cannot_be_used_has_a_possible_remedy(world, build):
    host = world.host("volume", build=build, variables=POD)
    php = host.php_command(READ, "cfgstore.autostart=1", f"cfgstore.cfgstored={build}/cfgstored")
    host.dir.mkdir()
    for mode in 0o700, 0o755:
        host.dir.chmod(mode)
        assert "cfgctl entrypoint" in harness.run(*USER, *php, env=host.env()).stdout
        assert "chown -R 1234" in harness.run(*USER, build / "cfgstored", env=host.env(), check=False).stderr
    host.dir.chmod(0o777)
    host.start()
    assert "cfgctl entrypoint" in harness.run(*USER, *php, env=host.env()).stdout
    second = "unshare", "--mount", "sh", "-ec", 'mount -t tmpfs none /dev/shm; exec "$@"', "sh"
    assert "cfgctl entrypoint" in harness.run(*second, *php, env=host.env()).stdout
    os.lchown(host.dir / "mirror", 1234, 5678)
    assert "cfgctl entrypoint" in host.php(READ)


@pytest.mark.isolated
def test_a_mounted_secret_has_a_possible_remedy(world, build):
    secret = world.dir / "secret"
    harness.run(build / "cfgctl", f"--keyring={secret}", "keys", "new", "--pattern=/secret/*")
    (own := world.dir / "own").mkdir()
    os.chown(own, 1234, 5678)

    def errors(program, *arguments, **more):
        env = harness.environment(CFGSTORE_DATA_DIR=str(own), **POD, **more)
        return harness.run(*USER, build / program, *arguments, env=env, check=False).stderr

    keyring = "cfgctl", f"--keyring={secret}", "keys", "list"
    port, tls = harness.free_port(), (f"--cert-file={secret}", f"--key-file={secret}")
    for message in (
        errors(*keyring),
        errors("cfgstored", CFGSTORE_JOIN_TOKEN_FILE=str(secret)),
        errors("cfgstored", f"--master-key-file={secret}"),
        errors("cfgstored", f"--endpoints=http://127.0.0.1:{port}", "--user=a", f"--password-file={secret}"),
        errors("cfgstored", "--listen-client-urls=https://127.0.0.1:0", *tls),
    ):
        assert "fsGroup: 5678" in message and "owner 1234" in message
    secret.chmod(0o644)
    assert "defaultMode: 0440" in errors(*keyring)
    secret.chmod(0o440)
    os.chown(secret, 0, 5678)
    assert not errors(*keyring)


@pytest.mark.isolated
def test_the_console_keeps_its_guards_behind_a_published_port(world):
    command = BUILD / "cfgctl", "ui", "--no-open", "--listen=0.0.0.0:0"
    ui = world.spawn(*command, env=world.store().env(), stdout=subprocess.PIPE, text=True)
    port, code = re.search(r"http://127\.0\.0\.1:(\d+)/#code=(\S+)", ui.stdout.readline()).groups()

    def post(path, host="localhost:1234"):
        headers = {"Host": host, "Origin": f"http://{host}", "Content-Type": "application/json"}
        return harness.request("POST", f"http://127.0.0.2:{port}{path}", {"code": code}, headers).status

    assert post("/v3/kv/range") == 401
    assert [post("/console/session", f"{name}:{port}") for name in ("example.org", "0.0.0.0")] == [421, 421]
    assert [post("/console/session") for _ in range(2)] == [200, 401]
