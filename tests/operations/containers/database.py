"""A real MariaDB as an image."""

from pathlib import Path

from features.environments.machines import MYSQL
from harness import eventually, run

from operations.containers.containers import folder

LOGIN = "DB_CONNECTION=mysql\nDB_HOST=database\nDB_DATABASE=shop\nDB_USERNAME=shop1\nDB_PASSWORD=swordfish\n"
SERVER = "mariadbd", "--no-defaults", "--user=root", "--innodb-log-file-size=4M", "--innodb-flush-log-at-trx-commit=0"
QUERY = 'echo (new PDO("mysql:unix_socket=/tmp/socket", "root"))->exec($argv[1]);'


class MariaDb:
    """Like the official image, it runs for seconds before it accepts a connection. Its data outlives its containers."""

    user, directory, stop_signal = 0, "/", "SIGTERM"

    def __init__(self, world):
        data, tables = folder(world, 0o700), Path("/usr/share/mysql/mysql_system_tables.sql").read_text()
        (data / "mysql").mkdir()
        # A starting server deletes the temporary tables that it finds, also those of another test.
        run(*SERVER, f"--datadir={data}", f"--tmpdir={folder(world)}", "--bootstrap", stdin=f"USE mysql;\n{tables}")
        (data / "init.sql").write_text("GRANT ALL ON *.* TO root IDENTIFIED BY '' WITH GRANT OPTION;\n")
        options = "--datadir=/run/data", "--init-file=/run/data/init.sql", "--socket=/tmp/socket", "--skip-name-resolve"
        self.entrypoint, self.command = ["sh", "-c", 'sleep 5; exec "$@"', "-"], [*SERVER, *options]
        self.env, self.health, self.mounts = {}, [], {"/run/data": data, "/tmp": folder(world)}


def query(database, sql):
    database.run("php", "-n", *MYSQL, "-r", QUERY, sql)


def add_user(database, user, password):
    eventually(lambda: query(database, "CREATE DATABASE IF NOT EXISTS shop") is None, pause=0.5)
    query(database, f"GRANT ALL ON shop.* TO {user} IDENTIFIED BY '{password}'")
