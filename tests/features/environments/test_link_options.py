"""How `cfgctl env link` writes directories and tools down."""

import json

import pytest
from features.environments.test_layouts import install
from features.environments.test_links import ENV, Site


@pytest.fixture
def site(world):
    return Site(world)


def test_tools_outlast_a_repeated_link_to_the_same_environment(site):
    def options(environment, *words):
        site.host.ctl("env", "link", "--force", environment, site.dir, *words)
        return site.links.read_text().split()[3:]

    assert options(ENV, "--tool=wp-cli.phar", "--tool=vendor/bin/phinx") == ["tool:phinx", "tool:wp"]
    assert options(ENV, "--no-restart") == ["no-restart", "tool:phinx", "tool:wp"]
    assert options(ENV, "--no-tool=phinx", "--tool=drush") == ["tool:drush", "tool:wp"]
    assert options("shop/staging") == []


def test_a_test_runner_or_a_name_that_would_spoil_the_line_is_refused(site):
    for name in "phpunit", "pest.phar", "run-tests", "composer", "artisan", "a=b", "a b", "a\nb", "", "a" * 65:
        assert "--tool" in site.refusal("--force", f"--tool={name}")
    assert "both" in site.refusal("--tool=wp", "--no-tool=wp")


def test_link_names_the_tools_that_it_leaves_out(site):
    for name in "vendor/bin/drush", "vendor/bin/doctrine-migrations", "web/wp-config.php":
        site.write(name)
    install(site, ".")
    said = site.host.try_ctl("env", "link", ENV, site.dir).stderr
    assert "--tool wp --tool drush`" in said and "can delete" not in said
    said = site.host.try_ctl("env", "link", ENV, site.dir, "--tool=wp", "--tool=drush").stderr
    assert "--tool" not in said and "can delete" in said


def test_several_directories_are_checked_and_written_together(site):
    install(site, "left", "right", "out/1", "out/2")
    (site.dir / "current").symlink_to("left")
    for wrong in "missing", "out/v*", "out/*/*", "out/*/..", "current/*", "*/current", "/*":
        assert "cannot link" in site.refusal(site.dir / wrong)
    named = [str(site.dir / it) for it in ("left", "right", "out/*")]
    assert f"covers {site.dir}/out/1, {site.dir}/out/2." in site.host.ctl("env", "link", ENV, *named)
    assert json.loads(site.host.ctl("--json", "env", "link", ENV, *named, named[0]))["directories"] == named
    site.host.ctl("env", "unlink", "--force", named[2])
    assert site.links.read_text().splitlines() == [f"{it} = {ENV}" for it in named[:2]]


def test_a_star_must_not_cover_another_site(site):
    install(site, "sites/shop")
    install(site, "sites/blog", password="other")
    done = site.host.try_ctl("env", "link", ENV, site.dir / "sites/*")
    assert done.returncode and f"would cover {site.dir}/sites/blog," in done.stderr and not site.links.exists()
    expanded = "env", "link", ENV, site.dir / "sites/blog", site.dir / "sites/shop"
    assert "blog have other secrets" in site.host.try_ctl(*expanded).stderr and not site.links.exists()
    install(site, "sites/blog")
    site.links.write_text(line := f"{site.dir}/sites/blog = blog/prod")
    assert "different sites" in site.host.try_ctl(*expanded).stderr and site.links.read_text() == line


def test_link_names_what_it_replaces_in_the_local_file_of_bedrock(site):
    site.write("composer.json", '{"require": {"vlucas/phpdotenv": "^5"}}')
    site.write(".env", "HOST=db1")
    site.write(".env.local", "HOST=local")
    assert ".env.local itself now gets HOST" in site.host.try_ctl("env", "link", ENV, site.dir).stderr


def test_an_inner_link_without_the_new_tool_is_named(site):
    site.links.write_text(f"{site.dir}/releases/* = {ENV}")
    assert "releases/* has its own link" in site.host.try_ctl("env", "link", ENV, site.dir, "--tool=wp").stderr
