"""What `env setup`, `clean` and `status` make of a host's servers, jobs and containers. Each test has its own /etc."""

import json
import re
import shutil
from pathlib import Path

import harness
import pytest
from features.environments.keys import PROD, refusal
from features.environments.moving import PASSWORD, Move
from features.environments.status import DAEMON, start, until_current, until_found, until_warned
from features.environments.unix_users import BLOG, SHOP
from harness import eventually, run

pytestmark = [pytest.mark.root, pytest.mark.isolated]
DOTENV = f"APP_ENV=prod\nDB_HOST=db1\nDB_PASSWORD={PASSWORD}\nREDIS_PASSWORD=redis-secret\nCOMPOSE_PROJECT_NAME=shop\n"
ENGINE = '#!/bin/sh\nif [ "$1" = ps ]; then echo 1; else cat "$0.json"; fi\n'


class OwnHost(Move):
    """The links have their usual path, so the commands examine every server in the test's namespaces."""

    def __init__(self, world):
        (layers := world.dir / "layers").mkdir()
        run("mount", "-t", "tmpfs", "tmpfs", layers)
        world.callback(run, "umount", "-l", layers)
        for folder in "/etc", "/usr/local/bin":
            upper, work = (layers / f"{kind}{next(world.numbers)}" for kind in ("upper", "work"))
            run("mkdir", upper, work)
            run("mount", "-t", "overlay", "-o", f"lowerdir={folder},upperdir={upper},workdir={work}", "own", folder)
            world.callback(run, "umount", "-l", folder)
        run("rm", "-rf", "/etc/cfgstore", "/etc/nginx", "/etc/supervisor")

        super().__init__(world)
        del self.host.variables["CFGSTORE_LINKS"]
        self.host.restart()
        self.links = Path("/etc/cfgstore/links")
        self.write({".env": DOTENV, "index.php": "<?php echo getenv('DB_PASSWORD');"})
        self.sh(f"chown -R {SHOP} .; chmod 600 .env")
        self.set_engine(None)

    def pool_lines(self):
        return f"user = {SHOP}\nphp_admin_value[cfgstore.data_dir] = {self.host.dir}\n"

    def serve(self, name="www", has_extension=True, config=""):
        build = self.world.dir if has_extension else self.world.dir / "missing"
        return harness.Fpm(self.world, pool=name, workers=1, config=self.pool_lines() + config, build=build)

    def set_engine(self, containers):
        """Imitates Docker. Without containers, it does not answer."""
        for name in "docker", "podman":
            Path("/usr/local/bin", name).write_text(ENGINE if containers else "#!/bin/sh\nexit 1\n")
            Path("/usr/local/bin", name).chmod(0o755)
            Path("/usr/local/bin", f"{name}.json").write_text(json.dumps(containers))

    def try_clean(self, *options):
        self.allow_cleaning()
        return self.host.try_ctl("env", "clean", self.dir, "--yes", *options)

    def warnings_of_plan(self):
        done = self.setup("--dry-run")
        assert done.returncode == 0 and not self.links.exists(), done.stderr
        return done.stderr


@pytest.fixture
def own(world):
    return OwnHost(world)


def test_one_of_two_pools_with_one_name_is_chosen_by_its_socket_and_recorded(own):
    own.serve(has_extension=False)
    pool = own.serve()
    (word,) = re.findall(r"`--pool (\S+)`", own.refusal())
    assert word == str(pool.address)

    own.plan("--pool", f"unix:{word}")
    own.plan()
    assert "has not loaded the extension" in until_warned(own.host, "other_php")
    assert own.try_clean().returncode == 0 and pool.respond(own.dir / "index.php")[1] == PASSWORD

    pool.stop()
    until_found(own.host, "no_extension")


def test_a_pool_that_is_confined_to_another_domain_does_not_count(own):
    own.serve("other", has_extension=False, config="php_admin_value[open_basedir] = /srv/other")
    own.serve()
    own.plan()
    until_warned(own.host)


@pytest.mark.parametrize("user", [SHOP, BLOG])
def test_a_gateway_without_the_extension_stops_clean_until_another_server_is_seen(own, user):
    pool, address = own.serve(), f"127.0.0.1:{harness.free_port()}"
    gateway = own.world.spawn(*own.users.become(user), "php-cgi", "-n", "-b", address)
    eventually(lambda: "php-cgi" in Path(f"/proc/{gateway.pid}/comm").read_text())
    assert ("php-cgi" in own.setup().stderr) == (user == SHOP)
    until_current(own.host)

    first = own.try_clean()
    assert "php-cgi" in first.stderr and bool(first.returncode) == (user == SHOP), first.stderr
    if user == SHOP:
        pool.respond(own.dir / "index.php")
        assert "Checked: pool www of php-fpm" in own.try_clean().stdout
    else:
        assert "Not checked: which PHP serves the site" in first.stdout
    assert PASSWORD not in (own.dir / ".env").read_text()


def test_php_counts_by_its_program_and_not_by_its_name(own):
    own.write({"daemon.php": DAEMON, "php-worker.sh": "#!/bin/sh\necho ready; sleep 3600\n"}).plan()
    own.sh("chmod +x php-worker.sh")
    shutil.copy(shutil.which("php"), "/usr/local/bin/ea-php82")
    start(own, "./php-worker.sh")
    worker = start(own, "ea-php82 -n daemon.php")
    assert f"(process {worker.pid})" in until_found(own.host, "unrecorded")


