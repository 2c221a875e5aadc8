"""Follows the guide to a manual cluster on new hosts, and then the other pages for operators on that cluster."""

import collections
import re

import pytest
from guides.hosts import NAMES, Hosts
from guides.pages import Failed, anchor_of, inline, section, steps, text_of
from harness import eventually, fpm

pytestmark = pytest.mark.isolated
GUIDE = "docs/other/manual-cluster.md"
MEMBERS = A, B, C = "10.0.0.1", "10.0.0.2", "10.0.0.3"
SPARE, WEB1, WEB2, SINGLE = "10.0.0.4", "10.0.0.11", "10.0.0.12", "10.0.0.13"
READ = '<?php echo (new Cfgstore\\Client())->get("/shop/currency");'


def request(hosts: Hosts, address: str) -> str:
    """Returns what a script that reads a key prints in the php-fpm of a host."""
    hosts.path(address, "/var/read.php").write_text(READ)
    return fpm.receive(fpm.send(hosts.path(address, "/run/php/php8.2-fpm.sock"), "/var/read.php"))[1]


def wait_for_php(hosts: Hosts, currency: str, *addresses: str) -> None:
    def check() -> None:
        for address in addresses:
            assert request(hosts, address).startswith(currency), address

    eventually(check)


def loop_for(member: str) -> str:
    """Returns the guide's loop for one member."""
    return section(GUIDE, "Start three members")[1].replace("in a b c;", f"in {member};")


# What happens before a block of the guide: the steps that it gives in prose, the failures that it repairs, and checks.
BEFORE = {
    ("Start three members", 2): """retry sh -c "cfgctl get /shop/currency 2>&1 | grep 'cfgctl auth init'" """,
    ("Connect PHP", 0): "cfgctl --cert ~/tls/shop.crt --key ~/tls/shop.key get other 2>&1 | grep 'permission denied'",
    ("Renew certificates", 1): 'warnings=$(/etc/cron.daily/cfgstore-warnings); [ -z "$warnings" ]',
    ("Replace a failed member", 0): """
        ssh root@c 'systemctl disable --now cfgstored && rm -r /var/lib/cfgstore'
        retry cfgctl put while-c-is-away 1""",
    ("Recover from a wiped disk", 0): f"""
        {loop_for("d")}
        serving "$D"
        ssh root@d 'systemctl stop cfgstored && rm -r /var/lib/cfgstore && systemctl start cfgstored'
        retry ssh root@d "journalctl -u cfgstored -o cat | grep '{inline(GUIDE, "has already been")}'" """,
}
# The page gives these steps in prose. The repaired machine of c returns, and d leaves.
GROW_AND_SHRINK = f"""
    serving "$D"; cfgctl --endpoints "https://$D:2379" get while-c-is-away
    cfgctl member add c --peer-urls=https://10.0.0.3:2380 | grep ^ETCD_ >>~/tls/c.env
    {loop_for("c")}
    serving "$C"
    cfgctl member remove "$(cfgctl member list | grep ', d,' | cut -d, -f1)"
    ssh root@d 'systemctl disable --now cfgstored && rm -r /var/lib/cfgstore'"""


def guide(hosts: Hosts) -> None:
    """Runs every block before the setup without packages, which test_new_clusters.py follows."""
    before, counts = dict(BEFORE), collections.Counter()
    sections = re.findall(r"^## (.+)", text_of(GUIDE), re.MULTILINE)
    followed = sections[: sections.index("Without the packages")]
    for heading, names, text, output in (step for it in followed for step in steps(f"{GUIDE}#{anchor_of(it)}")):
        if commands := before.pop((heading, counts[heading]), None):
            hosts.run(commands)
        counts[heading] += 1
        for host in names or [None]:
            hosts.run(text, output, on=host)
    hosts.run(GROW_AND_SHRINK)
    if before:
        raise Failed(f"the guide lacks the blocks {list(before)}")
    hosts.run('serving "$A" "$B" "$C"; cfgctl member list | wc -l', "3")
    hosts.run("""cfgctl put /shop/currency '"CHF"'""")
    wait_for_php(hosts, "CHF", WEB1, WEB2)


@pytest.fixture(scope="module")
def hosts(shared_world) -> Hosts:
    """Each test needs only the state that the guide leaves."""
    hosts = Hosts(shared_world, NAMES)
    guide(hosts)
    return hosts


