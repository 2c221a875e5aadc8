"""What a site's user cannot do to root or to a neighbour. docs/reference/site-protection.md names these tests."""

import re
import shutil

import harness
import pytest
from features.environments import test_status_warnings
from features.environments.keys import PROD
from features.environments.moving import SKELETONS
from features.environments.unix_users import BLOG, DEPLOY, SHOP
from features.environments.untrusted import (
    OWN_DOTENV,
    PAGE,
    SECRET_OF_BLOG,
    SECRET_OF_ROOT,
    Neighbours,
    let_read,
)

pytestmark = pytest.mark.root
LARAVEL_THAT_BOOTS = {
    "artisan": "",
    "vendor/autoload.php": "",
    "bootstrap/app.php": """<?php return new class {
        function make($name) { return $this; }
        function bootstrapWith($steps) { %s }
        function all() { return ['name' => 'shop']; }
    };""",
}


@pytest.fixture
def sites(world):
    return Neighbours(world)


def install_laravel(sites, code=""):
    sites.write({name: text.replace("%s", code) for name, text in LARAVEL_THAT_BOOTS.items()})
    sites.sh(f"chown -R {SHOP} .")


@pytest.mark.parametrize(
    "trick",
    [
        "ln -sf ../blog/.env .env",
        "ln -sf ../private/.env .env",
        "ln -s ../blog/.env .env.local; mkdir bin; touch bin/console",
        "ln -s ../blog hop; ln -sf hop/.env .env",
        "rm .env; ln -s ../blog current",
        "mkdir .env.x bin; touch bin/console; echo APP_ENV=x/../../blog/.env >.env",
    ],
)
def test_a_site_cannot_import_a_file_that_it_cannot_read(sites, trick):
    sites.as_user(SHOP, trick)
    said = sites.ctl("env", "setup", PROD, sites.dir, "--yes", "--no-check")
    said += sites.ctl("env", "import", PROD, sites.dir)
    said += sites.ctl("env", "import", PROD, sites.dir / ".env")
    said += sites.ctl("env", "export", PROD)
    assert SECRET_OF_BLOG not in said and SECRET_OF_ROOT not in said


def test_a_hard_link_to_a_closed_file_is_refused(sites):
    sites.sh("ln -f ../private/.env .env")
    assert "is a hard link to a file that the site's user cannot read" in sites.refusal()


def test_root_still_reads_a_file_of_its_own_and_a_shared_one(sites):
    sites.sh("chown root .env")
    assert sites.plan("--dry-run")["files"] == [f"{sites.dir}/.env"]

    sites.write({"../shared/.env": OWN_DOTENV})
    sites.as_user(SHOP, "ln -sf ../shared/.env .env")
    sites.plan()
    assert sites.password_of(sites.dir / "index.php", SHOP) == "secret-of-the-shop"


def test_an_access_list_admits_only_the_users_on_it(sites):
    sites.sh(f"chown -R {DEPLOY} .")
    let_read(sites.dir / ".env", SHOP)
    sites.on_host_with_pools(f"cfgctl --timeout=60 env setup {PROD} . --yes")
    assert sites.password_of(sites.dir / "index.php", SHOP) == "secret-of-the-shop"
    assert "secret-of-the-shop" not in sites.users.ctl(sites.host, BLOG, "env", "get", PROD, "DB_PASSWORD").stdout


@pytest.mark.isolated
def test_doctor_names_a_user_who_could_not_have_read_the_files(sites):
    sites.plan()
    assert "although it cannot read" not in sites.ctl("doctor")
    sites.host.ctl("env", "link", PROD, sites.dir, "--unix-user", BLOG)
    assert f"the unix user {BLOG} gets the secrets of {PROD}, although it cannot read" in sites.ctl("doctor")


@pytest.mark.isolated
def test_a_neighbours_own_php_fpm_speaks_for_no_other_user(sites):
    install_laravel(sites)
    pool = f"user = {SHOP}\nlisten = {sites.blog}/fpm.sock\npm = ondemand\npm.max_children = 1\n"
    config = f"[global]\nerror_log = {sites.blog}/fpm.log\n[own]\n{pool}env[LD_PRELOAD] = {sites.library}\n"
    sites.write({"../blog/fpm.conf": config})
    sites.world.spawn(*sites.users.become(BLOG), harness.fpm.program(), "-n", "-F", "-y", sites.blog / "fpm.conf")
    harness.eventually((sites.blog / "fpm.sock").exists)
    sites.plan()
    sites.ctl("doctor")
    assert sites.who_ran_the_bait() <= {BLOG}


