"""`cfgctl doctor` examines everything that it can see, so each test has a host of its own."""

import re

import pytest
from features.terminal.namespace_host import FPM, new_host

pytestmark = pytest.mark.root

AS_WEB = "HOME=/var/www setpriv --reuid www-data --regid www-data --init-groups"
FIRST_PUT = "cfgctl --timeout 60 --data-dir /var/lib/cfgstore put a 1"
WEB_STORE = f"install -d -m 750 -o www-data -g www-data /var/lib/cfgstore; {FIRST_PUT}"
# It is quicker, and for tests that are not about them.
WITHOUT_LANGUAGES = "PATH=/srv/bin"
URL, PEER = "http://127.0.0.1:2379", "http://127.0.0.1:2380"
MEMBER = (
    f"cfgstored --name m --data-dir m --listen-client-urls {URL} --advertise-client-urls {URL} "
    f"--initial-cluster m={PEER} --listen-peer-urls {PEER} --initial-advertise-peer-urls {PEER}"
)


def has(findings, pattern):
    return any(re.match(pattern, line) for line in findings)


def expect(findings, *patterns):
    for pattern in patterns:
        assert has(findings, pattern), "\n".join([f"no {pattern!r} in:", *findings])


def expect_only(findings, *patterns):
    """Every finding that is not ok must match a pattern."""
    expect(findings, *patterns)
    # The second depends on whether the tests run in a container.
    allowed = ["ok ", "warning store .*private to this host or container", *patterns]
    others = [line for line in findings if not any(re.match(pattern, line) for pattern in allowed)]
    assert not others, "\n".join(["unexpected:", *others])


def server_id(host):
    return re.search(r"process (\d+)", host.sh("cfgctl --timeout 60 status"))[1]


def set_control_group(host, process, path):
    host.sh(f"echo 0::{path} >group-{process}; mount --bind group-{process} /proc/{process}/cgroup")


def test_a_service_that_has_settings_but_is_disabled(store):
    with new_host(store) as host:
        host.sh("mkdir -p /run/systemd/system /etc/systemd/system /etc/cfgstore")
        host.sh("touch /etc/systemd/system/cfgstored.service; echo ETCD_ON_BACKUP=true >/etc/cfgstore/member.env")
        host.start_fpm("[www]\nuser = www-data\n")
        enable = ".*systemctl enable --now cfgstored"
        expect(host.doctor(), f"warning service {enable}", f"problem permissions {enable}")
        host.sh("rm /etc/cfgstore/member.env")
        assert not has(host.doctor(), enable)


def test_a_linked_site_whose_service_has_not_started(store):
    with new_host(store) as host:
        host.sh("useradd --system cfgstore; install -d -m 750 -o cfgstore -g cfgstore /var/lib/cfgstore")
        as_service = "setpriv --reuid cfgstore --regid cfgstore --init-groups"
        server = host.start(f"{as_service} cfgstored --data-dir /var/lib/cfgstore")
        host.wait_until(lambda: host.run("test -S /var/lib/cfgstore/cfgstore.sock").returncode == 0)
        host.sh("cfgctl --timeout 60 env create shop; cfgctl --timeout 60 env set shop MODE=a DB_PASSWORD=first")
        host.sh("install -d -o www-data shop; cfgctl --timeout 60 env link shop /srv/shop --unix-user www-data")
        copy = "/var/lib/cfgstore/saved/mirror-of-user-33/shop"
        host.wait_until(lambda: host.run(f"test -s {copy}").returncode == 0)
        host.sh(f"kill {server}; flock /var/lib/cfgstore/lock true; rm -rf /dev/shm/*")
        host.start_fpm("[www]\nuser = www-data\n")
        start, fails = "problem permissions .*systemctl start cfgstored", "problem php link of /srv/shop: pool www"

        host.sh(f"cfgctl env override shop MODE=b; echo damaged >{copy}")
        expect(host.doctor(), start, fails)
        override = host.run("cfgctl env override shop MODE=c")
        assert override.returncode and copy in override.stderr, override.stderr

        host.sh("rm -r /var/lib/cfgstore; echo '<?php ' >shop/index.php")
        expect(host.doctor(), start, fails)
        page = host.run(f"{AS_WEB} php shop/index.php")
        assert "systemctl start cfgstored" in page.stdout + page.stderr, page


