"""Real queue workers, each with a stream of jobs in which every job queues the next.

A lost job ends its stream, and a doubled one repeats a number. Debian lacks Horizon, so it takes part only if
CFGSTORE_TEST_HORIZON names a checkout of its version 5.29. It then needs redis-server and PHP's extension redis.
"""

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from features.environments.frameworks import LARAVEL, LIBRARIES, SYMFONY, Framework

HORIZON = os.environ.get("CFGSTORE_TEST_HORIZON")
CHANGES = 20
LOAD_HORIZON = r"""spl_autoload_register(function ($class) {
    $file = __DIR__ . '/horizon/src/' . strtr(substr($class, 16), '\\', '/') . '.php';
    if (str_starts_with($class, 'Laravel\Horizon') && is_file($file)) {
        require $file;
    }
});
"""
HORIZON_SETTINGS = {
    "queue": "['default' => 'redis', 'connections' => ['redis' => ['driver' => 'redis', 'queue' => 'default']]]",
    "database": "['redis' => ['client' => 'phpredis', 'default' => ['host' => base_path('redis.sock'), 'port' => 0]]]",
    "horizon": """['defaults' => [], 'environments' => ['prod' => ['shop' => ['connection' => 'redis',
        'queue' => ['default'], 'balance' => false, 'minProcesses' => 2, 'maxProcesses' => 2, 'sleep' => 1]]]]""",
}


@dataclass
class Queue:
    """An application with a queue of its own."""

    framework: Framework
    dir: Path
    worker: str

    @classmethod
    def install(cls, framework, folder, libraries=LIBRARIES):
        framework.install(folder, libraries)
        (database := folder / "queue.sqlite").touch()
        settings = f"DB_CONNECTION=sqlite\nDB_DATABASE={database}\nDATABASE_URL=pdo-sqlite:///{database}\n"
        (folder / framework.dotenv).write_text(settings)
        for migration in folder.glob("database/migrations/*"):
            migration.write_text(migration.read_text().replace("SERIAL", "INTEGER PRIMARY KEY AUTOINCREMENT"))
        return cls(framework, folder, framework.worker)

    def with_horizon(self):
        shutil.copytree(HORIZON, self.dir / "vendor/horizon")
        with (self.dir / "vendor/autoload.php").open("a") as file:
            file.write(LOAD_HORIZON)
        for name, settings in HORIZON_SETTINGS.items():
            (self.dir / f"config/{name}.php").write_text(f"<?php return {settings};")
        app = self.dir / "config/app.php"
        app.write_text(app.read_text().replace("merge([", r"merge([Laravel\Horizon\HorizonServiceProvider::class, "))
        return Queue(self.framework, self.dir, "horizon")

    @property
    def log(self):
        return self.dir.with_suffix(".steps")

    def console(self, command):
        return f"/usr/bin/php {self.dir}/{self.framework.console} {command}"

    def first_job(self):
        """Returns the commands that prepare the queue, and start the stream."""
        if self.worker == "horizon":
            socket = self.dir / "redis.sock"
            prepare = f"until [ -S {socket} ]; do sleep 0.2; done"
        else:
            prepare = self.console("migrate --force" if self.framework is LARAVEL else "messenger:setup-transports")
        return f"{prepare} && {self.console(f'shop:stream {self.log}')}"


def install_all(folder, libraries=LIBRARIES):
    """Returns the queues, and the commands of the servers that they need."""
    queues = [Queue.install(framework, folder / framework.name, libraries) for framework in (LARAVEL, SYMFONY)]
    if not HORIZON:
        return queues, []
    horizon = Queue.install(LARAVEL, folder / "horizon", libraries).with_horizon()
    return [*queues, horizon], [f"redis-server --port 0 --unixsocket {horizon.dir}/redis.sock --dir {horizon.dir}"]


def check_stream(log):
    """Returns the senders that the jobs have seen, in their order."""
    steps = [line.split() for line in log.splitlines() if line != "end"]
    assert [int(number) for number, _ in steps] == list(range(1, len(steps) + 1))
    return list(dict.fromkeys(sender for _, sender in steps))


def change_twenty_times(queues, run, wait, list_workers):
    """`run` runs a line of the shell, and `wait` repeats one until it succeeds. The sender is `v0` at first."""

    def until_all_log(text):
        wait(" && ".join(f"grep -q '{text}$' {queue.log}" for queue in queues))

    until_all_log("v0")
    workers = list_workers()
    for number in range(1, CHANGES + 1):
        run(f"cfgctl env set shop/prod MAIL_FROM_NAME=v{number}")
        run("cfgctl env status shop/prod --wait --wait-timeout 600s")
        # After the wait, no job may begin with the old value.
        lengths = [int(run(f"wc -l <{queue.log}")) for queue in queues]
        until_all_log(f"v{number}")
        for queue, length in zip(queues, lengths, strict=True):
            assert set(run(f"tail -n +{length + 1} {queue.log}").split()[1::2]) <= {f"v{number}"}, queue.worker

    run("touch " + " ".join(f"{queue.log}.end" for queue in queues))
    until_all_log("end")
    for queue in queues:
        assert check_stream(run(f"cat {queue.log}")) == [f"v{number}" for number in range(CHANGES + 1)], queue.worker
    assert list_workers() == workers
