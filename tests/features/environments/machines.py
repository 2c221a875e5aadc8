"""The hosts and the database of test_journey.py, and an application's installation on one host."""

import contextlib
import gzip
import json
import shlex
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from features.environments import extensions
from features.environments.frameworks import copy_libraries
from guides.hosts import HOSTS, Host, Hosts
from harness import LONG, eventually, fpm, run

DATABASE = "10.0.0.200"
# Each request boots a framework, so faster visitors would take the processor from the commands under test in CI.
VISIT_PAUSE_SECS = 0.05 if LONG else 0.25
MYSQL = "-dextension=mysqlnd", "-dextension=pdo", "-dextension=pdo_mysql"


class Machines(Hosts):
    """Hosts that can read the application's code, and that keep all that their commands print."""

    def __init__(self, world, names, framework, *others):
        self.printed, self.framework = "", framework
        super().__init__(world, names)
        copy = copy_libraries(self.scratch / "libraries")
        for it in framework, *others:
            it.install(self.scratch / "code" / it.name, copy)
        run("chmod", "-R", "a+rX", copy, self.scratch / "code")

    def run(self, *arguments, **options):
        printed = super().run(*arguments, **options)
        self.printed += printed
        return printed

    def install(self, name):
        host = Host(self, name)
        extensions.disable_others(host)
        host.run(f"hostname {name}; apt install -y {self.scratch}/source/dist/*.deb; systemctl start php8.2-fpm")
        self.run(f"retry ssh root@{name} cfgctl status")
        return host

    def files_with(self, name, texts):
        """Searches all that a host has written, on disk and in shared memory."""
        folders = [self.path(HOSTS[name], folder) for folder in ("/run", "/root", "/dev/shm")]
        folders.append(self.scratch / "hosts" / name / "upper")
        found = []
        for file in run("find", *folders, "-ignore_readdir_race", "-type", "f").stdout.splitlines():
            with contextlib.suppress(FileNotFoundError), (gzip.open if file.endswith(".gz") else open)(file, "rb") as f:
                content = f.read()
                found += [file] * any(text.encode() in content for text in texts)
        return found


class Database:
    """A MariaDB on the hosts' network."""

    def __init__(self, world):
        self.socket = world.dir / "database.sock"
        run("ip", "address", "add", f"{DATABASE}/24", "dev", "hub")
        (world.dir / "database/mysql").mkdir(parents=True)
        server = "mariadbd", "--no-defaults", f"--datadir={world.dir}/database", "--user=root"
        server += "--innodb-log-file-size=4M", "--innodb-flush-log-at-trx-commit=0"
        # A starting server deletes the temporary tables that it finds, also those of another test.
        server = *server, f"--tmpdir={world.dir}"
        run(*server, "--bootstrap", stdin="USE mysql;\n" + Path("/usr/share/mysql/mysql_system_tables.sql").read_text())
        (world.dir / "init.sql").write_text("CREATE USER root;\nGRANT ALL ON *.* TO root WITH GRANT OPTION;\n")
        listen = f"--bind-address={DATABASE}", "--skip-name-resolve", f"--socket={self.socket}"
        process = world.spawn(*server, *listen, f"--init-file={world.dir}/init.sql")
        eventually(lambda: "ready for connections" in process.log() or process.poll() is not None)
        assert process.poll() is None, process.log()

    def query(self, sql):
        code = 'echo (new PDO("mysql:unix_socket=$argv[1]", "root"))->query($argv[2])->fetchColumn();'
        return run("php", "-n", *MYSQL, "-r", code, self.socket, sql).stdout

    def add_user(self, user, password, database):
        self.query(f"CREATE DATABASE IF NOT EXISTS {database}")
        self.query(f"GRANT ALL ON {database}.* TO {user} IDENTIFIED BY '{password}'")


class Site:
    """The layout of Deployer and Envoyer: releases/, a shared dotenv file, and the symlink `current`."""

    def __init__(self, host, top, dotenv, framework=None, user="www-data"):
        self.host, self.top, self.root, self.user = host, top, f"{top}/current", user
        self.framework = framework or host.hosts.framework
        self.socket = "/run/php/php8.2-fpm.sock" if user == "www-data" else f"/run/php/{user}.sock"
        self.releases = self.jobs = 0
        host.run(f"install -d -o {user} {top} {top}/releases {top}/shared")
        self.dotenv = host.path(f"{top}/shared/{self.framework.dotenv}")
        self.dotenv.write_text(dotenv)

    def run(self, commands, folder=None):
        """Runs commands as the application's user, with as few variables as cron sets."""
        user = f"setpriv --reuid {self.user} --regid {self.user} --init-groups"
        return self.host.run(f"{user} env -i -C {folder or self.root} PATH=/usr/bin sh -ec {shlex.quote(commands)}")

    def console(self, command, folder=None):
        return self.run(f"php {self.framework.console} {command}", folder)

    def deploy(self):
        """The framework's commands run in the new release before `current` points to it."""
        self.releases += 1
        release = f"{self.top}/releases/{self.releases}"
        code = self.host.hosts.scratch / "code" / self.framework.name
        self.run(f"cp -r {code} {release}; ln -s ../../shared/{self.framework.dotenv} {release}/", self.top)
        for command in self.framework.deploy:
            self.console(command, release)
        self.run(f"ln -s {release} next; mv -T next current", self.top)

    def page(self, root=None):
        socket, script = self.host.path(self.socket), f"{root or self.root}/public/index.php"
        request = fpm.send(socket, script, SCRIPT_NAME="/index.php", REQUEST_URI="/", HTTP_HOST="shop.example")
        head, body = fpm.receive(request)
        assert "Status:" not in head and body.startswith("{"), f"{head}\n{body[:500]}\n{self.logs()}"
        return json.loads(body)

    def logs(self):
        files = self.host.path(self.top).glob("**/*.log")
        return "\n".join(file.read_text()[:2000] for file in files)

    def check(self, expected):
        assert self.page() == expected
        # This is the path that nginx passes with $realpath_root.
        assert self.page(f"{self.top}/releases/{self.releases}") == expected
        assert json.loads(self.console("shop:report")) == expected
        assert json.loads(self.run(self.framework.cron.format(root=self.root), "/")) == expected

    def start_worker(self):
        """Unlike a real supervisor, this one gives up after a crash, so that the test notices it."""
        worker = f"php {self.root}/{self.framework.console} {self.framework.worker}"
        self.run(f"while {worker}; do echo restarted; done </dev/null >worker.log 2>&1 &", self.top)

    def start_job(self):
        """Returns once the worker is in a new job. Calling the result lets the job end, and returns its report."""
        self.jobs += 1
        name = f"{self.top}/shared/job{self.jobs}"
        file, hold = self.host.path(name), self.host.path(f"{name}.hold")
        hold.touch()
        self.console(f"shop:enqueue {name}")
        eventually(file.exists, "the start of a job")

        def finish():
            hold.unlink()
            return json.loads(eventually(file.read_text, "the end of a job"))

        return finish

    @contextlib.contextmanager
    def traffic(self):
        """Requests the page before, during and after the block, and yields the reports. No request may fail."""
        reports, has_ended = [self.page()], threading.Event()

        def visit():
            reports.append(self.page())
            while not has_ended.wait(VISIT_PAUSE_SECS):
                reports.append(self.page())

        with ThreadPoolExecutor(1) as pool:
            visitor = pool.submit(visit)
            try:
                yield reports
            finally:
                has_ended.set()
            visitor.result()
        reports.append(self.page())