def test_a_healthy_host_has_no_finding(store):
    with new_host(store) as host:
        host.sh("install -d -m 750 -o www-data -g www-data /var/lib/cfgstore; mkdir /run/cfgstored")
        expect(host.doctor(before=WITHOUT_LANGUAGES), "problem server .*systemctl start cfgstored")
        server = host.start(f"{AS_WEB} cfgstored --data-dir /var/lib/cfgstore")
        host.sh("cfgctl --timeout 60 put a 1")
        set_control_group(host, server, "/system.slice/cfgstored.service")
        host.start_fpm("[www]\nuser = www-data\n")
        uses = "uses the store in /var/lib/cfgstore, by default"
        expect_only(
            host.doctor(),
            *(f"ok store {name} {uses}" for name in ["cfgctl", "php", "Python", r"pool www .*\(user www-data\)"]),
            "ok permissions pool www .* may use the socket and the mirror",
            "ok mirror .* is current",
            "ok cluster .* has a leader",
            "ok space /dev/shm",
            "ok versions all parts",
            "ok service .* runs as cfgstored.service",
        )
        lines = host.sh("cfgctl --timeout 60 doctor").splitlines()
        assert lines[0] == f"ok         store        cfgctl {uses}"
        assert lines[-1] == "problems: 0, warnings: 0, unexamined: 0"
        expect_only(
            host.doctor(before="setpriv --reuid nobody --regid www-data --clear-groups"),
            f"ok store pool www .* {uses}",
            "unexamined permissions only root .* pool www .*sudo cfgctl doctor",
            "unexamined versions php-fpm.* belongs to another user",
        )


def test_it_starts_and_changes_nothing(store):
    with new_host(store) as host:
        host.sh("echo 'cfgstore.keyring = \"command:/usr/bin/touch /srv/ran\"' | tee -a /etc/php/*/*/conf.d/*.ini")
        host.start_fpm("[www]\nuser = www-data\n")
        listing = "find /srv /var/lib /dev/shm /tmp /run -printf '%p %s %T@\\n'"
        before = host.sh(listing)
        expect_only(
            host.doctor(),
            "ok server no server runs in /var/lib/cfgstore; the first call starts one",
            "unexamined permissions the keyring of .* comes from a command",
            r"warning store the programs use different stores: .*/var/www/.local/share/cfgstore \(pool www",
            "problem permissions .* pool www .* cannot write to .*install -d -m 750 -o www-data /var/lib/cfgstore`",
        )
        assert host.sh(listing) == before
        expect(host.doctor("--no-start", WITHOUT_LANGUAGES), "problem server .*cfgctl does not", "ok php php is not")


def test_each_pool_has_its_own_store_user_and_files(store):
    with new_host(store) as host:
        host.sh(f"{WEB_STORE}; cfgctl --keyring ring keys new; install -d -o daemon own; chmod 600 ring")
        set_control_group(host, server_id(host), "/")
        host.write("/etc/cfgstore/client.conf", "data_dir = /var/lib/cfgstore\n")
        host.start_fpm(
            "[admin]\nuser = daemon\nphp_value[cfgstore.data_dir] = /x\n"
            'php_admin_value[cfgstore.data_dir] = "/srv/own/$pool" ; a comment\n'
            "[variable]\nuser = daemon\nenv[CFGSTORE_DATA_DIR] = /srv/own/v\nenv[CFGSTORE_ENDPOINTS] = x\n"
            "[stranger]\nuser = nobody\ngroup = nogroup\n"
            "[sealed]\nuser = www-data\nclear_env = no\nphp_admin_value[cfgstore.keyring] = /srv/ring\n"
            "[login]\nuser = www-data\nphp_admin_value[cfgstore.password] = hunter2\n"
        )
        findings = host.doctor()
        expect_only(
            findings,
            "ok store php uses the store in /var/lib/cfgstore, by /etc/cfgstore/client.conf",
            r"ok store pool admin .* /srv/own/admin, by php_admin_value\[cfgstore.data_dir\]",
            r"ok store pool variable .* /srv/own/v, by \$CFGSTORE_DATA_DIR",
            r"warning php pool variable .*env\[CFGSTORE_ENDPOINTS\], which the extension ignores",
            r"warning store the programs use different stores: .*cfgstore \(cfgctl, php.*own/admin \(pool admin",
            "problem permissions pool stranger .* may not use .*add --unix-user nobody",
            "problem permissions pool sealed .* cannot read its keyring /srv/ring.*chgrp",
            "unexamined store pool sealed .* clear_env",
            "problem store pool login .* has no store",
        )
        assert "hunter2" not in str(findings) + host.sh("cat fpm.log")
        host.sh("chgrp www-data ring; chmod g+r ring; chmod 0 /var/lib/cfgstore/mirror/control")
        host.sh("cfgctl --timeout 60 --data-dir other put a 1")
        set_control_group(host, server_id(host), "/system.slice/shop.service")
        expect(
            host.doctor("--data-dir other"),
            "ok permissions pool sealed .* can use its keyring",
            "warning service cfgstored .* control group of shop.service",
            "problem permissions pool sealed .* may not read the mirror",
            r"warning store the programs use different stores: the store in /srv/other \(cfgctl\)",
        )


