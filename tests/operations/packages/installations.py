"""Each function installs artefacts on a new machine, and returns a line for the report."""

import contextlib
import functools
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from compat import release
from features.environments import packaged_sites
from guides import second_host
from guides.hosts import HOSTS
from guides.pages import ROOT, Failed, section
from operations.packages import usage
from operations.packages.machine import Machine, connect
from operations.packages.usage import CLIENT, DATABASE

SERVER_PID = "pgrep -xf '.*cfgstored --data-dir /var/lib/cfgstore'"
MIRRORS = "find /dev/shm -maxdepth 1 -name 'cfgstore-*'"
APT = "apt-get -y -qq -o Dpkg::Use-Pty=0"
MEMBER = "http://127.0.0.1:2379"
# Without a terminal, cfgctl creates a store only in a directory that is named.
NEW_STORE = "--data-dir /var/lib/cfgstore"


@dataclass
class Artefacts:
    """The output of package.py, which machines see as /packages, and the root for each suite of Debian."""

    out: Path
    roots: dict[str, Path]
    python: Path | None = None
    """The folder of Python's module in the quick test, whose root is this machine's.

    That test has no wheel, and its static library is empty.
    """

    def one(self, pattern: str) -> str:
        found = [*self.out.glob(pattern), *self.out.glob(f"other-php/{pattern}")]
        if len(found) != 1:
            raise Failed(f"{self.out} has {len(found)} files {pattern}")
        return f"/packages/{found[0].relative_to(self.out)}"

    @functools.cached_property
    def upgrades(self) -> Path:
        """The same packages with a higher version."""
        folder = Path(tempfile.mkdtemp(dir="/run"))
        folder.chmod(0o755)
        repack = r"""for file in "$0"/cfgstore_*.deb "$0"/php8.2-cfgstore_*.deb; do
            dpkg-deb --raw-extract "$file" tree; sed -i '/^Version:/s/$/.1/' tree/DEBIAN/control
            dpkg-deb -Znone --build tree . >/dev/null; rm -r tree
        done"""
        subprocess.run(["sh", "-ec", repack, self.out], cwd=folder, check=True)
        return folder

    def machine(self, suite: str = "bookworm", *, systemd: bool = False) -> Machine:
        shared = {"/packages": self.out, "/upgrades": self.upgrades} | ({"/python": self.python} if self.python else {})
        machine = Machine(self.roots[suite], shared, systemd=systemd)
        if self.python:
            # This machine may have an installation, and its policy and index of manual pages are not under test.
            machine.run("""dpkg --purge php8.2-cfgstore libcfgstore-dev libcfgstore0 cfgstore
                rm -rf /etc/cfgstore /var/lib/cfgstore* /usr/local/{bin,lib,include}/*cfg{store,ctl}* \
                    /etc/systemd/system/cfgstore* /etc/php/*/mods-available/cfgstore.ini \
                    /var/backups/cfgstore /usr/sbin/policy-rc.d /var/lib/man-db/auto-update""")
        return machine

    def install(self, machine: Machine, files: str) -> str:
        return machine.run(f"dpkg --install {files}" if self.python else f"{APT} install {files}")

    def remove(self, machine: Machine, action: str, names: str) -> str:
        return machine.run(f"dpkg --{action} {names}" if self.python else f"{APT} {action} {names}")

    def start_php(self, machine: Machine) -> None:
        machine.run(f"command -v php-fpm8.2 || {APT} install php8.2-fpm; service php8.2-fpm start")

    def install_python(self, machine: Machine) -> str:
        """Returns the command that runs Python with the module."""
        if self.python:
            return "env PYTHONPATH=/python python3"
        machine.run(f"python3 -m venv /opt/venv; /opt/venv/bin/pip install --no-index {self.one('cfgstore-*.whl')}")
        return "/opt/venv/bin/python"


def first_value(artefacts: Artefacts, machine: Machine, files: str) -> str:
    began = time.monotonic()
    artefacts.install(machine, files)
    # A reload of php-fpm returns before it is complete.
    while usage.request(machine, "<?php echo extension_loaded('cfgstore');") != "1" and time.monotonic() < began + 300:
        time.sleep(0.05)
    usage.php_example(machine)
    return f"{time.monotonic() - began:.1f} s from the install command to the first value in php-fpm"


