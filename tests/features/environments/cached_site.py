"""A deployed Laravel whose link has `cache-config`. Its tests need their own /dev/shm and processes.

CFGSTORE_TEST_LARAVEL may name an installed application of another version, which then replaces Debian's.
"""

import contextlib
import json
import os
import shutil
from pathlib import Path

import harness
from features.environments.frameworks import LARAVEL, copy_libraries
from harness import eventually, fpm, run

ENV, PASSWORD = "shop/prod", "correct-horse-4711"
USER, USER_ID = "www-data", 33
EXTENSIONS = "ctype dom fileinfo iconv intl mbstring pdo tokenizer xml".split()
CONFIG = r"""<?php return [
    'slug' => Illuminate\Support\Str::slug(env('TITLE')),
    'hosts' => explode(',', env('HOSTS')),
    'password' => env('DB_PASSWORD'),
    'from_file' => env('FROM_FILE'),
    'odd' => ["\0\xff'\\", 0.1 + 0.2, -0.0, INF, PHP_INT_MIN, 7 => [], '07' => null, 'CFGSTORE_VALUE'],
    'objects' => [1, [App\Size::Small, 'b' => (object) ['a' => [1]]], new DateTimeZone('Europe/Oslo'), 2],
];"""
# Laravel decides about its cache before it handles a request.
PAGE = r"""<?php
require __DIR__ . '/../vendor/autoload.php';
eval($_SERVER['BEFORE'] ?? '');
$app = require __DIR__ . '/../bootstrap/app.php';
$app->instance('request', Illuminate\Http\Request::capture());
$app->make(Illuminate\Contracts\Http\Kernel::class)->bootstrap();
echo json_encode([
    'is_cached' => !in_array(config_path('shop.php'), get_included_files()),
    'digest' => md5(var_export(config()->all(), true)),
    'title' => getenv('TITLE'),
    'root' => base_path(),
    'result' => eval($_SERVER['AFTER'] ?? ''),
] + Illuminate\Support\Arr::except(config('shop'), ['odd', 'objects']));
"""
APACHE = """LoadModule mpm_prefork_module {modules}/mod_mpm_prefork.so
LoadModule authz_core_module {modules}/mod_authz_core.so
LoadModule php_module {modules}/libphp{version}.so
DefaultRuntimeDir .
ServerName localhost
PidFile apache.pid
ErrorLog apache.log
Listen 127.0.0.1:{port}
User www-data
Group www-data
DocumentRoot {root}/public
SetHandler application/x-httpd-php
<Directory />
AllowOverride None
</Directory>
"""


def install(world):
    """Returns a folder with the application and the extension. The checkout may be closed to other users."""
    world.dir.chmod(0o755)
    code = world.dir / "code"
    shutil.copy(harness.BUILD / "cfgstore.so", world.dir)
    if other := os.environ.get("CFGSTORE_TEST_LARAVEL"):
        run("cp", "-r", other, code)
    else:
        LARAVEL.install(code, copy_libraries(world.dir / "libraries"))
    (code / "config/shop.php").write_text(CONFIG)
    (code / "app/Size.php").write_text("<?php namespace App; enum Size { case Small; }")
    (code / "public/index.php").write_text(PAGE)
    (code / ".env").write_text("FROM_FILE=first\n")
    run("chmod", "-R", "a+rX", world.dir)
    return world.dir


def records():
    return sorted(Path("/dev/shm").glob("cfgstore.config.*/*"))


def processes(text):
    """Returns the IDs of the processes whose command line has a text."""
    found = []
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if text.encode() in file.read_bytes().replace(b"\0", b" "):
                found.append(int(file.parent.name))
    return found


def remove_records():
    eventually(lambda: not processes("config:cache"), "the end of the builds")
    for folder in Path("/dev/shm").glob("cfgstore.config.*"):
        shutil.rmtree(folder)