def test_each_pool_is_shown_with_the_names_of_its_variables(store):
    with new_host(store) as host:
        host.sh(f"{WEB_STORE}; cfgctl --keyring ring keys new --pattern /secret; chown www-data ring")
        for key, name in ("/env", "APP_NAME"), ("/secret", "DB_PASSWORD"), ("/reserved", "HTTP_X"):
            host.sh(f"""cfgctl --timeout 60 --keyring ring put {key} '{{"{name}": "hunter2"}}'""")
        pools = {
            "shop": {"env": "/env,/secret", "keyring": "/srv/ring"},
            "keyless": {"env": "/secret"},
            "command": {"env": "/secret", "keyring": "command:/bin/false"},
            "narrow": {"env": "/env", "env_allow": "DB_*"},
            "reserved": {"env": "/env,/reserved"},
            "typo": {"env": "/nev"},
        }
        config = ""
        for name, settings in pools.items():
            config += f"[{name}]\nuser = www-data\n"
            config += "".join(f"php_admin_value[cfgstore.{key}] = {value}\n" for key, value in settings.items())
        host.start_fpm(config)
        findings = host.doctor(before=WITHOUT_LANGUAGES)
        expect(
            findings,
            "ok php pool shop .* gets from /env,/secret: APP_NAME, DB_PASSWORD",
            "problem php every script of pool keyless .*keyring",
            "unexamined php pool command .* gets its variables from /secret",
            "problem php every script of pool narrow .*APP_NAME, which is not allowed",
            "warning php pool reserved .* leaves out a variable: /reserved.HTTP_X",
            "problem php every script of pool typo .*/nev.* does not exist",
        )
        assert "hunter2" not in str(findings)


def test_a_broken_settings_file_and_a_missing_extension(store):
    with new_host(store) as host:
        host.write("/etc/cfgstore/client.conf", "\npassword = hunter2\n")
        host.sh("rm /etc/php/*/*/conf.d/cfgstore.ini")
        host.start_fpm("[www]\nuser = www-data\nphp_admin_value[cfgstore.env] = /env\n")
        findings = host.doctor()
        expect_only(
            findings,
            "problem store cfgctl has no store: settings file /etc/cfgstore/client.conf: line 2",
            "problem store Python has no store: settings file",
            "warning php /usr/bin/php does not load the extension -> .*phpenmod",
            "warning php php-fpm.* does not load the extension",
            "problem php a pool of php-fpm.* sets cfgstore.env, which needs the extension",
        )
        assert "hunter2" not in str(findings)


def test_root_runs_no_file_of_another_user(store):
    with new_host(store) as host:
        host.sh("mkdir theirs; printf '#!/bin/sh\\ntouch /tmp/ran\\n' >theirs/php; chmod 755 theirs/php")
        host.sh("for name in cfgstore sitecustomize; do echo 'open(\"/tmp/ran\", \"w\")' >theirs/$name.py; done")
        host.sh("cp /usr/sbin/php-fpm* theirs; chown -R www-data theirs; mv theirs/php-fpm* theirs/php-fpm")
        host.write("their.conf", "[global]\nerror_log=/tmp/log\n[p]\nlisten=/tmp/p\npm=static\npm.max_children=1\n")
        host.start(f"{AS_WEB} theirs/php-fpm -F -y /srv/their.conf")
        host.wait_until(lambda: "ready to handle" in host.run("cat /tmp/log").stdout)
        findings = host.doctor(before="cd theirs; PATH=/srv/theirs:$PATH PYTHONPATH=/srv/theirs:.")
        expect(
            findings,
            "unexamined php root does not use /srv/theirs/php,",
            "unexamined php php-fpm .*",
            "unexamined python root does not use /srv/theirs,",
        )
        host.sh("test ! -e /tmp/ran")