def upgrade(artefacts: Artefacts, machine: Machine) -> str:
    def install() -> None:
        if "reload" not in (printed := artefacts.install(machine, "/upgrades/*.deb")):
            raise Failed(f"the upgrade does not say how to load the new extension:\n{printed}")

    before = machine.run(SERVER_PID)
    report = usage.under_load(machine, install)
    if machine.run(SERVER_PID) == before:
        raise Failed("the upgrade did not restart the server")
    return report


def move_to_cluster(artefacts: Artefacts, machine: Machine) -> None:
    """One line in client.conf moves every language, for root and for www-data. A setting of a program still wins."""
    python, there = artefacts.install_python(machine), '{"host":"member"}'
    usage.python_example(machine, python)
    machine.run(f"""setsid cfgstored --data-dir /tmp/member --listen-client-urls {MEMBER} &>member.log &
        echo 'endpoints = {MEMBER}' >>/etc/cfgstore/client.conf; service php8.2-fpm restart""")
    machine.wait(f"cfgctl --endpoints {MEMBER} put /shop/database '{there}'")
    usage.php_reads(machine, "member")
    for user in "root", "www-data":
        usage.python_example(machine, f"runuser -u {user} -- {python}", "member")
        machine.run(f"runuser -u {user} c/example; runuser -u {user} cfgctl get /shop/database", f"{there}\n{there}")
    machine.run("cfgctl --data-dir /var/lib/cfgstore get /shop/database", DATABASE)
    agent = "pgrep -u www-data -f 'cfgstored.*--endpoints'"
    before = machine.run(agent).split()
    artefacts.install(machine, "--reinstall /upgrades/cfgstore_*" if not artefacts.python else "/upgrades/cfgstore_*")
    machine.run("; ".join(f"test ! -e /proc/{pid}/exe" for pid in before))
    usage.expect(machine, f"{CLIENT} $config->put('/after', 1); echo $config->get('/after');", "1")
    machine.run("""pkill -f 'data-dir /tmp/membe[r]'; sed -i '/^endpoints/d' /etc/cfgstore/client.conf
        service php8.2-fpm restart""")


def remove_and_purge(artefacts: Artefacts, machine: Machine) -> None:
    machine.run("dpkg --search /usr/lib/*/libcfgstore.so | cut -d: -f1", "libcfgstore-dev")
    artefacts.remove(machine, "purge", "libcfgstore-dev")
    machine.run("c/example", DATABASE)
    # The store in /tmp/other is not the package's.
    machine.run("cfgctl --data-dir /tmp/other put key 1; cfgctl --data-dir /tmp/other stop; rm -rf /tmp/member/mirror/")
    machine.wait("! pgrep -f 'data-dir /tmp/membe[r]'")
    machine.run("setsid sh -c 'while [ ! -e quiet ]; do c/example; sleep 0.02; done; rm quiet' &>/dev/null &")
    machine.write("/etc/cfgstore/links", "# /srv/old = old/prod\n/srv/shop = shop/prod\n")
    printed = artefacts.remove(machine, "remove", "php8.2-cfgstore cfgstore")
    if printed.count("/srv/shop") != 2 or "/srv/old" in printed:
        raise Failed(f"each package should name the linked site:\n{printed}")
    machine.run("rm /etc/cfgstore/links; touch quiet")
    machine.wait("test ! -e quiet")
    machine.run("pgrep -c -x cfgstored || true; test -e /var/lib/cfgstore/identity; test ! -e /run/cfgstored", "0")
    machine.run("service php8.2-fpm restart >/dev/null; php -m 2>&1 | grep -ci cfgstore || true", "0")
    artefacts.install(machine, "/upgrades/*.deb")
    usage.php_reads(machine)
    ours = machine.run("find /var/lib/cfgstore* -name 'mirror*' -type l -printf '%l '")
    artefacts.remove(machine, "purge", "php8.2-cfgstore cfgstore libcfgstore0")
    machine.run(f"find /etc /run /usr/lib/systemd /var/lib/php /var/lib/systemd -name '*cfgstore*'; ls -d {ours} "
                "/var/lib/cfgstore* 2>/dev/null || true", "")
    machine.run("test -e /tmp/other/mirror/control")


