"""Tests the files for another platform. scripts/test/test-platforms.sh puts its `php` and its `cc` first in PATH."""

import json
import os
import re
import socket
import struct
import threading
from pathlib import Path

import harness
import pytest
from guides.pages import section
from harness import BUILD, ROOT

pytestmark = pytest.mark.long
PLATFORM = os.environ.get("CFGSTORE_PLATFORM", "")
NATIVE = ROOT / "build/test"
USE = """$config = new Cfgstore\\Client(timeout: 60.0);
    $changes = $config->watch('colour');
    $config->put('colour', 'red');
    $lock = $config->lock('job', ttl: 60.0);
    foreach ($changes as $change) break;
    echo $change->key, ' ', $config->get('colour'), ' ', json_encode($lock->isHeld());"""
USED = "colour red true"
AUTOSTART = "cfgstore.autostart=1", f"cfgstore.cfgstored={BUILD}/cfgstored"


def only_on(*words):
    """Leaves a test out unless the platform's name has all these words."""
    return lambda test: test if all(word in PLATFORM for word in words) else None


def certificates(world, names="127.0.0.1"):
    folder = world.dir / "tls"
    harness.run(BUILD / "cfgctl", "tls", "init", "--dir", folder, "--member", f"m={names}")
    return folder


def tls_flags(tls):
    flags = f"--cert-file={tls}/m.crt", f"--key-file={tls}/m.key", "--listen-client-urls", "https://127.0.0.1:0"
    peer = f"--peer-cert-file={tls}/peer/m.crt", f"--peer-key-file={tls}/peer/m.key"
    return *flags, *peer, f"--peer-trusted-ca-file={tls}/peer/ca.crt"


def recipe(heading):
    """Returns the commands of a Dockerfile's RUN line in the manual."""
    (lines,) = section("docs/other/platforms.md", heading)
    return re.search(r"^RUN --mount=\S+ (.*?[^\\])$", lines, re.MULTILINE | re.DOTALL)[1]


def test_php_fpm_starts_the_store(world):
    host, page = world.host("store"), world.dir / "page.php"
    page.write_text(f"<?php {USE}")
    fpm = harness.Fpm(world, *AUTOSTART, f"cfgstore.data_dir={host.dir}", "zend_extension=opcache", workers=1)
    assert fpm.respond(page)[1] == USED
    assert host.ctl("get", "colour") == '"red"\n'
    counted = r'cfgstore_php_request_duration_seconds_count\{pool="shop"\} 1'
    harness.eventually(lambda: re.search(counted, host.request("GET", "/metrics").body.decode()), "the workers' page")


def test_a_cluster_with_tls_and_both_platforms_survives_each_member(world):
    tls = certificates(world)
    peers = {name: f"https://127.0.0.1:{harness.free_port()}" for name in "abc"}
    flags = "--initial-cluster", ",".join(map("=".join, peers.items())), *tls_flags(tls)
    cluster = harness.Cluster(
        world.host(name, "--name", name, "--listen-peer-urls", url, *flags) for name, url in peers.items()
    ).start()
    web, settings = world.host("web"), (f'cfgstore.endpoints="{cluster.endpoints}"', f"cfgstore.ca_file={tls}/ca.crt")
    assert web.php(USE, *AUTOSTART, *settings) == USED
    for number, member in enumerate(cluster):
        member.kill()
        other = cluster[number - 1]
        harness.eventually(lambda host=other, value=number: host.try_ctl("put", "n", value).returncode == 0, "a put")
        member.build = NATIVE
        member.start()
        assert member.ctl("get", "n") == f"{number}\n"
    read = "echo (new Cfgstore\\Client())->get('n');"
    harness.eventually(lambda: web.php(read, *AUTOSTART, *settings) == "2", "the last value", pause=0.5)