def test_root_loads_no_file_of_another_user_from_its_own_directory(store):
    with new_host(store) as host:
        host.sh("echo 'open(\"/tmp/ran\", \"w\")' >python/sitecustomize.py; mkdir ini; : >ini/a.ini")
        host.sh("chown www-data python/sitecustomize.py ini/a.ini")
        expect_only(
            host.doctor(before="PHP_INI_SCAN_DIR=:/srv/ini"),
            "unexamined php root does not use /srv/ini/a.ini,",
            "unexamined python root does not use /srv/python/sitecustomize.py,",
        )
        host.sh("test ! -e /tmp/ran")


def test_the_php_fpm_of_another_user_gains_nothing_from_root(store):
    with new_host(store) as host:
        host.sh("printf '#!/bin/sh\\n: >/tmp/ran\\n' >bin/wipe; chmod 755 bin/wipe; install -d -o www-data theirs")
        host.write(
            "theirs/fpm.conf",
            "[global]\nerror_log=/srv/theirs/log\n[p]\nlisten=/tmp/p\npm=static\npm.max_children=1\n"
            "php_admin_value[cfgstore.cfgstored] = /srv/bin/wipe\n",
        )
        host.start(f"{AS_WEB} {FPM} -F -y /srv/theirs/fpm.conf")
        host.wait_until(lambda: "ready to handle" in host.run("cat theirs/log").stdout)
        # The owner of PHP's log shows which user has read this file.
        host.sh("tee -a /etc/php/*/fpm/conf.d/*", "error_log=/tmp/php.log\nlog_errors=1\nextension=absent\n")
        expect(host.doctor(before=WITHOUT_LANGUAGES), "unexamined versions /srv/bin/wipe is not run")
        assert host.sh("test ! -e /tmp/ran; stat -c %U /tmp/php.log") == "www-data"
        host.sh("install -d -m 700 closed; echo '[secret]' >closed/a.conf; ln -s /srv/closed/a.conf theirs/a.conf")
        host.sh("echo include=/srv/theirs/a.conf >>theirs/fpm.conf")
        expect(host.doctor(before=WITHOUT_LANGUAGES), "unexamined php the pools of .*a.conf may not be readable .* www")


def test_access_rules(store):
    with new_host(store) as host:
        host.sh("install -d -m 750 /var/lib/cfgstore")
        host.write("/var/lib/cfgstore/local-access", "pool:shop@www-data=shop\nuser:daemon=shop\n")
        host.sh("cfgctl --timeout 60 --data-dir /var/lib/cfgstore role add shop")
        host.sh("cfgctl --timeout 60 role grant-permission shop read --prefix /a/")
        set_control_group(host, server_id(host), "/")
        host.start_fpm("[shop]\nuser = www-data\n[blog]\nuser = www-data\n[jobs]\nuser = daemon\n")
        host.wait_until(lambda: not has(host.doctor(before=WITHOUT_LANGUAGES), "(warning|problem) mirror"))
        expect_only(
            host.doctor(before=WITHOUT_LANGUAGES),
            "ok mirror .*mirror-for-pool-shop-33 is current",
            "ok permissions pool jobs .* may use",
            "problem permissions the server refuses pool blog .* -> give its user a rule",
        )