def life_cycle(artefacts: Artefacts, machine: Machine) -> str:
    usage.shared_store(machine, has_cron=not artefacts.python)
    usage.c_example(machine, links_statically=not artefacts.python)
    report = upgrade(artefacts, machine)
    move_to_cluster(artefacts, machine)
    remove_and_purge(artefacts, machine)
    return report


def is_service(machine: Machine) -> None:
    machine.wait("cfgctl status")
    pid = machine.run("systemctl show -P MainPID cfgstored")
    machine.run(f"{SERVER_PID}; systemctl is-enabled cfgstored; stat -c '%U %a' /var/lib/cfgstore",
                f"{pid}enabled\ncfgstore 750")


def systemd(artefacts: Artefacts) -> str:
    """The packages and php-fpm come with one command."""
    with artefacts.machine(systemd=True) as machine:
        timing = first_value(artefacts, machine, "/packages/*.deb php8.2-fpm")
        is_service(machine)
        machine.run(f"systemctl restart php8.2-fpm; {SERVER_PID}", machine.run(SERVER_PID))
        machine.run(f"cfgctl stop --all &>/dev/null; {SERVER_PID}", machine.run(SERVER_PID))
        machine.run("systemctl stop cfgstored")
        machine.refuse("cfgctl --timeout 1 put key 1", "systemctl status cfgstored")
        machine.run("systemctl start cfgstored")
        machine.run("systemctl show -P After php8.2-fpm | grep -w cfgstored.service")
        machine.run("""cd /usr/share; ls man/man1/cfg{ctl,stored}.1.gz bash-completion/completions/cfgctl \
            zsh/vendor-completions/_cfgctl \
            doc/cfgstore/{docs/operate/cluster.md,html/index.html,examples/{member,agent}.env}""")
        listing = "ls /etc/cfgstore; systemctl is-enabled cfgstore-agent || true"
        machine.run(listing, "client.conf\nweb-users\ndisabled")
        machine.run("id -nG www-data", "www-data")
        machine.refuse("runuser -u www-data -- cfgctl role add mine", "denied")
        return f"{timing}; {life_cycle(artefacts, machine)}"


def last_release(artefacts: Artefacts) -> str:
    """The packages replace those of the last release, below two linked sites."""
    source, old = Path(tempfile.mkdtemp(dir="/run"), "source"), Path(tempfile.mkdtemp(dir="/run"))
    old.chmod(0o755)
    release.write_packages(source, old)
    files = "{0}/cfgstore_*.deb {0}/php8.2-cfgstore_*.deb"
    for restarts_php_first in False, True:
        with Machine(artefacts.roots["bookworm"], {"/packages": artefacts.out, "/old": old}, systemd=True) as machine:
            artefacts.install(machine, f"{files.format('/old')} php8.2-fpm")
            is_service(machine)
            install = functools.partial(artefacts.install, machine, files.format("/packages"))
            packaged_sites.upgrade_two_sites(machine, install, restarts_php_first=restarts_php_first)
    return "no request failed, with the old extension or after a restart of php-fpm, and www-data left the group"


def cluster(artefacts: Artefacts) -> str:
    """Four machines become a cluster under traffic, and return to it after a power failure."""
    with contextlib.ExitStack() as stack:
        machines = {name: stack.enter_context(artefacts.machine(systemd=True)) for name in second_host.NAMES}
        addresses = {HOSTS[name]: machine for name, machine in machines.items()}
        connect(addresses)
        for name, machine in machines.items():
            machine.run(f"hostname {name}")
            artefacts.install(machine, "/packages/cfgstore_*.deb /packages/php8.2-cfgstore_*.deb php8.2-fpm")
        report = second_host.add_a_second_host(machines)
        for machine in machines.values():
            machine.run("systemctl show -P NRestarts cfgstored", "0")
            machine.power_off()
        for machine in machines.values():
            machine.boot(systemd=True)
        connect(addresses)
        machines["web1"].wait("cfgctl put /shop/limit 8")
        for machine in machines.values():
            second_host.wait_for(machine, "read", "8")
        return report