def test_host_list(hosts: Hosts) -> None:
    """It comes before the tests that replace agents."""
    hosts.run("retry sh -c 'cfgctl hosts | grep \"current .* /var/lib/cfgstore-agent\"'")
    commands = section("docs/operate/hosts.md", "Wait until a change has reached every host")[0]
    hosts.run(f"(cd; mkdir config; echo 5 >config/retries.json; {commands})")
    hosts.run("cfgctl get /shop/retries", "5")


def test_expiry(hosts: Hosts) -> None:
    """The guide's daily job names each kind of certificate, and the guide's renewal silences it."""
    hosts.run("""
        cfgctl tls init --dir "$TLS" --renew --days 9 --member b --client web1 --client shop
        send_certificates b
        send_tls "$WEB1" cfgstore web1.crt web1.key
        send_tls "$WEB2" www-data shop.crt shop.key""")
    job = "env -i HOME=/root PATH=/usr/bin /etc/cron.daily/cfgstore-warnings"
    for part in f"{B}.*--cert-file", f"{B}.*--peer-cert-file", "web1: .*CN=web1", "web2: .*CN=shop":
        hosts.run(f"{job} | grep -e '{part}.*expires in 8 days'")
    hosts.run(section(GUIDE, "Renew certificates")[-1])
    hosts.run(f"{job} | grep -v 'of a client' | wc -l", "0")


def test_backup(hosts: Hosts) -> None:
    page = "docs/other/snapshots.md"
    hosts.run("mkdir ~/backups; pushd ~/backups")
    hosts.run(section(page, "Save a snapshot")[0])
    hosts.run("""cfgctl put /shop/currency '"lost"'""")
    wait_for_php(hosts, "lost", WEB1, WEB2)
    *steps, check = section(page, "Restore a manual cluster")
    for address in MEMBERS:
        hosts.run(f"send {address} backup.db /root/backup.db 600")
    for commands in steps:
        for address in MEMBERS:
            hosts.run(commands, on=address)
    hosts.run('serving "$A" "$B" "$C"')
    hosts.run(check)
    hosts.run("cfgctl get /shop/currency; cfgctl auth status", '"CHF"\nAuthentication Status: true\n…')
    wait_for_php(hosts, "CHF", WEB1, WEB2)
    hosts.run("popd")


def test_tls(hosts: Hosts) -> None:
    hosts.run(section(GUIDE, "Create certificates")[0], on=SPARE)
    hosts.run("cfgctl tls init " + inline(GUIDE, "--renew --member a"), on=SPARE)
    hosts.run("openssl verify -CAfile tls/ca.crt -verify_hostname a.example.com tls/a.crt", "tls/a.crt: OK", on=SPARE)


def test_users(hosts: Hosts) -> None:
    """The example begins with a store that has no users."""
    start = """
        cfgstored --data-dir "$(mktemp -d -p /root)" --listen-client-urls http://127.0.0.1:2379 --bcrypt-cost 4 &>log &
        trap 'kill $!; wait' EXIT
        export CFGSTORE_ENDPOINTS=http://127.0.0.1:2379
        cfgctl --timeout 60 get --prefix /
    """
    commands = section("docs/operate/access.md", "Turn on authentication by hand")[0]
    hosts.path(SPARE, "/root/commands").write_text(commands)
    check = "cfgctl --user deploy:secret put /shop/open true; ! cfgctl get /shop/open"
    hosts.run(f"{start}\n{hosts.scratch}/source/guides/typist.py secret bash -eu commands\n{check}", on=SPARE)
    hosts.run("cfgctl user add admin:old; cfgctl user grant-role admin root")
    reset = section("docs/operate/access.md", "Reset a forgotten root password")[0]
    hosts.run(reset.replace("passwd root", "passwd admin"), "Password updated", on=A, typed="new\n")
    hosts.run("retry cfgctl --user admin:new user list")


def test_connecting(hosts: Hosts) -> None:
    page = "docs/other/manual-cluster.md#connect-with-a-password-or-certificate"
    command, ini, python = section(page, "Connect with a password or certificate")
    hosts.run("""
        cfgctl user delete shop; cfgctl user add shop:secret; cfgctl user grant-role shop shop
        cfgctl put /shop/database 1
        cfgctl tls init --dir "$TLS" --renew --member "a=$A,a" --member "b=$B,b"
        send_certificates a; send_certificates b
        send "$WEB2" /dev/stdin /etc/shop/password 600 www-data <<<secret
        send "$WEB2" "$TLS/ca.crt" /etc/shop/ca.crt 644""")
    hosts.run(f'(cd "$TLS"; export CFGSTORE_PASSWORD=secret; {command})', "1")
    script = f"import cfgstore\n{python}print(config.get('/shop/database'))"
    hosts.run('(export PYTHONPATH=$PWD/build/python; cd "$TLS"; python3 -)', "1", typed=script)
    # The page says to add a certificate for this cluster, and the guide's file has one.
    hosts.run("cat >>/etc/php/8.2/mods-available/cfgstore.ini; systemctl restart php8.2-fpm", on=WEB2, typed=ini)
    wait_for_php(hosts, "CHF", WEB2)
    hosts.run(section(page, "Users limited to one prefix")[0])


