"""What `cfgctl env setup` plans, proves and refuses. test_move.py has whole sites on packaged hosts."""

import re

import harness
import pytest
from features.environments.frameworks import FETCH, LARAVEL
from features.environments.keys import PROD, STAGING, declare, refusal
from features.environments.moving import PASSWORD, SKELETONS, Move
from features.environments.unix_users import BLOG, SHOP

pytestmark = pytest.mark.root
DOTENV = f"APP_ENV=prod\nAPP_NAME=Shop\nDB_HOST=db1\nDB_PASSWORD={PASSWORD}\n"


@pytest.fixture
def move(world):
    return Move(world)


@pytest.mark.parametrize("framework", SKELETONS)
def test_each_framework_moves_in_and_leaves_by_the_advice(move, framework):
    files, dotenv = SKELETONS[framework]
    move.write(files | {dotenv: DOTENV, "show.php": "<?php echo $_ENV['DB_HOST'], $_SERVER['DB_PASSWORD'];"})
    plan = move.plan("--no-check")
    assert (plan["framework"], plan["files"][-1]) == (framework, str(move.dir / dotenv))
    assert plan["tools"] == {"bedrock": ["wp"], "drupal": ["drush"]}.get(framework, [])
    move.host.ctl("env", "set", PROD, "DB_HOST=0")
    move.clean()
    assert re.fullmatch(r"# .*cfgstore.*\n+(#.*\n+)?APP_ENV=prod\n", (move.dir / dotenv).read_text())
    assert '"ignored":[]' in move.host.ctl("env", "explain", move.dir, "--json")
    assert move.sh("php show.php") == f"0{PASSWORD}"
    move.sh(f"truncate -s -1 {dotenv}; chmod 640 {dotenv}")
    (command,) = re.findall(r"`(sudo .*?)`", refusal(move.host, "env", "unlink", move.dir))
    move.sh(command.replace("sudo ", ""))
    assert PASSWORD in (move.dir / dotenv).read_text() and move.links.read_text() == ""
    assert move.sh(f"stat -c %a {dotenv}") == "640\n"


def test_bedrock_is_told_how_to_keep_its_secrets_out_of_the_server_array(move):
    move.write(SKELETONS["bedrock"][0] | {".env": DOTENV})
    (line,) = re.findall(r"unset\(.*;", move.setup().stderr)
    move.write({"show.php": f"<?php {line} echo $_SERVER['DB_PASSWORD'] ?? 'only ', getenv('DB_PASSWORD');"})
    assert move.sh("php show.php") == f"only {PASSWORD}"


def test_a_cleaned_laravel_cannot_fall_back_to_sqlite(move):
    move.write(SKELETONS["laravel"][0] | {".env": DOTENV + "DB_CONNECTION=mysql\n"}).plan("--no-check")
    move.clean()
    assert (move.dir / ".env").read_text().endswith("APP_ENV=prod\nDB_CONNECTION=mysql\n")


@pytest.mark.parametrize("has_containers", [True, False])
def test_no_file_is_cleaned_that_compose_gives_to_containers(move, has_containers):
    move.write({".env": DOTENV, "compose.yaml": "services: {app: {env_file: .env}}"}).plan()
    page = "docs/operate/docker.md#run-in-production-with-docker-compose"
    assert page in refusal(move.host, "env", "clean", move.dir, "--yes")
    if has_containers:
        move.write({"compose.yaml": "services: {app: {environment: {CFGSTORE_ENVIRONMENT: shop/prod}}}"})
    else:
        move.plan("--reader=laravel")
    move.allow_cleaning()
    done = move.host.try_ctl("env", "clean", move.dir, "--yes")
    if not has_containers:
        assert done.returncode and "Compose gives" in done.stderr
        done = move.host.try_ctl("env", "clean", move.dir, "--yes", "--force")
    assert "Cleaned" in done.stdout


@pytest.mark.parametrize(
    "lines", ["QUEUE_CONNECTION=redis\nREDIS_HOST=redis1\n", f"DATABASE_URL=mysql://shop:{PASSWORD}@db1/orders\n"]
)
def test_a_site_that_shares_the_data_of_another_environment_needs_yes(move, lines):
    move.write({".env": lines}).host.ctl("env", "import", "shop/staging", move.dir / ".env")
    refused = refusal(move.host, "env", "setup", PROD, move.dir)
    assert f"{PROD} and shop/staging share" in refused and "would share its data" in refused
    assert PROD not in move.host.ctl("env", "list")
    assert " share " in move.setup().stderr and move.links.exists()

    move.write({"../staging/index.php": ""})
    assert "would share its data" in refusal(move.host, "env", "link", "shop/staging", move.world.dir / "staging")


def test_an_application_without_a_dotenv_file_is_told_what_to_do(move):
    assert "docs/env/move.md#move-settings-from-a-php-file" in move.write({"index.php": ""}).refusal()
    assert "docs/env/wordpress.md" in move.write({"wp-config.php": ""}).refusal()
    declare(move.host)
    move.plan()
    said = refusal(move.host, "env", "unlink", move.dir)
    assert "no dotenv file" in said and ".env" not in said