def autostart(artefacts: Artefacts) -> str:
    """php-fpm runs already, without systemd, and the data directory is a new file system."""
    with artefacts.machine() as machine:
        artefacts.start_php(machine)
        machine.run("mkdir -p /var/lib/cfgstore/lost+found")
        timing = first_value(artefacts, machine, "/packages/*.deb")
        machine.run(f"stat -c %U /var/lib/cfgstore /proc/$({SERVER_PID})", "www-data\nwww-data")
        return f"{timing}; {life_cycle(artefacts, machine)}"


def image(artefacts: Artefacts) -> str:
    """An image is built without systemd, gets data, and boots with systemd."""
    with artefacts.machine() as machine:
        machine.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", 0o755)
        artefacts.install(machine, "/packages/*.deb php8.2-fpm")
        machine.run(f"runuser -u www-data -- cfgctl {NEW_STORE} put /shop/database '{DATABASE}'")
        machine.run("rm /usr/sbin/policy-rc.d")
        machine.power_off()
        machine.boot(systemd=True)
        usage.php_reads(machine)
        is_service(machine)
        machine.run("systemctl stop cfgstored")
        artefacts.install(machine, "/upgrades/*.deb")
        machine.refuse("systemctl is-active cfgstored", "inactive")
        # After any other status, systemd keeps starting the service.
        machine.write("/usr/bin/rejected", "#!/bin/sh\nexit 78\n", 0o755)
        machine.run("ln -sf rejected /usr/bin/cfgstored; systemctl start cfgstored || true")
        machine.wait("systemctl is-failed cfgstored")
        artefacts.install(machine, "--reinstall /upgrades/cfgstore_*.deb")
        is_service(machine)
    return "the service took over at the boot; an upgrade left it stopped, and started it after a failure"


def policy(artefacts: Artefacts) -> str:
    with artefacts.machine(systemd=True) as machine:
        artefacts.start_php(machine)
        machine.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", 0o755)
        artefacts.install(machine, "/packages/*.deb")
        machine.refuse("systemctl is-active cfgstored", "inactive")
        machine.run("systemctl restart php8.2-fpm")
        usage.php_example(machine)
        machine.run("systemctl start cfgstored")
        is_service(machine)
        machine.run(f"{MIRRORS} -user www-data", "")
        usage.expect(machine, f"{CLIENT} $config->put('/after', 1); echo $config->get('/after');", "1")
        before = machine.run(SERVER_PID)
        artefacts.install(machine, "/upgrades/*.deb")
        machine.run(SERVER_PID, before)
    return "nothing was started or restarted, and the unit took over from a running server"


def copy_files(artefacts: Artefacts, machine: Machine) -> None:
    """Installs the programs and the extension without packages, with a store that belongs to www-data."""
    artefacts.start_php(machine)
    machine.run("""for file in /packages/*cfgstore_*.deb; do dpkg-deb --extract "$file" files; done
        install files/usr/bin/* /usr/bin/
        install -m 644 files/usr/lib/php/20220829/cfgstore.so /usr/lib/php/20220829/
        install -d -m 700 -o www-data -g www-data /var/lib/cfgstore
        printf '%s\\n' extension=cfgstore.so '; by hand' >/etc/php/8.2/mods-available/cfgstore.ini
        phpenmod cfgstore; service php8.2-fpm restart""")


def by_hand(artefacts: Artefacts) -> str:
    """The packages replace an installation by hand."""
    with artefacts.machine(systemd=True) as machine:
        copy_files(artefacts, machine)
        usage.php_example(machine)
        machine.run(f"{MIRRORS} -user www-data", "/dev/shm/cfgstore-…")
        artefacts.install(machine, "/packages/cfgstore_*.deb")
        is_service(machine)
        usage.php_reads(machine)
        artefacts.install(machine, "/packages/php8.2-cfgstore_*.deb")
        usage.php_example(machine)
        machine.run(f"{MIRRORS} -user www-data; tail -n 1 /etc/php/8.2/mods-available/cfgstore.ini", "; by hand")
    return "the service took over the store"


