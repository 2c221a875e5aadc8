"""Debian's applications at their usual paths, set up as docs/env/move.md says. It needs new namespaces."""

import re
import shlex
from pathlib import Path

from guides import pages
from harness import BUILD, FOREIGN, Fpm, eventually, free_port, request, run

PAGE = "docs/env/move.md#move-settings-from-a-php-file"
DOCUMENTS = "docs/other/env-documents.md", "Set up cfgstore.env"
PACKAGES = FOREIGN / "frameworks/applications-bookworm"
NAMES = "WordPress", "MediaWiki", "Roundcube", "phpMyAdmin", "DokuWiki"
ROOTS = {name: f"/usr/share/{name.lower()}" for name in NAMES} | {"Roundcube": "/var/lib/roundcube"}
MODULES = "/usr/lib/apache2/modules"
EXTENSIONS = "mysqlnd mysqli pdo pdo_mysql pdo_sqlite ctype dom fileinfo iconv intl mbstring tokenizer xml xmlreader"
SETTINGS = [
    *(f"extension={name}" for name in EXTENSIONS.split()), "zend_extension=opcache",
    "display_errors=0", "log_errors=1", "max_execution_time=0", "memory_limit=512M", "cfgstore.timeout=60",
    "session.save_path=/var/cache", f"include_path=.:{PACKAGES}/usr/share/php",
]
PHP = ["php", "-n", *(f"-d{setting}" for setting in SETTINGS)]


def mount(world):
    """Makes the packages look installed. All writes go to memory."""
    layers = world.dir / "layers"
    layers.mkdir()
    run("mount", "-t", "tmpfs", "tmpfs", layers)
    world.callback(run, "umount", "-l", layers)
    parents = "/etc", "/usr/share", "/var/lib", "/var/log", "/var/cache"
    for folder in (*parents, PACKAGES):
        upper, work = (layers / str(next(world.numbers)) for _ in range(2))
        run("mkdir", upper, work)
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={folder},upperdir={upper},workdir={work}", folder)
    for folder in (f"{parent}/{name.lower()}" for parent in parents for name in NAMES):
        run("mkdir", "-p", folder, f"{PACKAGES}{folder}")
        run("mount", "--bind", f"{PACKAGES}{folder}", folder)
    run("chown", "-R", "root:root", "/var/lib/dokuwiki", "/var/lib/roundcube", "/var/log/roundcube")


def start_database(world):
    (world.dir / "database/mysql").mkdir(parents=True)
    server = "mariadbd", "--no-defaults", f"--datadir={world.dir}/database", f"--tmpdir={world.dir}", "--user=root"
    run(*server, "--bootstrap", stdin="USE mysql;\n" + Path("/usr/share/mysql/mysql_system_tables.sql").read_text())
    (world.dir / "init.sql").write_text(
        "GRANT ALL ON *.* TO app@'127.0.0.1' IDENTIFIED BY 'right';\n"
        "CREATE DATABASE blog;\nCREATE DATABASE blog2;\nCREATE DATABASE mail;\nUSE mail;\n"
        + Path("/usr/share/roundcube/SQL/mysql.initial.sql").read_text()
    )
    process = world.spawn(
        *server, "--bind-address=127.0.0.1", "--skip-name-resolve", f"--socket={world.dir}/database.sock",
        f"--init-file={world.dir}/init.sql", "--innodb-flush-log-at-trx-commit=0",
    )
    eventually(lambda: "ready for connections" in process.log() or process.poll() is not None)
    assert process.poll() is None, process.log()


def write(path, text):
    Path(path).write_text(text)
    return Path(path)


def install_wordpress(world):
    variables = {"DB_NAME": "blog", "DB_USER": "app", "DB_PASSWORD": "right", "DB_HOST": "127.0.0.1"}
    lines = "\n".join(pages.inline(PAGE, "define('").replace("DB_PASSWORD", name) for name in variables)
    file = write("/etc/wordpress/config-default.php", f"""<?php {lines}
        define('WP_CONTENT_URL', '/content');
        define('SHORTINIT', false); // As a string, it would break every page.
        define('WP_HTTP_BLOCK_EXTERNAL', true);
        define('DISABLE_WP_CRON', true);
        define('WP_DEFAULT_THEME', 'twentytwentythree');
    """)
    run(*PHP, "-r", """
        define('WP_INSTALLING', true);
        define('WP_SITEURL', 'http://localhost');
        function wp_mail() {}
        require '/usr/share/wordpress/wp-load.php';
        require ABSPATH . 'wp-admin/includes/upgrade.php';
        add_filter('pre_http_request', fn () => new WP_Error('offline'));
        wp_install('Blog', 'admin', 'admin@example.com', false);
    """, env=variables | {"HTTP_HOST": "localhost", "PATH": "/usr/bin"})
    write(file.with_name(".env.secret"), f"DB_PASSWORD={variables.pop('DB_PASSWORD')}")
    write(file.with_name(".env"), "".join(f"{name}={value}\n" for name, value in variables.items()))
    return write(file.with_name("wp-config.php"), file.read_text())