@pytest.mark.parametrize("trick", ["access list", "releases in /tmp"])
def test_a_site_cannot_choose_a_neighbour_to_run_its_code(sites, trick):
    install_laravel(sites, f"exec('{sites.program}');")
    if trick == "access list":
        let_read(sites.dir / ".env", BLOG)
        sites.as_user(SHOP, "chmod u-rw .env; chmod 055 .")
    else:
        release = sites.uploads / "releases/1"
        sites.as_user(SHOP, f"chmod 644 .env; mkdir -p {release}; cp -a . {release}; ln -s {release} current")
    sites.on_host_with_pools(f"cfgctl --timeout=60 env setup {PROD} . --yes || true")
    assert sites.who_ran_the_bait() <= {SHOP}


def test_a_symlink_opens_no_private_site_inside_a_site(sites):
    sites.sh("mv ../blog staging; chmod 700 staging")
    sites.as_user(SHOP, "ln -sf staging/.env .env")
    assert "cannot read" in sites.refusal()


@pytest.mark.parametrize("folder", ["blog", "settings"])
def test_a_deployment_user_lends_no_site_its_access_to_another(sites, folder):
    if folder == "settings":
        sites.link_blog()
        sites.sh("cd ..; mkdir settings; mv blog/.env settings; ln -s ../settings/.env blog")
    sites.sh(f"chown -R {DEPLOY} ../{folder}; touch ../blog/artisan")
    sites.as_user(SHOP, f"ln -sf ../{folder}/.env .env")
    assert "cannot read" in sites.setup("--unix-user", DEPLOY).stderr
    assert SECRET_OF_BLOG not in sites.ctl("env", "export", PROD)


@pytest.mark.parametrize("owner", [DEPLOY, "root"])
def test_the_proof_runs_as_the_pool_that_has_the_group_of_the_files(sites, owner):
    install_laravel(sites, f"exec('{sites.program}');")
    sites.sh(f"chown -R {owner}:{SHOP} .; chmod 640 .env")
    sites.on_host_with_pools(f"cfgctl --timeout=60 env setup {PROD} . --yes")
    assert sites.who_ran_the_bait() == {SHOP}


def test_an_access_list_alone_does_not_say_as_whom_the_proof_runs(sites):
    install_laravel(sites, f"exec('{sites.program}');")
    sites.sh(f"chown -R {DEPLOY} .")
    let_read(sites.dir / ".env", SHOP)
    setup = f"cfgctl --timeout=60 env setup {PROD} . --yes"
    assert "name it with --pool" in sites.on_host_with_pools(f"! {setup}") and not sites.who_ran_the_bait()
    sites.on_host_with_pools(f"{setup} --pool {SHOP}")
    assert sites.who_ran_the_bait() == {SHOP}


def test_link_and_unlink_say_which_file_they_could_not_compare(sites):
    sites.host.ctl("env", "import", PROD, sites.dir)
    sites.as_user(SHOP, "ln -sf ../private/.env .env")
    assert "was not compared" in sites.ctl("env", "link", PROD, sites.dir, "--unix-user", SHOP)
    assert "was not compared" in sites.ctl("env", "unlink", sites.dir) and PROD in sites.links.read_text()


def test_a_site_cannot_block_the_removal_of_a_user(sites):
    sites.plan("--unix-user", BLOG)
    sites.as_user(SHOP, "ln -s / current")
    sites.host.ctl("env", "link", PROD, sites.dir, "--no-unix-user", BLOG, "--force")
    assert BLOG not in sites.links.read_text()


@pytest.mark.parametrize("format", ["sha1", "sha256"])
def test_clean_knows_what_git_tracks_even_with_a_private_tmpdir(sites, format):
    sites.as_user(SHOP, f"export HOME=.; git init -q --object-format={format}; git add index.php")
    sites.plan()
    sites.host.variables["TMPDIR"] = str(sites.roots_file.parent)
    sites.clean()
    assert "DB_PASSWORD" not in (sites.dir / ".env").read_text()


def test_the_proof_runs_the_application_as_its_user(sites):
    install_laravel(sites, f"exec('{sites.program}');")
    sites.plan()
    assert sites.who_ran_the_bait() == {SHOP}


@pytest.mark.parametrize(
    "first_line",
    ["{php} -dextension={library}", "/usr/bin/env -S php -d extension={library}", "{php} -c{site}", "{site}/php"],
)
def test_explain_runs_nothing_that_a_script_chooses(sites, first_line):
    sites.plan()
    first_line = first_line.format(php=shutil.which("php"), library=sites.library, site=sites.dir)
    sites.write({"artisan": f"#!{first_line}\n<?php\n", "php.ini": f"extension={sites.library}\n"})
    sites.sh(f"cp {sites.program} php; chmod +x artisan; chown -R {SHOP} .")
    assert sites.sh("cfgctl env explain -- ./artisan migrate 2>&1 || true")
    assert "root" not in sites.who_ran_the_bait()