def test_an_agent_as_a_service_and_a_stopped_member(store):
    with new_host(store) as host:
        member = host.start(MEMBER)
        agent = host.start(f"cfgstored --endpoints {URL} --data-dir /var/lib/agent --socket /run/agent.sock")
        host.write("/etc/cfgstore/client.conf", "endpoints = unix:///run/agent.sock\n")
        host.sh("cfgctl --timeout 60 put a 1")
        set_control_group(host, agent, "/system.slice/cfgstore-agent.service")
        host.wait_until(lambda: has(host.doctor(before=WITHOUT_LANGUAGES), "ok mirror .* is current"))
        expect_only(host.doctor(), "ok permissions Python may use", "ok mirror /var/lib/agent/mirror is current")
        host.sh(f"kill {agent} {member}; flock m/lock true; flock /var/lib/agent/lock true")
        expect_only(host.doctor(before=WITHOUT_LANGUAGES), "problem server no server listens on /run/agent.sock")
        expect_only(host.doctor("--data-dir m", WITHOUT_LANGUAGES), "warning server .* not started by a client")
        host.sh("! cfgctl --timeout 60 --data-dir m get a")
        expect_only(host.doctor("--data-dir m", WITHOUT_LANGUAGES), "problem server .* belongs to a member of a")
        host.sh("cfgctl --timeout 60 --data-dir own put a 1; cfgctl stop --data-dir own")
        expect_only(host.doctor("--data-dir own", WITHOUT_LANGUAGES), "ok server .* the first call starts one")


def test_a_login(store):
    with new_host(store) as host:
        host.start(MEMBER)
        host.sh(
            f"echo hunter2 >password; run='cfgctl --timeout 60 --endpoints {URL}'; $run put a 1; "
            "$run user add root <password; $run user grant-role root root; $run auth enable"
        )
        expect_only(host.doctor(f"--endpoints {URL}", WITHOUT_LANGUAGES), "problem permissions .* -> give it a user")
        login = f"--endpoints {URL} --user root"
        findings = host.doctor(f"{login}:hunter3", WITHOUT_LANGUAGES)
        expect_only(findings, "problem permissions .* -> check its user and password")
        assert "hunter" not in str(findings)
        expect_only(host.doctor(f"{login} --password-file /dev/stdin <password", WITHOUT_LANGUAGES), "ok cluster")
        terminal = host.terminal(store, f"{WITHOUT_LANGUAGES} cfgctl --timeout 60 doctor {login}")
        terminal.wait_for("Password:")
        terminal.send("hunter2\r")
        assert terminal.wait() == 0 and "has a leader" in terminal.text(), terminal.text()


def test_builds_of_one_version_with_different_commits(store):
    with new_host(store) as host:
        _, version, commit = host.sh("cfgctl --version").split(" ", 2)
        host.write("bin/cfgstored", f"#!/bin/sh\necho 'cfgstored {version} (0123abcd)'\n")
        differ = has(host.doctor(before=WITHOUT_LANGUAGES), r"warning versions the commits differ: .*\(0123abcd\)")
        assert differ == (commit != "(unknown commit)")


def test_versions_and_replaced_files(store):
    with new_host(store) as host:
        host.sh(WEB_STORE)
        master = host.start_fpm("[www]\nuser = www-data\n")
        set_control_group(host, master, "/system.slice/php-fpm.service")
        set_control_group(host, server_id(host), "/system.slice/php-fpm.service")
        host.sh("cp cfgstore.so new; mv new cfgstore.so; rm bin/cfgstored python/*")
        host.sh("printf '#!/bin/sh\\necho cfgstored 9.0.0\\n' >bin/cfgstored; chmod 755 bin/cfgstored")
        host.write("python/cfgstore.py", "__version__ = '0.0.1'")
        expect_only(
            host.doctor(),
            r"warning versions the versions differ: 0.0.1 \(the Python module\).*the server in.*9.0.0 \(/srv/bin/",
            "warning versions php-fpm.* replaced or removed: /srv/cfgstore.so -> run `systemctl restart php-fpm.serv",
            r"warning versions process \d+ is older than its file: /srv/bin/cfgstored",
            "warning service cfgstored .* control group of php-fpm.service.*systemctl enable --now cfgstored",
        )


def test_apache_with_a_replaced_extension(store):
    with new_host(store) as host:
        modules = "/usr/lib/apache2/modules"
        host.write(
            "apache.conf",
            f"LoadModule mpm_prefork_module {modules}/mod_mpm_prefork.so\n"
            f"LoadModule php_module {host.sh(f'ls {modules}/libphp*.so | tail -1')}\n"
            "ServerName test\nListen 127.0.0.1:80\nUser www-data\nGroup www-data\nStartServers 1\n"
            "PidFile /run/apache.pid\nErrorLog /srv/apache.log\n",
        )
        host.start("setsid apache2 -f /srv/apache.conf -DFOREGROUND")
        host.wait_until(lambda: "resuming normal operations" in host.run("cat apache.log").stdout)
        host.sh("cp cfgstore.so new; mv new cfgstore.so")
        expect_only(
            host.doctor(before=WITHOUT_LANGUAGES),
            "unexamined php Apache .* has loaded the extension",
            "warning versions Apache .* replaced or removed",
        )