def rules(artefacts: Artefacts) -> str:
    """A store of www-data with a rule keeps running as it is, until the manual's commands give it to the service."""
    with artefacts.machine(systemd=True) as machine:
        copy_files(artefacts, machine)
        machine.run(f"""cfgctl {NEW_STORE} role add old; cfgctl role grant-permission old readwrite --prefix /shop/
            echo user:daemon=old >/var/lib/cfgstore/local-access; cfgctl stop; cfgctl put /secret 1""")
        artefacts.install(machine, "/packages/cfgstore_*.deb /packages/php8.2-cfgstore_*.deb")
        usage.php_example(machine)
        read_by_rule = "runuser -u daemon cfgctl get /shop/database"
        machine.run(f"stat -c %U /var/lib/cfgstore; {read_by_rule}", f"www-data\n{DATABASE}")
        service, rule = section("docs/other/local-access.md", "A single host")
        lines = service.splitlines()
        machine.run("\n".join([lines[1], *lines[-2:], rule]))
        is_service(machine)
        machine.run(f"{MIRRORS} -user www-data", "")
        for _ in "after the takeover", "after a restart":
            usage.php_example(machine)
            machine.run(read_by_rule, DATABASE)
            secret = "try { echo $config->get('/secret'); } catch (Exception $e) { echo $e::class; }"
            usage.expect(machine, f"{CLIENT} {secret}", "Cfgstore\\Exception\\AccessDeniedException")
            machine.run("systemctl restart cfgstored")
    return "they apply before and after the service takes over"


def undisturbed(artefacts: Artefacts) -> str:
    """The first installation changes nothing on a host that the service would break."""
    account = "useradd --system --user-group cfgstore; mkdir /etc/cfgstore"
    units = f"{account}; cp files/usr/lib/systemd/system/*.service /etc/systemd/system/"
    hosts = {
        "a member": f"""{units}; echo ETCD_LISTEN_CLIENT_URLS={MEMBER} >/etc/cfgstore/member.env
            systemctl enable --now cfgstored; cfgctl --no-start --timeout 60 put key 1""",
        "an agent": f"""{units}; echo CFGSTORE_ENDPOINTS={MEMBER} >/etc/cfgstore/agent.env
            systemctl enable --now cfgstore-agent""",
        "a store with users": f"cfgctl {NEW_STORE} user add root --no-password; cfgctl auth enable",
        "a store of another user": f"chown daemon: /var/lib/cfgstore; cfgctl {NEW_STORE} put key 1",
        "a server with flags": f"""cfgctl {NEW_STORE} put key 1; cfgctl stop
            setsid runuser -u www-data -- cfgstored --listen-client-urls {MEMBER} &>/dev/null &
            cfgctl --no-start --timeout 60 put key 2""",
    }
    state = """pgrep -x cfgstored; id www-data; stat -c '%U %a' /var/lib/cfgstore
        ls /etc/systemd/system/multi-user.target.wants"""
    for commands in hosts.values():
        with artefacts.machine(systemd=True) as machine:
            machine.run("""dpkg-deb --extract /packages/cfgstore_*.deb files; install files/usr/bin/* /usr/bin/
                install -d -m 700 -o www-data -g www-data /var/lib/cfgstore""")
            machine.run(commands)
            before = machine.run(state)
            artefacts.install(machine, "/packages/cfgstore_*.deb")
            machine.run(state, before)
            if "setsid" in commands:
                artefacts.install(machine, "/upgrades/cfgstore_*.deb")
                machine.run(state, before)
    with artefacts.machine() as machine:
        machine.run(f"dpkg-deb --extract /packages/cfgstore_*.deb files; files/usr/bin/cfgctl {NEW_STORE} put key 1")
        artefacts.install(machine, "/packages/cfgstore_*.deb")
        machine.run("stat -c %U /var/lib/cfgstore; cfgctl get key", "root\n1")
    return ", ".join([*hosts, "root's store without systemd"])