@pytest.mark.parametrize(("source", "target"), [(BUILD, NATIVE), (NATIVE, BUILD)], ids=["from", "to"])
def test_data_backups_and_mirrors_move(world, source, target):
    host, backup = world.host("store", build=source).start(), world.dir / "backup.db"
    for number in range(3):
        host.ctl("put", "größe", json.dumps({"n": -number, "list": ["ä"] * 20_000}, ensure_ascii=False))
    host.ctl("put", "banner", "1", "--ttl", "3600")
    host.ctl("snapshot", "save", backup)

    def content(host):
        return host.ctl("get", "", "--prefix"), host.ctl("get", "größe", "--rev", "3")

    expected, host.build = content(host), target
    host.variables = {"PATH": "/usr/bin"} if target == NATIVE else {}
    assert host.php("echo (new Cfgstore\\Client())->get('größe.n');") == "-2"
    # The log is replayed after a kill, and the checkpoint is read after a stop.
    host.kill()
    assert content(host.start()) == expected
    host.build = source
    assert content(host.restart()) == expected
    restored = world.host("restored", build=target)
    harness.run(target / "cfgctl", "snapshot", "restore", backup, "--data-dir", restored.dir)
    assert restored.start().ctl("get", "", "--prefix") == expected[0]
    assert restored.ctl("history", "größe") == host.ctl("history", "größe")


@pytest.mark.parametrize("address", ["", "embedded:", "https"])
def test_deep_documents_fit_a_small_stack(world, address):
    program, arguments = world.dir / "small_stack", [address and f"embedded:{world.dir}/inside"]
    library = f"-I{BUILD}", f"-L{BUILD}", "-lcfgstore", f"-Wl,-rpath,{BUILD}"
    harness.run("cc", "-o", program, Path(__file__).with_name("small_stack.c"), *library, "-lpthread")
    if address == "https":
        tls = certificates(world)
        arguments = [world.store(*tls_flags(tls)[:4]).url, tls / "ca.crt"]
    env = world.host("own").env(CFGSTORE_CFGSTORED=str(BUILD / "cfgstored"))
    # An emulator needs minutes to merge the document that is too deep. pytest's timeout still ends a hang.
    output = harness.run(BUILD / "run", program, *arguments, env=env, timeout=None).stdout
    assert output.strip().removeprefix('{"a":' * 510).removesuffix("}" * 510) in ('{"x":1,"y":2}', '{"y":2,"x":1}')


def test_deep_documents_fit_a_small_stack_in_php(world):
    """A fiber stands in for a thread of a thread-safe PHP. Encoding is left out: json_encode() needs more too."""
    code = """(new Fiber(function () {
        $nested = fn ($leaf) => str_repeat('{"a":', 511) . $leaf . str_repeat('}', 511);
        $config = new Cfgstore\\Client(layers: ['/own/', '/base/'], merge: true);
        (new Cfgstore\\Client())->putBytes('/base/d', $nested('{"x":1}'));
        $config->putBytes('d', $nested('{"y":2}'));
        for ($inner = $config->get('d'); isset($inner['a']); $inner = $inner['a']);
        echo $inner === ['x' => 1, 'y' => 2] ? 'merged ' : 'different ';
        $config->set('d.b', 1);
        echo count($config->get('d')), count($config->tree('')), count($config->history('d'));
    }))->start();"""
    for mode in "immutable", "refcounted":
        assert world.store().php(code, "fiber.stack_size=128K", f"cfgstore.value_mode={mode}") == "merged 212"


@only_on("aarch64")
def test_pages_of_64_kib(world):
    for file in [*BUILD.glob("*.aarch64"), BUILD / "cfgstore.so", BUILD / "libcfgstore.so.0"]:
        alignments = re.findall(r"LOAD .* (0x\w+)\n", harness.run("readelf", "-lW", file).stdout)
        assert min(int(alignment, 16) for alignment in alignments) >= 65536, file
    host = world.host("store", variables={"QEMU_PAGESIZE": "65536"}).start()
    host.ctl("put", "large", "-", stdin=json.dumps("x" * 300_000))
    assert host.restart().php(f"{USE} echo ' ', strlen($config->get('large'));") == f"{USED} 300000"