def test_a_program_that_hangs_is_given_up(store):
    with new_host(store) as host:
        host.sh("printf '#!/bin/sh\\nexec /bin/sleep 1000\\n' >bin/php; chmod 755 bin/php")
        expect(host.doctor(before=WITHOUT_LANGUAGES, timeout=0.1), "unexamined php /srv/bin/php did not finish within")


def test_private_tmp_and_remove_ipc(store):
    with new_host(store) as host:
        host.sh(f"install -d -o 1234 /var/lib/cfgstore; {FIRST_PUT}; mkdir -p /run/systemd/seats")
        host.sh("mkdir -p /tmp/systemd-private-1/tmp")
        private = "unshare --mount sh -c 'mount --bind /tmp/systemd-private-1/tmp /tmp && exec \"$@\"' -"
        host.start_fpm("[www]\nuser = www-data\nphp_admin_value[cfgstore.data_dir] = /tmp/store\n", private)
        removal = "warning service systemd-logind deletes /dev/shm/.*loginctl enable-linger"
        expect(host.doctor(before=WITHOUT_LANGUAGES), "problem service pool www .* PrivateTmp", removal)
        host.write("/etc/systemd/logind.conf", "[Login]\n#RemoveIPC=yes\nRemoveIPC=no\n")
        assert not has(host.doctor(before=WITHOUT_LANGUAGES), removal)


def test_space(store):
    with new_host(store) as host:
        host.sh("mount -o remount,size=2M /dev/shm; mount -o remount,size=8M /var/lib")
        short = "problem space /var/lib/cfgstore is short of space"
        expect_only(host.doctor(before=WITHOUT_LANGUAGES), "warning space /dev/shm is short.*remount", short)
        host.sh("head -c 2000000 /dev/zero >/dev/shm/filler")
        expect_only(host.doctor(before=WITHOUT_LANGUAGES), "problem space /dev/shm is short", short)


def test_a_mirror_without_space_is_not_current_and_the_log_exists(store):
    with new_host(store) as host:
        host.sh("mount -o remount,size=4M /dev/shm")
        server = host.start("sh -c 'exec cfgstored --data-dir own 2>/dev/null'")
        put = "cfgctl --timeout 60 --no-start --endpoints unix://$PWD/own/cfgstore.sock put"
        host.sh(f"{put} a 1; ! cat /dev/zero >/dev/shm/filler")
        host.sh(f"for n in 1 2 3 4 5 6; do {put} k$n $(printf %0100000d 1); done")
        set_control_group(host, server, "/system.slice/cfgstore-agent.service")
        stale = "problem mirror .* is stale .*cannot be written.*`journalctl -u cfgstore-agent.service`"
        host.wait_until(lambda: has(host.doctor("--data-dir own", WITHOUT_LANGUAGES), stale))


def test_a_frozen_server_and_its_stale_mirror(store):
    with new_host(store) as host:
        host.sh(f"{FIRST_PUT}; echo cfgstore.stale_after=0.001 | tee -a /etc/php/*/cli/conf.d/*.ini")
        pid = server_id(host)
        host.sh(f"kill -STOP {pid}")
        frozen = f"problem server .* does not answer.*`kill -9 {pid}`"
        expect(host.doctor(timeout=0.3), frozen, "problem mirror .* is stale")