def debian_13(artefacts: Artefacts) -> str:
    with artefacts.machine("trixie", systemd=True) as machine:
        artefacts.install(machine, "/packages/cfgstore_*.deb php8.4-fpm")
        is_service(machine)
        usage.cfgctl_commands(machine)
        usage.expect(machine, "<?php echo PHP_MINOR_VERSION;", "4")
        timing = first_value(artefacts, machine, artefacts.one("php8.4-cfgstore_*.deb"))
        machine.run("cfgctl get /shop/database", DATABASE)
    return timing


def archive(artefacts: Artefacts) -> str:
    with artefacts.machine() as machine:
        artefacts.start_php(machine)
        machine.run(f"""mkdir /opt/unpacked; tar -xf {artefacts.one('cfgstore-*.tar.gz')} -C /opt/unpacked --strip 1
            echo extension = /opt/unpacked/lib/php/8.2/cfgstore.so >/etc/php/8.2/fpm/conf.d/cfgstore.ini
            $(sed -n 's/.*run as root: //p' /opt/unpacked/README); service php8.2-fpm restart""")
        usage.php_example(machine)
        usage.cfgctl_commands(machine, "/opt/unpacked/bin/cfgctl")
        machine.run("/opt/unpacked/bin/cfgctl stop")
        usage.c_example(machine, "/opt/unpacked")
        return "PHP " + ", ".join(machine.run("ls /opt/unpacked/lib/php").split())


def wheel(artefacts: Artefacts) -> str:
    with artefacts.machine() as machine:
        python = artefacts.install_python(machine)
        put = f"""import cfgstore; cfgstore.open().put("/shop/database", {DATABASE})"""
        machine.run(f"runuser -u daemon -- env HOME=/tmp {python} -c '{put}'; {python} -c '{put}'")
        usage.python_example(machine, python)
        machine.run("/opt/venv/bin/cfgctl stop; /opt/venv/bin/cfgstored --version")
        usage.cfgctl_commands(machine, "/opt/venv/bin/cfgctl")
    return "in a virtual environment that is not activated"


def rpm(artefacts: Artefacts) -> str:
    """Debian's PHP is set up to look where that of Fedora does, and runs as apache."""
    with artefacts.machine(systemd=True) as machine:
        artefacts.start_php(machine)
        names = "cfgstore php8.2-cfgstore libcfgstore libcfgstore-devel"
        files = " ".join(artefacts.one(f"rpm/{name}-[0-9]*.rpm") for name in names.split())
        machine.run("""useradd --system --user-group apache; sed -i s/www-data/apache/ /etc/php/8.2/fpm/pool.d/www.conf
            ln -s /etc/php.d/40-cfgstore.ini /etc/php/8.2/fpm/conf.d/
            ln -s /usr/lib64/php/modules/cfgstore.so /usr/lib/php/20220829/
            ln -s /lib/systemd/system/php8.2-fpm.service /etc/systemd/system/php-fpm.service
            echo /usr/lib64 >/etc/ld.so.conf.d/lib64.conf; systemctl daemon-reload""")
        machine.refuse(f"rpm --install {files}", "php(zend-abi) = 20220829-64 is needed")
        machine.run(f"rpm --install --nodeps {files}")
        is_service(machine)
        usage.php_example(machine)
        usage.cfgctl_commands(machine)
        # A web server that is installed later needs no step either.
        machine.run("useradd --system --user-group nginx; id -nG apache", "apache")
        machine.wait("runuser -u nginx -- cfgctl put /later 1")
        machine.write("/tmp/example.c", usage.example("c"))
        machine.run("cc example.c $(pkg-config --cflags --libs /usr/lib64/pkgconfig/cfgstore.pc); ./a.out", DATABASE)
        before = machine.run(SERVER_PID)
        report = usage.under_load(machine, lambda: machine.run(f"rpm --reinstall --nodeps {files}"))
        is_service(machine)
        if machine.run(SERVER_PID) == before:
            raise Failed("the upgrade did not restart the server")
        machine.write("/etc/cfgstore/links", "/srv/shop = shop/prod\n")
        machine.run(f"rpm --erase {names} &>erased; grep -c /srv/shop erased", "2")
        machine.run("pgrep -c -x cfgstored || true; ls /var/lib/cfgstore/identity", "0\n…identity")
    print("NOT CHECKED: the RPMs on a distribution that uses them: dnf, their dependencies, its PHP and SELinux")
    return report