class CachedSite:
    def __init__(self, world, installed):
        world.dir.chmod(0o755)
        world.callback(remove_records)
        self.world, self.installed, self.top = world, installed, world.dir / "shop"
        self.links, self.current, self.log = world.dir / "links", self.top / "current", self.top / "php.log"
        (ini := world.dir / "etc").mkdir()
        variables = {"CFGSTORE_LINKS": str(self.links), "PHPRC": str(ini), "PHP_INI_SCAN_DIR": ""}
        run("install", "-d", "-m750", "-g", USER, world.dir / "store")
        in_group = "setpriv", f"--regid={USER}", "--clear-groups", harness.BUILD / "cfgstored"
        self.host = world.host("store", variables=variables, program=in_group).start()
        self.settings = [f"extension={it}" for it in EXTENSIONS]
        self.settings += ["zend_extension=opcache", "opcache.file_update_protection=0", "cfgstore.timeout=60"]
        self.settings += [f"cfgstore.data_dir={self.host.dir}", f"error_log={self.log}"]
        (ini / "php.ini").write_text("\n".join([f"extension={installed}/cfgstore.so", *self.settings]))
        self.host.ctl("env", "create", ENV)
        self.set("APP_ENV=production", "TITLE=My Shop", "HOSTS=a,b", f"DB_PASSWORD={PASSWORD}")
        self.links.write_text(f"{self.top}/releases/* = {ENV} cache-config\n")
        run("install", "-d", "-o", USER, self.top, self.top / "releases")
        self.deploy()

    def set(self, *words):
        self.host.ctl("env", "set", ENV, *words)

    def artisan(self, *words, root=None, **variables):
        as_user = "setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"
        return run(*as_user, "php", "artisan", *words, cwd=root or self.root, env=self.host.env(**variables))

    def deploy(self):
        release = self.top / f"releases/{next(self.world.numbers)}"
        run("cp", "-r", self.installed / "code", release)
        run("chown", "-R", f"{USER}:{USER}", release)
        self.artisan("config:cache", root=release)
        self.switch_to(release)

    def switch_to(self, release):
        (self.top / "next").symlink_to(release)
        (self.top / "next").rename(self.current)
        self.root = release

    def add_config(self, code, root=None):
        """Adds a file to config/ without running it."""
        ((root or self.root) / "config/extra.php").write_text(f"<?php {code}")

    def serve(self, *settings, user=USER, config="", workers=1):
        config = f"user = {user}\ngroup = {USER}\n{config}"
        env = harness.environment(CFGSTORE_LINKS=str(self.links))
        options = {"config": config, "workers": workers, "build": self.installed, "env": env}
        self.pool = harness.Fpm(self.world, *self.settings, *settings, **options)
        return self.pool

    def serve_with_apache(self):
        """Returns a function that requests the page."""
        port, version = harness.free_port(), self.host.php("echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;")
        text = APACHE.format(modules="/usr/lib/apache2/modules", version=version, port=port, root=self.root)
        (self.world.dir / "apache.conf").write_text(text)
        command = "/usr/sbin/apache2", "-DFOREGROUND", "-d", self.world.dir, "-f", "apache.conf"
        self.world.spawn(*command, env=self.host.env())
        return lambda: harness.request("GET", f"http://127.0.0.1:{port}/index.php").json()

    def respond(self, root=None, address=None, **fields):
        script = (root or self.root) / "public/index.php"
        return fpm.receive(fpm.send(address or self.pool.address, script, **fields))

    def page(self, **options):
        head, body = self.respond(**options)
        if "Status:" in head or not body.startswith("{"):
            # `eventually` would overlook an AssertionError.
            raise RuntimeError(f"{head}\n{body[:2000]}\n{self.logged()}")
        return json.loads(body)

    def cached_page(self, **options):
        return self.until_cached(lambda: self.page(**options))

    def until_cached(self, request):
        def attempt():
            page = request()
            return page["is_cached"] and page

        try:
            return eventually(attempt, "a cached page", pause=0.2)
        except AssertionError as error:
            # The explanation starts PHP several times, which is too costly for each attempt.
            raise AssertionError(self.logged() + self.explained()) from error

    def logged(self):
        return self.log.read_text() if self.log.exists() else ""

    def explained(self, *options):
        return self.host.ctl("env", "explain", self.current, *options)

    def real_digest(self, root=None, **changed):
        """Returns the digest of what config:cache writes without cfgstore."""
        cache = self.world.dir / f"real{next(self.world.numbers)}.php"
        variables = {"APP_ENV": "production", "TITLE": "My Shop", "HOSTS": "a,b", "DB_PASSWORD": PASSWORD} | changed
        php = shutil.which("php"), "-n", *(f"-dextension={it}" for it in EXTENSIONS)
        options = {"cwd": root or self.root, "env": variables | {"APP_CONFIG_CACHE": str(cache)}}
        run(*php, "artisan", "config:cache", **options)
        digest = json.loads(run(*php, "public/index.php", **options).stdout)["digest"]
        cache.unlink()
        return digest

    def start_canary(self, *words):
        proposal = json.loads(self.host.ctl("--json", "env", "set", ENV, *words, "--propose", "--comment=Try"))
        target = {"id": proposal["change_set"]}
        self.host.call("releases/start", target | {"plan": {"steps": ["50%"], "manual": True, "slow_ms": 600_000}})
        return target