def test_members_alarms_and_the_leader(store):
    with new_host(store) as host:
        peers = ",".join(f"m{n}=http://127.0.0.1:{n}380" for n in (1, 2, 3))
        members = [
            host.start(
                f"cfgstored --name m{n} --data-dir m{n} --initial-cluster {peers} --quota-backend-bytes 200000 "
                f"--listen-client-urls http://127.0.0.1:{n}379 --advertise-client-urls http://127.0.0.1:{n}379 "
                f"--listen-peer-urls http://127.0.0.1:{n}380 --initial-advertise-peer-urls http://127.0.0.1:{n}380"
            )
            for n in (1, 2, 3)
        ]
        host.write("/etc/cfgstore/client.conf", "endpoints = http://127.0.0.1:1379\n")
        host.wait_until(lambda: host.run("cfgctl endpoint health --cluster").stdout.count("is healthy") == 3)
        expect_only(
            host.doctor(),
            "ok cluster member m3 answers",
            "ok store Python uses the store at http://127.0.0.1:1379",
            "ok versions all parts .*member m1, member m2, member m3",
        )

        def wait_for(*patterns):
            def is_found():
                findings = host.doctor(before=WITHOUT_LANGUAGES, timeout=0.5)
                host.write("log", "\n".join(findings))
                return all(has(findings, pattern) for pattern in patterns)

            host.wait_until(is_found)

        host.run("for n in 1 2 3 4; do cfgctl --timeout 60 put k$n $(printf %0100000d 1); done")
        host.sh(f"kill {members[2]}")
        wait_for("warning cluster member m3 does not answer", "problem cluster .* alarm NOSPACE.*alarm disarm")
        host.sh(f"kill -KILL {members[1]}")
        wait_for("problem cluster .* has no leader")
        host.sh(f"kill -KILL {members[0]}")
        wait_for("problem cluster cfgctl cannot use the store at http://127.0.0.1:1379")


def test_certificates(store):
    with new_host(store) as host:
        host.sh("cfgctl tls init --dir tls --days 3 --member localhost; cfgctl tls init --dir tls --client good")
        host.sh(
            "cd tls; openssl req -new -key good.key -subj /CN=old | openssl x509 -req -CA ca.crt -CAkey ca.key "
            "-set_serial 1 -days 0 -extfile <(echo keyUsage=digitalSignature) -out old.crt"
        )
        url = "https://localhost:2379"
        host.start(
            f"cfgstored --data-dir m --listen-client-urls {url} --advertise-client-urls {url} "
            "--cert-file tls/localhost.crt --key-file tls/localhost.key"
        )
        options = f"--endpoints {url} --cacert tls/ca.crt --key tls/good.key --cert tls/"
        host.sh(f"cfgctl --timeout 60 {options}good.crt put a 1")
        expect_only(
            host.doctor(f"{options}good.crt", WITHOUT_LANGUAGES),
            "ok certificates /srv/tls/good.crt does not expire soon",
            "warning certificates member .* expires in 2 days",
        )
        expect(host.doctor(f"{options}old.crt", WITHOUT_LANGUAGES), "problem certificates /srv/tls/old.crt .* expired")
        expect(host.doctor(f"{options}../log", WITHOUT_LANGUAGES), "problem certificates .*log")
        host.sh("chmod 755 tls")
        expect(host.doctor(f"{options}good.crt", AS_WEB), "problem permissions cfgctl cannot read its private key")


def test_an_expired_certificate_of_the_server(store):
    with new_host(store) as host:
        host.sh(
            "cfgctl tls init --dir . --member localhost; openssl req -new -key localhost.key -subj /CN=localhost | "
            "openssl x509 -req -CA ca.crt -CAkey ca.key -set_serial 1 -days 0 -out old.crt "
            "-extfile <(echo subjectAltName=DNS:localhost)"
        )
        url = "https://localhost:2379"
        host.start(
            f"cfgstored --data-dir m --listen-client-urls {url} --advertise-client-urls {url} "
            "--cert-file old.crt --key-file localhost.key"
        )
        expired = "problem certificates .* expired.* -> install a valid one"
        for options in [f"--endpoints {url} --cacert ca.crt", "--data-dir m"]:
            host.wait_until(lambda options=options: has(host.doctor(options, WITHOUT_LANGUAGES), expired))


def test_a_name_puts_no_control_character_on_the_terminal(store):
    with new_host(store) as host:
        text = host.run("PATH=/srv/bin cfgctl doctor --no-start --data-dir $'/srv/a\\e[2J\\nb c'").stdout
        assert "\x1b" not in text and "--data-dir $'/srv/a\\x1b" in text
        assert all(re.match("ok |problem", line) for line in text.splitlines()), text


def test_a_data_directory_that_hides_the_settings_file(store):
    with new_host(store) as host:
        host.write("/etc/cfgstore/client.conf", "endpoints = unix:///srv/absent.sock\n")
        assert "ignores the endpoints" in str(host.doctor(before="CFGSTORE_DATA_DIR=/srv/own"))