def test_agent(hosts: Hosts) -> None:
    """A seed from the page lets a new agent serve PHP while no member responds."""
    save = section("docs/operate/hosts.md", "Start a new host from a seed")[0].replace("http://", "https://")
    hosts.run("install build/cfgstored /usr/bin/")
    hosts.run(f'(cd; {save}\nsend "$WEB1" seed.snap /etc/cfgstore/seed.snap 600 cfgstore)')
    restart = """
        systemctl stop cfgstore-agent
        rm -r /var/lib/cfgstore-agent /dev/shm/*
        sed -i.saved 's/:2379/:1/g; $a CFGSTORE_SEED=/etc/cfgstore/seed.snap' /etc/cfgstore/agent.env
        systemctl start cfgstore-agent; systemctl restart php8.2-fpm"""
    hosts.run(restart, on=WEB1)
    wait_for_php(hosts, "CHF", WEB1)
    hosts.run("mv /etc/cfgstore/agent.env{.saved,}; systemctl restart cfgstore-agent", on=WEB1)


def test_monitoring(hosts: Hosts) -> None:
    page = "docs/operate/monitoring.md"
    flag, variable = inline(page, "--listen-metrics-urls http://ADDRESS"), inline(page, "ETCD_LISTEN_METRICS_URLS")
    setting = f"{variable}={flag.split()[1]}".replace("ADDRESS", A)
    hosts.run(f"echo {setting} >>/etc/cfgstore/member.env; systemctl restart cfgstored", on=A)
    edit = f"/^{inline(GUIDE, 'AGENT_FLAGS')}=/s|$| {flag.replace('ADDRESS', WEB1)}|"
    hosts.run(f"sed -i '{edit}' /etc/cfgstore/agent.env; systemctl restart cfgstore-agent", on=WEB1)
    for address in A, WEB1:
        hosts.run(f"retry sh -c 'curl -sf http://{address}:2381/metrics | grep ^cfgstore_certificate_remaining'")
    for command in section(page, "The metrics endpoint")[0].splitlines():
        hosts.run(f"{command} 2>/dev/null | grep -c ^cfgstore_build_info", "1", on=A)


def test_single_host(hosts: Hosts) -> None:
    """Installs without packages, restores that store, and then gives it a user of its own."""
    source = f"cd {hosts.scratch}/source\n"
    _, enable = section("docs/start/install.md", "make install")
    install = f"PREFIX=/usr scripts/install.sh build server php\n{enable}"
    hosts.run(source + install, on=SINGLE)
    put = """runuser -u www-data -- cfgctl --data-dir /var/lib/cfgstore put /shop/currency '"EUR"'"""
    hosts.run(f"{put}; cfgctl snapshot save backup.db", on=SINGLE)
    wait_for_php(hosts, "EUR", SINGLE)
    service, rules = section("docs/other/local-access.md", "A single host")
    restore = inline("docs/other/snapshots.md", "cfgctl snapshot restore backup.db --data-dir DIR")
    hosts.run(f"cfgctl stop; mv /var/lib/cfgstore old\n{restore.replace('DIR', '/var/lib/cfgstore')}", on=SINGLE)
    hosts.run("chown -R www-data: /var/lib/cfgstore; cfgctl get /shop/currency", '"EUR"', on=SINGLE)
    hosts.run(source + service, on=SINGLE)
    wait_for_php(hosts, "EUR", SINGLE)
    hosts.run(rules, on=SINGLE)
    hosts.run("""cfgctl put /shop/currency '"CHF"'; cfgctl put /other 1""", on=SINGLE)
    wait_for_php(hosts, "CHF", SINGLE)
    hosts.run("runuser -u www-data cfgctl get /other 2>&1 | grep -c denied", "1", on=SINGLE)
    hosts.run("cfgctl metrics | grep ^cfgstore_backup_problems", "cfgstore_backup_problems 0", on=SINGLE)
    hosts.run('cp "$(cfgctl backup create)" /root/saved; cfgctl put /shop/currency 0', on=SINGLE)
    hosts.run("cfgctl backup restore /root/saved --yes", on=SINGLE)
    wait_for_php(hosts, "CHF", SINGLE)