@pytest.mark.parametrize(
    "trap",
    [
        "git config core.fsmonitor {program}",
        "rm .git/index; mkfifo .git/index",
        "rm .git/config; mkfifo .git/config",
        "ln -sf {roots_file} .git/index",
    ],
)
def test_clean_runs_no_setting_of_git_and_waits_for_no_pipe(sites, trap):
    sites.plan()
    sites.allow_cleaning()
    trap = trap.format(program=sites.program, roots_file=sites.roots_file)
    sites.as_user(SHOP, f"export HOME=.; git init -q; git add index.php; {trap}")
    sites.sh("chown root .git; chmod 777 .git")
    said = sites.ctl("env", "clean", sites.dir, "--dry-run")
    assert said and SECRET_OF_ROOT not in said and not sites.who_ran_the_bait()


@pytest.mark.parametrize("target", ["../blog", "../blog/public", "..", "/"])
@pytest.mark.isolated
def test_a_repointed_symlink_claims_nothing_outside_its_site(sites, target):
    sites.write({"../blog/public/index.php": PAGE, "../tool.php": PAGE})
    sites.as_user(SHOP, "mkdir blue; mv .env index.php blue; ln -s blue current")
    sites.link_blog()
    sites.host.ctl("env", "import", PROD, sites.dir / "blue")
    sites.host.ctl("env", "link", PROD, sites.dir / "current", "--unix-user", SHOP)
    assert sites.password_of(sites.dir / "current/index.php", SHOP) == "secret-of-the-shop"

    sites.as_user(SHOP, f"ln -sfn {target} current")
    assert sites.password_of(sites.blog / "public/index.php", BLOG) == SECRET_OF_BLOG
    assert sites.password_of(sites.world.dir / "tool.php") == ""
    assert "which is outside its site" in sites.ctl("doctor")


def test_the_status_names_a_symlink_that_php_does_not_follow(sites):
    sites.as_user(SHOP, "mkdir blue; mv .env index.php blue; ln -s blue current")
    sites.host.ctl("env", "import", PROD, sites.dir / "blue")
    sites.host.ctl("env", "link", PROD, sites.dir / "current", "--unix-user", SHOP)
    sites.as_user(SHOP, "ln -sfn ../blog current")
    assert "the site runs on its own files" in sites.ctl("env", "status", PROD)

    sites.host.ctl("env", "link", PROD, sites.blog, "--force")
    assert "the site runs on its own files" not in sites.ctl("env", "status", PROD)
    assert "which is outside its site" not in sites.ctl("doctor")


def test_unlink_and_clean_act_only_on_the_named_site(sites):
    sites.plan()
    sites.link_blog()
    sites.allow_cleaning()
    sites.as_user(SHOP, "ln -s ../blog current")
    sites.ctl("env", "clean", sites.dir, "--yes")
    sites.ctl("env", "unlink", sites.dir, "--force")
    assert SECRET_OF_BLOG in (sites.blog / ".env").read_text()
    assert sites.password_of(sites.blog / "index.php", BLOG) == SECRET_OF_BLOG


def test_a_folder_in_place_of_the_mirror_leaves_the_saved_copy_in_use(sites):
    sites.link_blog()
    sites.host.ctl("env", "status", "blog/prod", "--wait")
    mirrors = {link.resolve() for link in sites.host.dir.glob("mirror*")}
    sites.host.stop()
    for mirror in mirrors:
        shutil.rmtree(mirror, ignore_errors=True)
        sites.world.callback(shutil.rmtree, mirror, ignore_errors=True)
        sites.as_user(SHOP, f"mkdir {mirror}")
    log = sites.uploads / "php.log"
    pool = f"user = {BLOG}\ngroup = nogroup\nphp_admin_value[cfgstore.data_dir] = {sites.host.dir}"
    server = harness.Fpm(sites.world, f"error_log={log}", workers=1, config=pool, env=sites.host.env())
    assert server.respond(sites.blog / "index.php")[1] == SECRET_OF_BLOG
    assert "saved copy of blog/prod, of revision" in log.read_text() and "because the mirror at" in log.read_text()


@pytest.mark.parametrize("trick", ["ln -sf ../private/.env .env", "ln -sf ../blog/.env .env", "ln -sf ../new .env"])
def test_restored_values_stay_in_the_site(sites, trick):
    sites.write(SKELETONS["laravel"][0]).plan("--no-check")
    sites.clean()
    sites.as_user(SHOP, trick)
    assert "nothing was unlinked" in sites.ctl("env", "unlink", sites.dir, "--restore-files")
    assert sites.sh("cd ..; grep -ls secret-of-the-shop new blog/.env private/.env || true") == ""


