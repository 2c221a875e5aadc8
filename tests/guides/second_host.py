"""Follows docs/operate/cluster.md while php-fpm serves requests.

tests/operations/packages does the same under systemd.
"""

import contextlib
import itertools
import re
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Protocol

from guides.pages import ROOT, inline, steps
from harness import eventually, fpm

PAGE = "docs/operate/cluster.md"
NAMES = "a", "b", "c", "web1"
TOKEN = re.compile(r"cfg1_\S+")
PREPARE = """
    cfgctl put /shop/limit 7 --comment 'before the cluster'
    cfgctl schema bind /shop/typed - <<<'{"type": "integer"}'
    cfgctl protect set /shop/prices/ --approvals 0"""
RULES = "cfgctl schema list --json; cfgctl protect list --json; cfgctl history /shop/limit --json"
# A reload would keep the master's process id, but adds to its log.
SETUP = """
    find /etc/cfgstore /etc/php /etc/systemd/system /lib/systemd/system/cfgstore* -type f | sort | xargs sha256sum
    grep 'fpm is running' /var/log/php8.2-fpm.log"""
ADMINISTRATION = "token create member", "user add x --no-password", "cluster remove c", "member remove 1"


class Host(Protocol):
    """A machine with the packages and a running php-fpm."""

    def run(self, commands: str, expected: str | None = None) -> str: ...

    def path(self, path: str) -> Path: ...


def request(host: Host, action: str, number: int = 0) -> str:
    """Returns the response of traffic.php."""
    script = host.path("/var/traffic.php")
    if not script.exists():
        script.write_text((ROOT / "tests/guides/traffic.php").read_text())
        script.chmod(0o644)
    connection = fpm.send(host.path("/run/php/php8.2-fpm.sock"), "/var/traffic.php", f"do={action}&number={number}")
    # The lock and the watch last for the whole test, which has a time limit of its own.
    connection.settimeout(None)
    return fpm.receive(connection)[1]


def wait_for(host: Host, action: str, expected: str) -> None:
    def check() -> None:
        assert (response := request(host, action)).startswith(expected), response

    eventually(check)


@contextlib.contextmanager
def traffic(hosts: Mapping[str, Host]) -> Iterator[list[str]]:
    """Every host reads, and `a` also writes, watches and holds a lock. Yields the seconds that each write took."""
    first, has_ended = hosts["a"], threading.Event()
    writes: list[str] = []
    reads: dict[str, list[str]] = {name: [] for name in hosts}

    def repeat(host: Host, action: str, responses: list[str]) -> None:
        while not has_ended.wait(0.05):
            responses.append(request(host, action, len(responses)))

    def wait_for_more() -> None:
        wanted = [(responses, len(responses) + 5) for responses in (writes, *reads.values())]
        eventually(lambda: all(len(responses) >= count for responses, count in wanted), "more requests")

    with ThreadPoolExecutor(len(hosts) + 3) as pool:
        try:
            lock, watch = (pool.submit(request, first, action) for action in ("hold", "watch"))
            eventually(lambda: all(first.path(f"/run/php/{sign}").exists() for sign in ("holding", "watching")))
            loops = [pool.submit(repeat, first, "write", writes)]
            loops += [pool.submit(repeat, host, "read", reads[name]) for name, host in hosts.items()]
            wait_for_more()
            yield writes
            wait_for_more()
            has_ended.set()
            for loop in loops:
                loop.result()
            failed = [response for response in writes if not re.fullmatch(r"[\d.]+", response)]
            assert not failed, failed
            first.run("cfgctl put /shop/orders/end 0")
            eventually(watch.done, "the end of the watch")
        finally:
            has_ended.set()
            first.path("/run/php/end").touch()
    for name, responses in reads.items():
        values = [value for value, _ in itertools.groupby(responses)]
        assert values == (["7"] if name == "a" else ["none", "7"]), f"{name} read {values}"
    assert lock.result() == "held", lock.result()
    orders = "".join(f"{number} " for number in range(len(writes)))
    assert watch.result() == orders, watch.result()
    for host in hosts.values():
        wait_for(host, "orders", orders)


def add_a_second_host(hosts: Mapping[str, Host]) -> str:
    """Grows `a` into three members and an agent, and returns a line for the report."""
    for host in hosts.values():
        wait_for(host, "read", "none")
    hosts["a"].run(PREPARE)
    rules, setups = hosts["a"].run(RULES), [host.run(SETUP) for host in hosts.values()]
    create, *joins, status = (step for step in steps(PAGE) if step.heading[0].isdigit())
    assert sum(len(step.hosts) * len(step.commands.splitlines()) for step in (create, *joins)) == 4
    with traffic(hosts) as writes:
        member_token, host_token = TOKEN.findall(hosts["a"].run(create.commands, create.output))
        for step in joins:
            for name in step.hosts:
                token = host_token if name == "web1" else member_token
                hosts[name].run(f"echo {token} | {step.commands.strip()}")
                assert (response := request(hosts[name], "read")) == "7", f"{name} read {response} after its join"
        eventually(lambda: hosts["a"].run("cfgctl member list").count(", false") == 3, "three voters", pause=0.5)
        for host in hosts.values():
            assert (response := request(host, "refused")) == "lock schema protection", response
    hosts["c"].run(RULES, rules)
    for host, setup in zip(hosts.values(), setups, strict=True):
        host.run(SETUP, setup)
        attempts = (f"runuser -u www-data -- cfgctl {command} 2>/dev/null || echo $?" for command in ADMINISTRATION)
        host.run("\n".join(attempts), "5\n" * len(ADMINISTRATION))
    verdict = inline(PAGE, "Healthy")
    eventually(lambda: verdict in hosts["a"].run(f"{status.commands.strip()} || true"), verdict, pause=0.5)
    return f"none of {len(writes)} writes failed, and the longest took {max(map(float, writes)):.2f} s"