def test_cakephp_takes_all_of_its_file_or_nothing(move):
    move.write(SKELETONS["cakephp"][0] | {"config/.env": DOTENV.replace("Shop", "")})
    assert "the store lacks APP_NAME, DB_HOST" in move.refusal("--except=DB_HOST")
    assert "enable the dotenv block" in move.write({"config/bootstrap.php": "// new Dotenv"}).refusal()


def test_an_untouched_line_of_codeigniter_is_no_ignored_edit(move):
    move.write(SKELETONS["codeigniter"][0] | {".env": DOTENV + "COLOUR=a#b\n"}).plan()
    assert move.host.ctl("env", "get", PROD, "COLOUR") == "a#b\n"
    assert '"ignored":[]' in move.host.ctl("env", "explain", move.dir, "--json")


def test_the_cache_of_codeigniter_is_reported(move):
    move.write(SKELETONS["codeigniter"][0] | {".env": DOTENV, "writable/cache/FactoriesCache_config": ""})
    for done in move.setup(), move.host.try_ctl("doctor"):
        assert "$configCacheEnabled" in done.stdout
    harness.eventually(lambda: "$configCacheEnabled" in move.host.try_ctl("env", "status", PROD).stdout)


@pytest.mark.parametrize("target, line", [("releases/7", "releases/*"), ("builds/7", "builds/*"), ("blue", "*")])
def test_the_plan_covers_later_copies(move, target, line):
    move.write({f"{target}/index.php": "", f"{target}/.env": DOTENV})
    (move.dir / "current").symlink_to(target)
    assert move.plan("--dry-run")["directories"] == [f"{move.dir}/{line}"]
    assert "add --yes" in refusal(move.host, "env", "setup", PROD, move.dir)
    assert not move.links.exists() and "does not exist" in refusal(move.host, "env", "get", PROD, "DB_HOST")


def test_the_plan_takes_no_neighbour_for_a_copy(move):
    targets = {"a": "deployments/shop", "b": "shop-1", "c": "disk/shop", "d": "out/1f2e3d4"}
    move.write({f"{it}/.env": DOTENV for it in (*targets.values(), "current")})
    for name, target in targets.items():
        (move.dir / name).symlink_to(target)
    top = move.dir
    for name in "a", "b", "d":
        move.dir = top / name
        assert "--link" in move.refusal()
    for name in "c", "current":
        move.dir = top / name
        assert move.plan()["directories"] == [str(move.dir)]
        assert "remove" in move.clean()

    move.dir = top / "a"
    move.plan("--link", move.dir)
    move.allow_cleaning()
    assert "covers only the target" in refusal(move.host, "env", "clean", move.dir, "--yes")


def test_link_and_unlink_cover_every_line_and_a_repetition_undoes_nothing(move):
    move.write({f"{it}/{name}": DOTENV for it in ("left", "right") for name in (".env", "index.php", "wp-config.php")})
    (move.dir / "current").symlink_to("left")
    assert "--link" in move.refusal()
    move.plan("--link", move.dir / "left", "--link", move.dir / "right", "--no-tool=wp", "--unix-writer", SHOP)
    move.host.ctl("env", "link", PROD, move.dir / "current", "--no-restart")
    move.host.ctl("env", "set", PROD, "DB_HOST=db2")
    move.plan()
    lines = [f"{move.dir}/{it} = {PROD} no-restart writer:{SHOP}" for it in ("left", "right")]
    assert move.links.read_text().splitlines() == lines and move.host.ctl("env", "get", PROD, "DB_HOST") == "db2\n"
    assert "--replace" in move.setup(environment=STAGING).stderr
    move.host.ctl("env", "unlink", move.dir, "--force")
    assert move.links.read_text() == ""


def test_a_repetition_leaves_a_declined_cache_off(move):
    move.write(SKELETONS["laravel"][0] | {".env": DOTENV, "bootstrap/cache/config.php": "<?php return [];"})
    for options, chosen in (["--no-cache-config"], []), ([], []), (["--cache-config"], ["cache-config"]):
        assert move.plan("--no-check", *options)["options"] == chosen


def test_an_existing_environment_must_fit_the_files(move):
    declare(move.host)
    assert "other values for NAME" in move.write({".env": "NAME=Blog\n"}).refusal()
    assert "other values for DB_PASSWORD" in move.write({".env": "DB_PASSWORD=of-another-site\n"}).refusal()
    assert "now has other values" in move.setup("--allow-changes").stdout
    assert "lacks MORE, which stay" in move.write({".env": "MORE=1\n"}).setup().stderr