def answer_questions(server, name):
    """Knows one address, and no other name."""
    wanted = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"
    while True:
        query, client = server.recvfrom(512)
        question = query[12:query.index(b"\0", 12) + 5]
        is_known, is_address = question.startswith(wanted), question.endswith(b"\0\1\0\1")
        record = b"\xc0\x0c" + struct.pack(">HHIH4B", 1, 1, 5, 4, 127, 0, 0, 1) if is_known and is_address else b""
        head = query[:2] + struct.pack(">5H", 0x8180 if is_known else 0x8183, 1, bool(record), 0, 0)
        server.sendto(head + question + record, client)


@pytest.mark.isolated
def test_the_resolver_completes_a_name_of_kubernetes(world):
    name = "cfgstore-0.cfgstore-members.shop.svc"
    settings = world.dir / "resolv.conf"
    settings.write_text(
        "search shop.svc.cluster.local svc.cluster.local cluster.local\nnameserver 127.0.0.1\noptions ndots:5\n"
    )
    harness.run("mount", "--bind", settings, "/etc/resolv.conf")
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    threading.Thread(target=answer_questions, args=(server, f"{name}.cluster.local"), daemon=True).start()
    tls = certificates(world, name)
    url = world.store(*tls_flags(tls)[:4]).url.replace("127.0.0.1", name)
    assert world.host("web").php(USE, *AUTOSTART, f"cfgstore.endpoints={url}", f"cfgstore.ca_file={tls}/ca.crt") == USED


@only_on("musl", os.uname().machine)
@pytest.mark.isolated
def test_the_recipe_for_alpine_needs_only_musl_and_busybox(world):
    root = world.dir / "root"
    for folder in "bin", "lib", "dev", "proc", "opt", "etc", "var/lib", "usr/local/etc/php/conf.d", "files":
        (root / folder).mkdir(parents=True)
    php, (loader,) = harness.run("php", "-n", "-r", "echo PHP_BINARY;").stdout, Path("/lib").glob("ld-musl-*")
    harness.run("cp", "-L", loader, root / "lib")
    harness.run("cp", "/bin/busybox", php, root / "bin")
    harness.run("cp", *(ROOT / "dist" / PLATFORM).glob("*.tar.gz"), root / "files")
    (root / "etc/passwd").write_text("www-data:x:82:82::/home/www-data:/bin/sh\n")
    (root / "etc/group").write_text("www-data:x:82:\n")
    for folder in "dev", "proc":
        harness.run("mount", "--rbind", f"/{folder}", root / folder)
        world.callback(harness.run, "umount", "--lazy", root / folder)
    env = {"PATH": "/bin:/opt/cfgstore/bin", "PHP_INI_DIR": "/usr/local/etc/php", "PHP_VERSION": "8.2.0"}
    env["PHP_INI_SCAN_DIR"] = "/usr/local/etc/php/conf.d"

    def enter(user, *command):
        return harness.run("/usr/sbin/chroot", f"--userspec={user}:{user}", root, *command, env=env).stdout

    enter(0, "busybox", "--install", "-s", "/bin")
    enter(0, "sh", "-c", recipe("An Alpine image"))
    assert enter(82, "php", "-r", USE) == USED
    assert enter(0, "cfgctl", "get", "colour") == '"red"\n'
    enter(0, "cfgctl", "stop")


@only_on("musl", os.uname().machine)
def test_phpize_installs_the_files(world):
    """PIE runs these commands."""
    source, installed = world.dir / "source", world.dir / "installed"
    source.mkdir()
    harness.run("sh", "-c", f"git archive HEAD php-ext scripts Cargo.toml | tar -x -C {source}", cwd=ROOT)
    configure = "./configure", f"--with-cfgstore-build={ROOT}/build/{PLATFORM}", "--with-cfgstore-server=/usr/local"
    for command in ["phpize"], configure, ["make"], ["make", "install", f"INSTALL_ROOT={installed}"]:
        harness.run(*command, cwd=source / "php-ext")
    (extension,) = installed.rglob("cfgstore.so")
    env = world.host("store").env(CFGSTORE_CFGSTORED=f"{installed}/usr/local/bin/cfgstored")
    assert harness.run("php", "-n", f"-dextension={extension}", "-r", USE, env=env).stdout == USED
