"""Where a link ends, in the usual layouts of deployments and between applications that start each other."""

import harness
import pytest
from features.environments.frameworks import FETCH, LIBRARIES
from features.environments.test_links import ENV, LOADERS, PASSWORD, URL, Site


@pytest.fixture(scope="module")
def shared(shared_world):
    return Site(shared_world)


@pytest.fixture
def site(shared, tmp_path):
    shared.dir = tmp_path / "shop"
    shared.links.unlink(missing_ok=True)
    return shared


def install(site, *folders, password=PASSWORD, root="public"):
    for folder in folders:
        site.write(f"{folder}/.env", f"DB_PASSWORD={password}")
        site.write(f"{folder}/{root}/index.php")


def seen(site, *folders):
    return [site.sh(f"CFGSTORE_LINK=on php {it}/index.php") for it in folders]


# Doctor examines every pool that it sees, and would wait for the store of another test that ends meanwhile.
@pytest.mark.isolated
def test_a_symlink_gives_the_variables_to_shared_code_but_not_to_another_application(site):
    install(site.linked(), ".", "..", "../blog", "../shared")
    own = {"vendor": "blog/vendor", "public/files": "shared/public", "public/wp": "wordpress"}
    others = {"public/news": "blog/public", "blog": "blog"}
    for name, target in (own | others).items():
        (site.dir / name).symlink_to(site.write(f"../{target}/index.php").parent)
    assert seen(site, *own, *others) == [URL] * 3 + ["-"] * 2
    assert site.pool().respond(site.dir / "public/news/index.php")[1] == "-"
    assert "public/news" in site.host.try_ctl("doctor").stdout


@pytest.mark.parametrize("root", ["public_html", "web", "httpdocs"])
def test_a_document_root_suffices_for_an_application(site, root):
    install(site.linked(), ".", "staging", root=root)
    site.write(f"{root}/.env", "")
    assert seen(site, root, f"staging/{root}") == [URL, "-"]


@pytest.mark.parametrize(
    "folders",
    ["blue green staging", "shop-a shop-b shop", "out/1f2e3d4 out/abcdefa out/blog", "v9 v10.1 v10-test",
     "20260101-main 20260102-fix blog", "shop-1 shop-2 shop3", "2026-01-02T10-30-00Z 2026-01-03T09-00-00Z t"],
)
def test_a_link_covers_the_next_copy_before_the_switch(site, folders):
    install(site, *(folders := folders.split()))
    (site.dir / "current").symlink_to(folders[0])
    for line in f"{site.dir} = {ENV}", f"{site.dir}/current = {ENV} symlink":
        site.links.write_text(line)
        assert seen(site, *(f"{it}/public" for it in folders)) == [URL, URL, "-"]


@pytest.mark.parametrize("named", [".", "current"])
def test_link_leaves_out_the_neighbours_of_the_current_copy(site, named):
    install(site, "apps/shop-v1", "apps/shop-v2")
    install(site, "apps/blog", password="other")
    (site.dir / "current").symlink_to("apps/shop-v1")
    assert "shop-v2/.env still holds" in site.host.try_ctl("env", "link", ENV, site.dir / named).stderr
    assert seen(site, "apps/shop-v2/public", "apps/blog/public") == [URL, "-"]


@pytest.mark.parametrize(
    ("live", "other", "password"), [("left", "right", PASSWORD), ("app-1", "app-2", "x"), ("builds/1", "builds/c", "x")]
)
def test_link_refuses_where_the_files_contradict_the_names(site, live, other, password):
    install(site, live)
    install(site, other, password=password)
    (site.dir / "current").symlink_to(live)
    done = site.host.try_ctl("env", "link", ENV, site.dir / "current")
    assert done.returncode and str(site.dir / other) in done.stderr and not site.links.exists()


def test_the_current_copy_is_linked_by_its_real_path_only_after_the_other(site):
    install(site, "left", "right")
    (site.dir / "current").symlink_to("left")
    assert "right have no link" in site.host.try_ctl("env", "link", ENV, site.dir / "left").stderr
    site.links.write_text(f"{site.dir}/right = {ENV}")
    site.host.ctl("env", "link", ENV, site.dir / "left")