def test_no_value_that_nginx_passes_is_replaced_unasked(move):
    block = "server { # a site\n  root %s/public;\n  location / {\n    %s;\n  }\n}\n"
    blocks = block % (move.dir, "include snippets/shop") + block % ("/srv/blog", "fastcgi_param APP_NAME Blog")
    nginx = {
        "nginx.conf": "http {\n  include /etc/nginx/sites/*;\n}\n",
        "sites/all": blocks,
        "snippets/shop": 'fastcgi_param DB_HOST  "db 2";\ninclude snippets/shop;\n',
    }
    move.write({".env": DOTENV, "public/index.php": ""} | {f"../etc/nginx/{name}": it for name, it in nginx.items()})
    mount = f"mount -t overlay -o lowerdir={move.world.dir}/etc:/etc overlay /etc"
    setup = f"unshare --mount sh -c '{mount} && cfgctl --timeout=60 env setup {PROD} . --yes' 2>&1"
    assert "for DB_HOST of /etc/nginx/snippets/shop\n" in move.sh(f"! {setup}")
    assert not move.links.exists()
    move.write({".env": DOTENV.replace("db1", "'db 2'")})
    assert "Linked" in move.sh(setup) and move.host.ctl("env", "get", PROD, "DB_HOST") == "db 2\n"


def test_the_plan_names_another_site_of_the_environment(move):
    top = move.write({"shop/.env": DOTENV, "blog/.env": "TITLE=Blog\n"}).dir
    move.dir = top / "shop"
    assert "already serves" not in move.setup().stderr
    move.dir = top / "blog"
    assert f"already serves {top}/shop" in move.setup("--dry-run").stderr


def test_a_new_staging_site_learns_what_it_still_lacks(move):
    declare(move.host).ctl("env", "copy", PROD, STAGING)
    move.dir.mkdir()
    done = move.setup(environment=STAGING)
    assert "env set`: DB_PASSWORD" in done.stderr and "after the first deployment" in done.stdout


def test_a_symlink_gives_no_site_the_file_of_another(move):
    move.write({"index.php": "", "../blog/.env": DOTENV})
    move.sh(f"ln -s ../blog/.env .; chown {SHOP} .; chown -R {BLOG} ../blog; chmod 700 ../blog")
    harness.Fpm(move.world, pool=move.world.dir.name, workers=1, config=f"user = {BLOG}")
    assert "cannot read" in move.refusal("--pool", move.world.dir.name)


@pytest.mark.fetches(*FETCH)
def test_the_proof_finds_what_only_the_cache_has_made_work(move):
    code = "<?php touch('storage/ran-' . posix_geteuid()); return ['at' => time(), 'release' => %s];"
    move.install(LARAVEL).write({".env": DOTENV, "config/shop.php": code % "env('RELEASE')"})
    move.sh("RELEASE=1 php artisan config:cache; rm storage/ran-*; mkdir -p vendor/cfgstore/cfgstore")
    assert move.plan("--dry-run")["options"] == ["cache-config"] and not list(move.dir.glob("storage/ran-*"))
    assert "other values for shop.release\n" in move.refusal()
    assert [it.name for it in move.dir.glob("storage/ran-*")] == ["ran-33"]

    move.write({"config/shop.php": code % "exec('echo 1')", ".env": DOTENV.replace("db1", "db2")})
    move.sh("php artisan config:cache")
    pool, settings = move.world.dir.name, {"disable_functions": "exec", "cfgstore.data_dir": move.host.dir}
    config = "".join(f"php_admin_value[{name}] = {it}\n" for name, it in settings.items())
    harness.Fpm(move.world, pool=pool, workers=1, config=f"user = {SHOP}\n{config}")
    assert "undefined function exec()" in move.refusal("--pool", pool)
    assert "CFGSTORE_PREFIX=/shop/prod/" in move.setup("--pool", pool, "--keep-config-cache").stdout
    assert move.host.ctl("env", "get", PROD, "DB_HOST") == "db2\n"
    move.clean()
    assert (move.dir / LARAVEL.cache).exists()


@pytest.mark.fetches(*FETCH)
def test_an_existing_environment_must_fit_what_laravel_reads_outside_its_configuration(move):
    move.install(LARAVEL).write({".env": DOTENV + "STRIPE_SECRET=live\n"})
    move.host.ctl("env", "import", PROD, move.dir)
    move.host.ctl("env", "set", PROD, "STRIPE_SECRET=sandbox")
    assert "other values for STRIPE_SECRET\n" in move.refusal()


@pytest.mark.fetches(*FETCH)
def test_a_killed_setup_leaves_the_site_alone_and_can_be_repeated(move):
    code = "<?php touch('storage/began'); while (file_exists('hold')) { usleep(20_000); } return [];"
    move.install(LARAVEL).write({".env": DOTENV, "config/shop.php": code, "hold": ""})
    command = harness.BUILD / "cfgctl", "--timeout=60", "env", "setup", PROD, move.dir, "--yes"
    setup = move.world.spawn(*command, env=move.host.env())
    harness.eventually((move.dir / "storage/began").exists)
    harness.kill_group(setup)
    assert not move.links.exists() and (move.dir / ".env").read_text() == DOTENV
    (move.dir / "hold").unlink()
    assert "settings are the same" in move.setup().stdout
