"""What the tests of `cfgctl env status` share."""

import json

from features.environments.keys import PROD
from harness import PATIENCE_SECS, eventually

DAEMON = "<?php echo 'ready'; sleep(3600);"
# As `artisan queue:work`, it restarts after a change.
WORKER = """<?php namespace Illuminate\\Queue;
class Worker { function run() { echo 'ready'; while (true) { usleep(20_000); } } }
pcntl_async_signals(true); pcntl_signal(SIGTERM, fn () => exit);
(new Worker())->run();"""


def hosts(asker, *options):
    """Returns the hosts of the status by their names."""
    done = asker.try_ctl("env", "status", PROD, "--json", *options)
    assert done.stdout, done.stderr
    status = json.loads(done.stdout)
    assert done.returncode == (0 if status["current"] else 8), done.stderr
    return {it["name"]: it for it in status["hosts"]}


def until_found(asker, *causes, among="findings"):
    """Waits until the findings have exactly these causes, and returns their text."""
    found = []

    def has_causes():
        found[:] = (it for host in hosts(asker).values() for it in host[among])
        print(found)
        return sorted(it["cause"] for it in found) == sorted(causes)

    eventually(has_causes, f"the {among} {causes}", pause=0.2)
    return "\n".join(f"{it['message']}; {it['next_step']}" for it in found)


def holders(asker):
    """Returns the findings about the variables that hosts hold on to since a restore."""
    findings = (it for host in hosts(asker).values() for it in host["findings"])
    return [f"{it['message']}; {it['next_step']}" for it in findings if it["cause"] == "displaced"]


def until_held(asker, text=""):
    """Waits for such a finding with this text, and returns it."""
    return eventually(lambda: next((it for it in holders(asker) if text in it), ""), f"a hold of {text}", pause=0.2)


def until_warned(asker, *causes):
    """Does the same for the warnings, which must leave every host current."""
    text = until_found(asker, *causes, among="warnings")
    until_current(asker)
    return text


def until_current(asker, *options):
    assert "Not seen:" in asker.ctl("env", "status", PROD, "--wait", f"--wait-timeout={PATIENCE_SECS}", *options)


def start(site, line):
    """Starts a command in the site's directory, and waits until it prints "ready"."""
    process = site.world.spawn("sh", "-c", f"exec env {line}", env=site.host.env(), cwd=site.dir)
    eventually(lambda: "ready" in process.log() or process.poll() is not None, line)
    assert "ready" in process.log()
    return process