@pytest.mark.parametrize("options", ["-o out --force", "-o out/new"])
def test_an_export_follows_no_symlink_to_a_closed_folder(sites, options):
    sites.host.ctl("put", "/a/b", "1")
    sites.as_user(SHOP, "ln -s ../private out")
    assert "name its real path" in sites.sh(f"! cfgctl export --prefix=/a/ {options} 2>&1")
    assert sites.sh("ls -A ../private") == ".env\n"


def test_root_saves_no_file_through_a_symlink_to_a_closed_folder(sites):
    sites.host.ctl("env", "create", PROD)
    sites.sh("cfgctl snapshot save ../saved.db && cfgctl --keyring=../private/keys keys new --pattern='/a/*'")
    sites.as_user(SHOP, "ln -s ../private out; ln -s ../private/keys keys")
    before = sites.sh("ls -Ali ../private")
    for command in (
        "cfgctl snapshot save out/new",
        "cfgctl snapshot restore ../saved.db --data-dir out/new",
        "cfgctl mirror save out/new",
        "cfgctl mirror save keys",
        "cfgctl env recovery-key out/new",
        "cfgctl env rotate --master out/new",
        "cfgctl --keyring=out/new keys new --pattern='/a/*'",
        "cfgctl --keyring=keys keys rotate",
        "cfgctl tls init --dir out/new",
        "cfgctl cluster init --member a=127.0.0.1 --dir out",
        "timeout 60 cfgstored --data-dir out/new",
    ):
        assert "name its real path" in sites.sh(f"! {command} 2>&1"), command
    assert sites.sh("ls -Ali ../private") == before


def test_root_leaves_no_saved_file_to_the_user_who_created_it_first(sites):
    sites.as_user(SHOP, "mkdir own tls; ln -s own out; touch own/seed tls/web.key")
    commands = {"own/seed": "mirror save out/seed", "tls/web.key": "tls init --client web --renew --dir tls"}
    for file, command in commands.items():
        assert "now belongs to root" in sites.sh(f"cfgctl {command} 2>&1")
        assert sites.sh(f"test -s {file} && stat -c '%u %a' {file}") == "0 600\n"


def test_a_new_link_names_an_old_override(sites):
    sites.write({".env": OWN_DOTENV + "DB_HOST=db1\n"}).plan()
    sites.host.ctl("env", "override", PROD, "DB_HOST=elsewhere")
    sites.host.ctl("env", "unlink", sites.dir, "--force")
    for command in ("setup", PROD, sites.dir, "--dry-run"), ("link", PROD, sites.dir, "--unix-user", SHOP):
        assert re.search("overrid.*DB_HOST", sites.ctl("env", *command))


def test_a_script_named_like_piped_code_gets_roots_php_no_variables(sites):
    sites.plan()
    sites.as_user(SHOP, "ln -s ../shop/index.php 'Standard input code'", sites.uploads)
    command = sites.users.php_command("root")
    assert harness.run(*command, stdin=PAGE, env=sites.host.env(), cwd=sites.uploads).stdout == ""


def test_clean_finds_a_leftover_secret_that_has_a_hash_sign(sites):
    sites.write({".env": 'APP_ENV=prod\nDB_PASSWORD="correct #horse-4711"\n'})
    sites.sh("cp -p .env .env.backup")
    sites.plan()
    assert ".env.backup" in sites.clean() + sites.ctl("env", "clean", sites.dir, "--dry-run")


def test_explain_lists_only_the_files_that_the_framework_reads(sites):
    sites.write(SKELETONS["codeigniter"][0] | {".env.local": "DB_PASSWORD=unread\n"}).plan()
    assert ".env.local" not in sites.ctl("env", "explain", sites.dir)


@pytest.mark.parametrize("trap", ["mkfifo .env", "ln -s /dev/zero .env", "ln -s /dev/stdin .env"])
def test_a_pipe_or_a_device_hangs_no_command(sites, trap):
    sites.plan()
    sites.as_user(SHOP, f"rm .env; {trap}; mkfifo artisan composer.json")
    for named in sites.dir, sites.dir / ".env":
        assert sites.host.try_ctl("env", "import", PROD, named).returncode != 0
    for command in ("setup", PROD, sites.dir, "--yes"), ("explain", sites.dir), ("clean", sites.dir, "--dry-run"):
        assert sites.ctl("env", *command)


def test_the_table_of_the_manual_names_existing_tests():
    page = harness.ROOT / "docs/reference/site-protection.md"
    rows = re.findall(r"^\|.* `(test_\w+)` \|$", page.read_text(), re.M)
    assert rows and set(rows) <= globals().keys() | vars(test_status_warnings).keys()
