"""What users do on a machine that has cfgstore: the first examples, php-fpm, cron, and load during an upgrade."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from guides.pages import Failed, example
from harness import fpm
from operations.packages.machine import LIMIT_SECONDS, Machine

DATABASE = '{"host":"db1","port":5432}'
CLIENT = "<?php $config = new Cfgstore\\Client(timeout: 60);"
CMAKE = """cmake_minimum_required(VERSION 3.16)
project(example C)
find_package(cfgstore REQUIRED)
add_executable(example example.c)
target_link_libraries(example cfgstore::cfgstore)
add_executable(static example.c)
target_link_libraries(static cfgstore::static)
"""
PYTHON_WATCH_AND_LOCK = """
with config.lock("python"):
    changes = config.watch("watched")
    config.put("watched", 1)
    print(next(changes).key)
"""


def request(machine: Machine, script: str) -> str:
    """Returns what a script prints in php-fpm, with its errors."""
    name = f"/srv/{threading.get_ident()}.php"
    machine.write(name, script)
    settings = "display_errors=1\nhtml_errors=0\nopcache.enable=0"
    try:
        address = max(machine.path("/run/php").glob("php?.*-fpm.sock"), default="/missing")
        connection = fpm.send(address, name, PHP_VALUE=settings)
        connection.settimeout(LIMIT_SECONDS)
        return fpm.receive(connection)[1].strip()
    except OSError as error:
        return f"no response from php-fpm: {error}"


def expect(machine: Machine, script: str, expected: str) -> None:
    if (printed := request(machine, script)) != expected:
        raise Failed(f"php-fpm ran:\n{script}\n--- expected\n{expected}\n--- printed\n{printed}")


def php_example(machine: Machine) -> None:
    expect(machine, example("php"), "db1")


def php_reads(machine: Machine, host: str = "db1") -> None:
    expect(machine, f"{CLIENT} echo $config->get('/shop/database')['host'];", host)


def python_example(machine: Machine, python: str, host: str = "db1") -> None:
    machine.write("/tmp/example.py", example("python") + PYTHON_WATCH_AND_LOCK)
    machine.run(f"{python} /tmp/example.py", f"{host}\n…watched")


def c_example(machine: Machine, prefix: str | None = None, *, links_statically: bool = True) -> None:
    """Builds /tmp/c/example with pkg-config, and a shared and a static one with CMake."""
    targets = ["example", "static"] if links_statically else ["example"]
    machine.run("rm -rf c; mkdir c")
    machine.write("/tmp/c/example.c", example("c"))
    machine.write("/tmp/c/CMakeLists.txt", CMAKE)
    paths = f"export PKG_CONFIG_PATH={prefix}/lib/pkgconfig CMAKE_PREFIX_PATH={prefix}" if prefix else ""
    machine.run(
        f"""{paths}
        cd c
        cc -Wall -Werror example.c -o example $(pkg-config --cflags --libs cfgstore) \
            {f"-Wl,-rpath,{prefix}/lib" if prefix else ""}
        cmake -B build >/dev/null; cmake --build build --target {" ".join(targets)} >/dev/null
        ./example; {"; ".join(f"build/{target}" for target in targets)}""",
        "\n".join([DATABASE] * (1 + len(targets))),
    )


def cfgctl_commands(machine: Machine, cfgctl: str = "cfgctl") -> None:
    machine.run(
        f"""revision=$({cfgctl} put /root/key '"from root"' | tr -cd 0-9)
        {cfgctl} get /root/key
        {cfgctl} watch /root/key --from-revision "$revision" --max-changes 1 | grep -c 'from root'
        {cfgctl} lock job -- echo locked
        yes '' 2>/dev/null | {cfgctl} ui --no-open | grep -m1 -o 'The console'""",
        '"from root"\n1\nlocked\nThe console',
    )


def shared_store(machine: Machine, *, has_cron: bool) -> None:
    """php-fpm, root and a cron job of www-data read each other's writes."""
    machine.run("cfgctl get /shop/database", DATABASE)
    cfgctl_commands(machine)
    machine.write("/srv/job.php", f"{CLIENT} $config->put('/cron', $config->get('/root/key'));")
    job = "php /srv/job.php >/tmp/job.log 2>&1; echo done >>/tmp/job.log"
    if has_cron:
        machine.run(f"echo '@reboot www-data {job}' >/etc/cron.d/job; rm -f /run/crond.reboot; service cron restart")
    else:
        machine.run(f"runuser -u www-data -- sh -c '{job}'")
    machine.wait("grep done job.log")
    machine.run("cat job.log", "done")
    expect(machine, f"{CLIENT} echo $config->get('/cron');", "from root")
    machine.refuse("runuser -u nobody cfgctl get /shop/database", "/var/lib/cfgstore")


def under_load(machine: Machine, change: Callable[[], object]) -> str:
    """Makes a change while php-fpm writes, reads and serves one long request. No request may fail."""
    results = {"write": [], "read": []}
    has_ended = threading.Event()

    def repeat(kind: str, script: str) -> None:
        while not has_ended.is_set():
            results[kind].append(request(machine, script.replace("NUMBER", str(len(results[kind])))))
            time.sleep(0.005)

    def wait_for_more() -> None:
        wanted = {kind: len(found) + 20 for kind, found in results.items()}
        deadline = time.monotonic() + LIMIT_SECONDS
        while any(len(results[kind]) < count for kind, count in wanted.items()):
            if time.monotonic() > deadline:
                raise Failed(f"the load does not advance: {[found[-1:] for found in results.values()]}")
            time.sleep(0.05)

    long = "<?php touch('/tmp/began'); while (!file_exists('/tmp/end')) { usleep(20000); } echo 'completed';"
    with ThreadPoolExecutor() as pool:
        try:
            long_request = pool.submit(request, machine, long)
            pool.submit(repeat, "write", f"{CLIENT} $config->put('/load/NUMBER', NUMBER); echo 'ok';")
            pool.submit(repeat, "read", f"{CLIENT} echo $config->getInt('/shop/database.port') == 5432 ? 'ok' : 'no';")
            machine.wait("test -e began")
            wait_for_more()
            change()
            wait_for_more()
        finally:
            has_ended.set()
            machine.write("/tmp/end", "")
    if long_request.result() != "completed":
        raise Failed(f"a running request was ended: {long_request.result()!r}")
    for kind, found in results.items():
        if failed := [result for result in found if result != "ok"]:
            raise Failed(f"{len(failed)} of {len(found)} {kind}s failed, the first with: {failed[0]}")
    writes = len(results["write"])
    stored = machine.run("cfgctl get --prefix /load/ --keys-only").split()
    if sorted(stored) != sorted(f"/load/{number}" for number in range(writes)):
        raise Failed(f"{writes} writes were acknowledged, and {len(stored)} are stored")
    return f"{writes} writes and {len(results['read'])} reads during the upgrade, none failed or lost"