def install(world):
    """Returns the configuration file of each application. Update checks are off, and there is no network anyway."""
    mount(world)
    start_database(world)
    run(
        *PHP, "/usr/share/mediawiki/maintenance/install.php", "--dbtype=sqlite", "--dbpath=/var/lib/mediawiki/data",
        "--confpath=/etc/mediawiki", "--server=http://localhost", "--scriptpath=", "--skins=MonoBook",
        "--pass=a-long-password", "Wiki", "admin", timeout=None,
    )
    assert "$wgPingback = false;" in Path("/etc/mediawiki/LocalSettings.php").read_text()
    write("/etc/roundcube/debian-db.php", "<?php $dbtype = 'sqlite'; $basepath = $dbname = 'unused';")
    roundcube = Path("/usr/share/roundcube/config.inc.php.sample").read_text()
    phpmyadmin = Path("/usr/share/phpmyadmin/config.sample.inc.php").read_text()
    return {
        "WordPress": install_wordpress(world),
        "MediaWiki": Path("/etc/mediawiki/LocalSettings.php"),
        "Roundcube": write("/etc/roundcube/config.inc.php", roundcube + """
            $config['db_dsnw'] = 'mysql://app:right@127.0.0.1/mail';
        """),
        "phpMyAdmin": write("/etc/phpmyadmin/conf.d/config.inc.php", phpmyadmin + """
            $cfg['Servers'][$i] = ['auth_type' => 'config', 'host' => '127.0.0.1', 'user' => 'app'];
            $cfg['Servers'][$i]['password'] = 'right';
            $cfg['VersionCheck'] = false;
            $cfg['SendErrorReports'] = 'never';
        """),
        "DokuWiki": write("/etc/dokuwiki/local.php", "<?php $conf['updatecheck'] = 0; $conf['dnslookups'] = 0;"),
    }


def connect(host, name, file):
    """Imports an application's file below /NAME/, and adds the page's line to it."""
    blocks = pages.section(*DOCUMENTS) + pages.section(PAGE, "Move settings from a PHP file")
    imports, _, command, lines, constants = (block.replace("/shop/prod/", f"/{name}/") for block in blocks)
    host.ctl(*shlex.split(command.replace("config.inc.php", file.name))[1:], cwd=file.parent)
    if name == "WordPress":
        for line in f"cfgctl --keyring keys.json keys new --pattern /{name}/secret/*", *imports.splitlines():
            host.ctl(*line.split()[1:], cwd=file.parent)
        write(file.with_name("config-default.php"), "".join(re.findall(".*getenv.*\n", file.read_text())) + constants)
    else:
        target = write(file.with_name("local.protected.php"), "<?php") if name == "DokuWiki" else file
        write(target, target.read_text() + re.search(f"// {name}(\n.*\n)", lines)[1])


def serve(world, host, name, sapi):
    """Starts Apache with its PHP module or before php-fpm, and returns a function that gets the front page."""
    port, settings = free_port(), [*SETTINGS, f"error_log={world.dir}/php.log"]
    if name == "WordPress":
        keys = "".join(pages.section(*DOCUMENTS)[1].split()).replace("/shop/prod/", f"/{name}/")
        settings += [keys, "cfgstore.keyring=/etc/wordpress/keys.json"]
    if sapi == "fpm":
        pool = Fpm(world, *settings, workers=2, config="clear_env = no", env=host.env())
        handler = f"proxy:unix:{pool.address}|fcgi://localhost"
        php = "\n".join(f"LoadModule {module}_module {MODULES}/mod_{module}.so" for module in ("proxy", "proxy_fcgi"))
    else:
        write(world.dir / "php.ini", "\n".join([f"extension={BUILD}/cfgstore.so", "cfgstore.autostart=0", *settings]))
        handler, version = "application/x-httpd-php", host.php("echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;")
        php = f"LoadModule php_module {MODULES}/libphp{version}.so\nPHPIniDir {world.dir}"
    write(world.dir / "apache.conf", f"""
        ServerName localhost\nPidFile pid\nErrorLog error.log\nDefaultRuntimeDir .\nListen 127.0.0.1:{port}\nTimeout 600
        LoadModule mpm_prefork_module {MODULES}/mod_mpm_prefork.so
        LoadModule authz_core_module {MODULES}/mod_authz_core.so
        LoadModule dir_module {MODULES}/mod_dir.so
        {php}
        DocumentRoot {ROOTS[name]}\nDirectoryIndex index.php
        <Directory />\nAllowOverride None\n</Directory>
        <Files *.php>\nSetHandler "{handler}"\n</Files>
    """)
    # Apache refuses to serve as root, and another user may be unable to reach the packages.
    apache = "unshare", "--map-user=www-data", "--map-group=www-data", "apache2"
    world.spawn(*apache, "-DFOREGROUND", "-d", world.dir, "-f", "apache.conf", env=host.env(PHP_INI_SCAN_DIR=""))
    path = {"MediaWiki": "/index.php?title=Main_Page", "DokuWiki": "/doku.php"}.get(name, "/")
    return lambda: request("GET", f"http://127.0.0.1:{port}{path}", headers={"Host": "localhost"})