def test_doctor_grows_in_step_with_the_sites_of_one_user(own):
    sites = 12
    pool = "[site{0}]\nlisten = {1}/{0}.sock\npm = ondemand\npm.max_children = 1\n" + own.pool_lines()
    own.serve(config="".join(pool.format(number, own.world.dir) for number in range(sites)))
    own.plan()
    for number in range(sites):
        own.write({f"../site{number}/index.php": ""})
        own.host.ctl("env", "link", PROD, own.world.dir / f"site{number}", "--force", "--unix-user", SHOP)
    lines = own.host.try_ctl("doctor").stdout.splitlines()
    assert sites <= len([line for line in lines if "gets the variables" in line]) < sites * 4


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("/etc/nginx/snippets/own.conf", "fastcgi_param\tDB_HOST $database;"),
        ("/etc/apache2/conf-enabled/own.conf", "SetEnv DB_HOST db2"),
        ("/etc/caddy/Caddyfile", "php_fastcgi unix//run/php.sock {\n env DB_HOST db2\n}\nimport {$MORE}"),
    ],
)
def test_a_web_server_that_may_set_a_stored_variable_is_named(own, file, text):
    own.write({file: text, "/etc/nginx/same.conf": "fastcgi_param DB_HOST db1; \n# DB_PASSWORD"})
    said = own.warnings_of_plan()
    assert f"warning: {file} may also set DB_HOST," in said and said.count("may also set") == 1
    assert ("could not be read" in said) == ("import" in text)
    assert f"{file} may also set" in own.setup().stderr


@pytest.mark.parametrize(
    ("pool", "file", "text", "named"),
    [
        ("env[DB_HOST] = $DB_HOST", "other", "", "DB_HOST of pool www"),
        ("clear_env = no", "other", "", "inherits with clear_env=no"),
        ("", "/etc/apache2/sites-enabled/shop.conf", "DocumentRoot {}\nSetEnv DB_HOST db2", "DB_HOST of /etc/apache2"),
    ],
)
def test_an_unknown_value_of_the_sites_server_stops_the_move(own, pool, file, text, named):
    own.write({file: text.format(own.dir)}).serve(config=pool)
    assert named in own.refusal()
    assert named in own.setup("--allow-changes").stdout


def test_a_dry_run_names_what_would_stop_the_move(own):
    own.write({"/etc/nginx/nginx.conf": f"http {{\nserver {{\nroot {own.dir};\nfastcgi_param DB_HOST db2;\n}}\n}}"})
    assert re.search("this would stop the move: .*DB_HOST of /etc/nginx/nginx.conf", own.warnings_of_plan())
    assert "DB_HOST of /etc/nginx/nginx.conf" in own.refusal()


def test_jobs_that_enter_the_site_for_its_file_are_named(own):
    script = '#!/bin/sh\ncd "$(dirname "$0")/.."\nexport $(xargs <.env)\n'
    crontabs = {"dump": f"cd {own.dir} && . ./.env", "script": f"{own.dir}/bin/dump", "other": "cd /tmp && . ./.env"}
    own.write({f"/etc/cron.d/{name}": f"@daily root {job}\n" for name, job in crontabs.items()})
    own.write({"bin/dump": script}).plan()
    done = own.try_clean()
    assert set(re.findall(r"(\S+) reads", done.stderr)) == {"/etc/cron.d/dump", f"{own.dir}/bin/dump"}
    assert done.returncode and PASSWORD in (own.dir / ".env").read_text()
    assert "Looked for other readers in crontabs" in own.try_clean("--force").stdout


@pytest.mark.parametrize("is_running", [True, False])
def test_the_variables_of_a_compose_project_stay(own, is_running):
    project = own.dir if is_running else "/srv/other"
    labels = {"com.docker.compose.project.working_dir": str(project)}
    own.set_engine([{"Name": "/redis", "Mounts": None, "Config": {"Labels": labels, "Env": None}}])
    service = "services:\n  redis:\n    command: redis-server --requirepass ${REDIS_PASSWORD}\n"
    own.write({"compose.yaml": service + "    environment:\n      DB_HOST: own\n"}).plan()

    for options in [], ["--force"]:
        own.try_clean(*options)
        kept = set(re.findall(r"(?m)^\w+(?==)", (own.dir / ".env").read_text()))
        stays = is_running or not options
        assert kept == ({"APP_ENV", "REDIS_PASSWORD", "COMPOSE_PROJECT_NAME"} if stays else {"APP_ENV"})


@pytest.mark.parametrize(
    ("source", "is_writable", "stays"),
    [(".env", False, True), (".", True, True), ("..", True, True), ("..", False, False), ("/", True, False)],
)
def test_a_file_stays_for_a_container_that_may_run_the_site(own, source, is_writable, stays):
    own.set_engine([{"Name": "/worker", "Mounts": [{"Source": str(own.dir / source), "RW": is_writable}]}])
    own.plan()
    done = own.try_clean()
    assert done.returncode == 0 and (PASSWORD in (own.dir / ".env").read_text()) == stays
    assert ("the container worker has it" in done.stdout and "Nothing was removed" in done.stdout) == stays


def test_the_advice_for_releases_beside_the_site_covers_the_next_one(own):
    releases = own.world.dir / "shop-deploy"
    run("mkdir", releases)
    own.dir.rename(releases / "20270101120000")
    own.dir.symlink_to(releases / "20270101120000")
    advice = r"`sudo (cfgctl env setup [^`]* --link [^`]*)`"
    assert "--link" in own.refusal()
    (command,) = re.findall(advice, own.setup("--link", own.dir).stderr)
    refused = own.try_clean()
    assert refused.returncode and re.findall(advice, refused.stderr) == [command]

    own.sh(f"{command} --yes")
    assert own.try_clean().returncode == 0
    run("cp", "-a", releases / "20270101120000", releases / "20270102120000")
    assert own.sh(f"php {releases}/20270102120000/index.php") == PASSWORD
    assert "has no link" not in refusal(own.host, "env", "unlink", own.dir)