def test_an_old_release_may_have_an_old_password(site):
    install(site, "deploys/1", password="old")
    install(site, "deploys/2")
    (site.dir / "current").symlink_to("deploys/2")
    site.host.ctl("env", "link", ENV, site.dir / "current")
    assert seen(site, "deploys/1/public") == [URL]


@pytest.mark.parametrize("folder", ["laravel", "laravel/releases/1", "laravel/blue"])
def test_a_document_root_may_lie_beside_its_application(site, folder):
    install(site.linked(), folder, "staging")
    named = "laravel/current" if "/" in folder else folder
    if named != folder:
        (site.dir / named).symlink_to(site.dir / folder)
    page = site.write("public_html/index.php")
    page.write_text(page.read_text().replace("<?php", f"<?php $app = __DIR__ . '/../{named}/bootstrap/app.php';"))
    assert [it == URL for it in seen(site, "public_html", f"{folder}/public", "staging/public")] == [True, True, False]


def test_the_link_of_an_inner_deployment_outranks_the_one_around_it(site):
    install(site, "staging/out/1", "staging/out/2")
    (site.dir / "staging/current").symlink_to("out/1")
    site.links.write_text(f"{site.dir} = shop/missing\n{site.dir}/staging/current = {ENV} symlink")
    assert seen(site, "staging/current/public", "staging/out/2/public") == [URL, URL]


@pytest.mark.isolated
def test_files_must_not_outrank_the_link(site):
    install(site, ".")
    site.write("composer.json", '{"extra": {"runtime": {"dotenv_overload": true}}}')
    assert "composer.json lets" in site.refusal()
    site.write("composer.json", '{"extra": {"runtime": {"dotenv_overload": false}}}')
    site.write("index.php", "<?php\n// $dotenv->overload();\nDotenv::createUnsafeImmutable('.');")
    site.write("wp-config.php", "<?php Dotenv::createMutable('.');")
    said = site.linked().host.try_ctl("--json", "doctor").stdout
    assert "wp-config.php lets" in said and said.count(" lets the ") == 1


def test_link_does_not_advise_deleting_what_a_dump_or_another_app_env_needs(site):
    site.write("bin/console")
    site.write(".env", "HTTP_API=https://$URL\nURL=${HOST}/${DB_PASSWORD}")
    site.write(".env.local", f"DB_PASSWORD={PASSWORD}")
    said = site.host.try_ctl("env", "link", ENV, site.dir).stderr
    assert "DB_PASSWORD; keep" in said and "can delete" not in said
    site.write(".env", "")
    site.write(".env.tenant", f"DB_PASSWORD={PASSWORD}")
    said = site.host.try_ctl("env", "link", ENV, site.dir).stderr
    assert "local still holds DB_PASSWORD; you can" in said and "tenant still holds DB_PASSWORD; another" in said


@pytest.mark.fetches(*FETCH)
def test_a_link_outranks_the_files_of_an_unlinked_symfony_parent(site):
    library = "Symfony/Component/Dotenv"
    load = f"<?php require '{LIBRARIES}/autoload.php'; require '{library}/autoload.php'; {LOADERS[library]}"
    site.linked().write(".env", "APP_ENV=dev\nURL=default\nOWN=child")
    site.write("child.php", f"{load} echo $_ENV['APP_ENV'], $_ENV['URL'], $_ENV['OWN'];")
    site.write("../.env", "APP_ENV=prod\nHOST=parent\nURL=parent\nOWN=parent")
    site.write("../parent.php", f"{load} proc_close(proc_open($argv[1], [], $p, 'shop', $_ENV + getenv()));")
    for prefix in "", f"{harness.BUILD}/cfgctl env run {ENV} --":
        assert site.sh(f"cd ..; php parent.php '{prefix} php child.php'") == f"prod{URL}child"


def test_a_child_without_a_link_or_files_says_that_it_drops_the_variables(site):
    install(site.linked(), "../blog")
    site.write("../tool.php")
    site.write("run.php", "<?php passthru($argv[1]);")
    assert "drops the variables" in site.sh("php run.php 'php ../tool.php' 2>&1")
    quiet = "php ../blog/public/index.php; CFGSTORE_LINK=off php ../tool.php; php -r 1\\;"
    assert site.sh(f"php run.php '{quiet}' 2>&1; php ../tool.php 2>&1") == "---"