def messages(artefacts: Artefacts) -> str:
    with artefacts.machine() as machine:
        artefacts.install(machine, "/packages/libcfgstore*.deb")
        machine.write("/tmp/example.c", usage.example("c"))
        machine.run("cc example.c -lcfgstore")
        machine.refuse("./a.out", "install")
        machine.refuse(f"{APT} -q=0 install /packages/php8.2-cfgstore_*.deb", "Depends: cfgstore")
        other = artefacts.one("php8.4-cfgstore_*.deb")
        machine.refuse(f"{APT} -q=0 install /packages/cfgstore_*.deb {other}", "Depends: php8.4-common")
    return "a missing server, and a wrong PHP version"


def lintian(artefacts: Artefacts) -> str:
    files = sorted(artefacts.out.rglob("*.deb"))
    done = subprocess.run(["lintian", "--allow-root", "--fail-on", "error", *files], capture_output=True, text=True)
    if done.returncode != 0 or not files:
        raise Failed(done.stdout + done.stderr)
    tags = sorted({line.split()[2] for line in done.stdout.splitlines() if line.startswith("W: ")})
    return f"no error in {len(files)} packages; warnings: {', '.join(tags) or 'none'}"


def symbols(artefacts: Artefacts) -> str:
    """The checksums cover every file, and each stripped file has its symbols in the archive."""
    # `make test-platforms` leaves a folder for each platform, with checksums of its own.
    check = """cd "$0"; sha256sum --check --quiet SHA256SUMS
        own() { find * -type d '(' -name '*-gnu' -o -name '*-musl' ')' -prune -o -type f "$@" -print; }
        packages=$(own -name '*.deb' ! -name '*-dev_*')
        diff <(own ! -name SHA256SUMS | sort) <(cut -c 67- SHA256SUMS | sort)
        cd "$(mktemp -d -p /run)"; mkdir files debug; tar -xf "$0"/debug/*.tar.xz -C debug
        for package in $packages; do dpkg-deb --extract "$0/$package" files; done
        for file in files/usr/bin/* files/usr/lib/*/libcfgstore.so.0 files/usr/lib/php/*/*.so; do
            nm "$file" 2>&1 | grep 'no symbols'
            nm "debug/$(readelf -p .gnu_debuglink "$file" | grep -ao '[^ ]*[.]debug')" | grep -c cfgstore
        done"""
    done = subprocess.run(["bash", "-euxc", check, artefacts.out], capture_output=True, text=True, errors="replace")
    if done.returncode != 0:
        raise Failed(done.stdout + done.stderr)
    return "stripped, with symbols and checksums"


def destdir(build: Path) -> str:
    """install.sh stages a tree that works from another place."""
    with tempfile.TemporaryDirectory(dir="/run") as folder:
        stage = Path(folder, "with space")
        subprocess.run(["env", f"DESTDIR={stage}", "PREFIX=/first", ROOT / "scripts/install.sh", build], check=True)
        if len(list(stage.glob("usr/lib/php/*/cfgstore.so"))) != 1:
            raise Failed("install.sh did not put the extension below DESTDIR")
        with Machine(Path("/"), {"/moved": stage / "first"}) as machine:
            machine.run("rm -rf /etc/cfgstore /var/lib/cfgstore*")
            machine.run(f"/moved/bin/cfgctl {NEW_STORE} put /shop/database '{DATABASE}'; /moved/bin/cfgctl stop")
            usage.c_example(machine, "/moved")
    return "pkg-config and CMake find a moved tree"


FULL = [systemd, last_release, cluster, autostart, image, policy, by_hand, rules, undisturbed]
FULL += [debian_13, archive, wheel, rpm, messages, symbols, lintian]
