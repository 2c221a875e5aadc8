#!/usr/bin/env python3
"""Counts the instructions that a link adds to a warm php-fpm request, with callgrind.

BENCH_BASELINE names the build directory of an earlier release, with which it then compares whole requests.
"""

import os
import re
import statistics
import sys
from pathlib import Path

import harness
from harness import fpm

WARM_UP, REQUESTS, TARGET_PER_VARIABLE, SECRETS = 4, 9, 500, 10
TRAFFIC = {
    "a quiet store": None,
    "another key changes before each request": "$c->put('/other', hrtime(true));",
}
# The worker then opens a rewritten mirror, whose cost does not depend on the link. So this has no target.
REWRITE = "$c->put('/other', 1); $c->delete('/other');"
MAX_GROWTH = 1.05


def count(host, page, expected, link="", traffic=None, build=harness.BUILD):
    """Returns the median for a page. `link` is the text of the file of links."""
    with harness.World() as world:
        address, config, links = world.dir / "socket", world.dir / "fpm.conf", world.dir / "links"
        config.write_text(f"error_log = {world.dir}/log\n[a]\nlisten = {address}\npm = static\npm.max_children = 1\n")
        if link:
            links.write_text(link)
        settings = [f"extension={build}/cfgstore.so", f"cfgstore.data_dir={host.dir}"] if build else []
        settings += ["zend_extension=opcache", "opcache.file_update_protection=0", "opcache.validate_timestamps=0"]
        settings += ["register_argc_argv=0", "variables_order=GPCS", "extension=ctype", "extension=mbstring"]
        command = ["valgrind", "--tool=callgrind", "--vgdb=no", "--dump-before=php_request_startup"]
        command += [f"--callgrind-out-file={world.dir}/out.%p", fpm.program(), "-nFRy", config]
        world.spawn(*command, *(f"-d{it}" for it in settings), env=harness.environment(CFGSTORE_LINKS=str(links)))
        harness.eventually(address.exists, "php-fpm")
        for _ in range(WARM_UP + REQUESTS):
            if traffic:
                host.php(f"$c = new Cfgstore\\Client(); {traffic}")
            body = fpm.receive(fpm.send(address, page, REQUEST_URI="/"))[1]
            assert body == expected, body
        dumps = sorted(world.dir.glob("out.*.*"), key=lambda file: int(file.suffix[1:]))[-REQUESTS:]
        return statistics.median_low(int(re.findall(r"\ntotals: (\d+)", it.read_text())[0]) for it in dumps)


def store_with(world, size):
    lines = ["APP_NAME=Shop", *(f"PASSWORD_{it}=correct-horse-{it}" for it in range(SECRETS))]
    lines += [f"SETTING_{it}=value-{it}" for it in range(size - len(lines))]
    host = world.store()
    host.ctl("env", "create", "shop/prod")
    host.ctl("env", "set", "shop/prod", *lines)
    return host, lines


def plain_page(world):
    """Returns whether all targets are met."""
    hosts, is_met = {size: store_with(world, size)[0] for size in (50, 500)}, True
    (page := world.dir / "page.php").write_text("<?php echo $_SERVER['APP_NAME'] ?? '-', $_ENV['APP_NAME'] ?? '-';")
    unlinked = count(hosts[50], page, "--")
    print(f"Instructions of a request that reads $_SERVER and $_ENV\n  without links: {unlinked:,}")
    print(f"  without the extension: {count(hosts[50], page, '--', build=None):,}")
    print(f"  beside another site's link: {count(hosts[50], page, '--', '/elsewhere = shop/prod'):,}")
    for size, host in hosts.items():
        print(f"{size} variables with {SECRETS} secrets add (target {size * TARGET_PER_VARIABLE:,})")
        for name, traffic in TRAFFIC.items():
            added = count(host, page, "ShopShop", f"{world.dir} = shop/prod", traffic) - unlinked
            is_met &= (is_within := added <= size * TARGET_PER_VARIABLE)
            print(f"  {name}: {added:,} ({'met' if is_within else 'MISSED'})")
        added = count(host, page, "ShopShop", f"{world.dir} = shop/prod", REWRITE) - unlinked
        print(f"  another key comes and goes before each request: {added:,}")
    if baseline := os.environ.get("BENCH_BASELINE"):
        print(f"The whole request beside the baseline (target {MAX_GROWTH})")
        cases = {"without links": ("--", ""), "beside another site's link": ("--", "/elsewhere = shop/prod")}
        cases["linked"] = "ShopShop", f"{world.dir} = shop/prod"
        for name, case in cases.items():
            now, before = (count(hosts[50], page, *case, build=it) for it in (harness.BUILD, Path(baseline).resolve()))
            is_met &= now <= before * MAX_GROWTH
            print(f"  {name}: {now:,} and {before:,} ({now / before:.3f})")
    return is_met


if __name__ == "__main__":
    with harness.World() as shared:
        are_targets_met = plain_page(shared)
    sys.exit(not are_targets_met)
