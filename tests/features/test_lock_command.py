"""No process of a `cfgctl lock` job runs beside the next holder, however the job or its lock ends."""

import fcntl
import json
import os
import pty
import signal
import subprocess
import sys
import termios
from pathlib import Path

import pytest
from harness import BUILD, PATIENCE_SECS, eventually, is_readable

HOUR = 3600
# It notes each signal in a file and goes on, until the file `finish` exists.
WORKER = """
import os, pathlib, signal, time
for name in "HUP", "INT", "QUIT", "TERM", "USR1", "USR2", "ALRM", "WINCH":
    if signal.getsignal(signal.Signals["SIG" + name]) != signal.SIG_IGN:
        signal.signal(signal.Signals["SIG" + name], lambda *_, name=name: open(name, "ab", 0).write(b"."))
pathlib.Path("pid.new").write_text(str(os.getpid()))
os.rename("pid.new", "pid")
while not os.path.exists("finish") and os.path.exists("worker.py"):
    time.sleep(0.02)
"""
WORK = f"{sys.executable} worker.py"
JOBS = {
    "child": f"{WORK}; true",
    "pipeline": f"{WORK} | cat",
    "own group": f"timeout {HOUR} {WORK}; true",
    # This is how `su -c` runs its command.
    "own session": f"setsid --fork --wait {WORK}; true",
    "setsid": f"exec setsid {WORK}",
}
# The next holder prints the worker's state, or nothing if that has gone.
PROBE = "cut -d' ' -f3 /proc/$(cat pid)/stat 2>/dev/null; true"


class Scene:
    """A directory with the worker, and a lock that is named after it."""

    def __init__(self, world, host):
        self.world, self.host, self.dir = world, host, world.dir
        self.name = f"/{self.dir.name}"
        (self.dir / "worker.py").write_text(WORKER)

    def lock(self, script, ttl=HOUR, endpoints=None, before=()):
        options = f"--endpoints={endpoints or self.host.socket}", "--timeout=60", f"--ttl={ttl}", f"--wait={HOUR}"
        command = *before, BUILD / "cfgctl", "lock", self.name, *options, "--", "sh", "-c", script
        return self.world.spawn(*command, env=self.host.env())

    def start(self, script, **options):
        holder = self.lock(script, **options)
        self.await_file("pid")
        return holder

    def await_file(self, name):
        eventually((self.dir / name).exists, f"the file {name}")

    def callers(self, role):
        locks = json.loads(self.host.ctl("--json", "locks", self.name))["locks"]
        return [caller for lock in locks for caller in lock[role]]

    def queue_next(self, probe=PROBE):
        waiter = self.lock(probe)
        eventually(lambda: self.callers("waiters"), "the next holder's place")
        return waiter

    def state(self):
        """Returns the worker's state, or None once it has ended."""
        try:
            state = Path(f"/proc/{int((self.dir / 'pid').read_text())}/stat").read_text().split()[2]
        except (FileNotFoundError, ProcessLookupError):
            return None
        return None if state in "ZX" else state

    def finish(self):
        (self.dir / "finish").touch()


def assert_ran_alone(waiter):
    assert waiter.wait(PATIENCE_SECS) == 0
    assert waiter.log().strip() in ("", "Z", "X")


@pytest.fixture(scope="module")
def member(shared_world):
    return shared_world.cluster(1)[0]


@pytest.fixture
def scene(world, member):
    return Scene(world, member)


@pytest.mark.parametrize(
    ("job", "name"),
    [("child", name) for name in ("HUP", "INT", "QUIT", "TERM", "USR1", "USR2", "ALRM", "WINCH")]
    + [("pipeline", "TERM"), ("own group", "TERM"), ("own session", "TERM")],
)
def test_a_signal_reaches_the_worker_which_keeps_the_lock(scene, job, name):
    holder = scene.start(f"ulimit -c 0; {JOBS[job]}")
    waiter = scene.queue_next()
    holder.send_signal(signal.Signals[f"SIG{name}"])
    scene.await_file(name)
    assert [caller["pid"] for caller in scene.callers("holders")] == [holder.pid]
    scene.finish()
    assert_ran_alone(waiter)
    assert holder.wait(PATIENCE_SECS) == (0 if name == "WINCH" else 128 + signal.Signals[f"SIG{name}"])


def test_nohup_protects_the_wait_and_the_job(scene):
    first = scene.lock("touch first; until [ -e go ]; do sleep 0.02; done")
    scene.await_file("first")
    holder = scene.lock(JOBS["child"], before=["nohup"])
    eventually(lambda: scene.callers("waiters"))
    os.killpg(holder.pid, signal.SIGHUP)
    (scene.dir / "go").touch()
    assert first.wait(PATIENCE_SECS) == 0
    scene.await_file("pid")
    os.killpg(holder.pid, signal.SIGHUP)
    holder.send_signal(signal.SIGWINCH)
    scene.await_file("WINCH")
    scene.finish()
    assert holder.wait(PATIENCE_SECS) == 0 and not (scene.dir / "HUP").exists()


@pytest.mark.parametrize("prefix", ["", f"timeout {HOUR}"])
def test_a_background_process_keeps_the_lock(scene, prefix):
    holder = scene.start(f"{prefix} {WORK} & exit 3")
    waiter = scene.queue_next()
    eventually(lambda: "the program has ended" in holder.log())
    scene.finish()
    assert_ran_alone(waiter)
    assert holder.wait(PATIENCE_SECS) == 3


def test_a_daemon_leaves_the_job(scene):
    assert scene.start(f"setsid {WORK} &").wait(PATIENCE_SECS) == 0
    assert scene.state() and not scene.callers("holders")
    scene.finish()


def test_a_daemon_outlives_the_job_that_it_was_part_of(scene):
    holder = scene.start(f"setsid {WORK} & until [ -e WINCH ]; do sleep 0.02; done")
    holder.send_signal(signal.SIGWINCH)
    assert holder.wait(PATIENCE_SECS) == 0
    os.kill(int((scene.dir / "pid").read_text()), signal.SIGUSR1)
    scene.await_file("USR1")
    scene.finish()


def test_a_program_that_starts_a_session_keeps_the_lock(scene):
    holder = scene.start(JOBS["setsid"])
    waiter = scene.queue_next()
    holder.send_signal(signal.SIGTERM)
    scene.await_file("TERM")
    assert [caller["pid"] for caller in scene.callers("holders")] == [holder.pid]
    scene.finish()
    assert_ran_alone(waiter)
    assert holder.wait(PATIENCE_SECS) == 0


def test_a_nested_job_gets_a_signal_only_from_its_own_cfgctl(scene):
    inner = f"{BUILD}/cfgctl --endpoints={scene.host.socket} lock {scene.name}-inner --ttl={HOUR} -- {WORK}"
    holder = scene.start(f"echo $$ >inner; exec {inner}")
    inner_pid = int((scene.dir / "inner").read_text())
    # The inner command passes the signal on only when it continues, so two signals cannot merge into one.
    os.kill(inner_pid, signal.SIGSTOP)
    holder.send_signal(signal.SIGTERM)
    pending = Path(f"/proc/{inner_pid}/status")
    eventually(lambda: "ShdPnd:\t0000000000004000" in pending.read_text() or (scene.dir / "TERM").exists())
    os.kill(int((scene.dir / "pid").read_text()), signal.SIGWINCH)
    scene.await_file("WINCH")
    os.kill(inner_pid, signal.SIGCONT)
    scene.await_file("TERM")
    holder.send_signal(signal.SIGUSR1)
    scene.await_file("USR1")
    scene.finish()
    assert holder.wait(PATIENCE_SECS) == 0
    assert (scene.dir / "TERM").read_text() == "."


@pytest.mark.parametrize("job", JOBS)
def test_the_job_dies_with_cfgctl(scene, job):
    holder = scene.start(JOBS[job])
    # A killed process may wait for a processor before it ends. It then has SIGKILL pending, and runs no further code.
    waiter = scene.queue_next(f"grep -Eq '^ShdPnd:.*[13579bdf]..$' /proc/$(cat pid)/status 2>/dev/null || {PROBE}")
    # The worker's group is known once it has got a signal.
    holder.send_signal(signal.SIGWINCH)
    scene.await_file("WINCH")
    holder.kill()
    assert_ran_alone(waiter)


@pytest.mark.parametrize("route", ["socket", "url"])
@pytest.mark.parametrize("job", JOBS)
def test_a_revoked_lock_kills_the_job(scene, job, route):
    holder = scene.start(JOBS[job], endpoints=getattr(scene.host, route))
    scene.host.ctl("lease", "revoke", scene.callers("holders")[0]["lease"])
    assert holder.wait(PATIENCE_SECS) == 7
    # The next holder may run already, so the job has had no time to clean up.
    eventually(lambda: scene.state() is None)
    assert not (scene.dir / "TERM").exists()


@pytest.mark.parametrize("route", ["socket", "url"])
def test_a_revocation_during_a_pause_is_no_success(scene, route):
    holder = scene.start(JOBS["child"], endpoints=getattr(scene.host, route))
    holder.send_signal(signal.SIGSTOP)
    scene.host.ctl("lease", "revoke", scene.callers("holders")[0]["lease"])
    scene.finish()
    eventually(lambda: scene.state() is None)
    holder.send_signal(signal.SIGCONT)
    assert holder.wait(PATIENCE_SECS) == 7


@pytest.mark.parametrize("fault", ["pause", "kill"])
def test_a_job_that_ignores_sigterm_ends_before_the_lease(world, scene, fault):
    agent = world.agent(scene.host.url)
    holder = scene.start(JOBS["pipeline"], ttl=10, endpoints=agent.socket)
    waiter = scene.queue_next()
    getattr(agent, fault)()
    assert_ran_alone(waiter)
    assert (scene.dir / "TERM").exists()
    assert holder.wait(PATIENCE_SECS) == 7


def test_a_stopped_cfgctl_goes_on_guarding_its_job(scene):
    holder = scene.start(JOBS["child"], ttl=10, endpoints=scene.host.url)
    waiter = scene.queue_next()
    holder.send_signal(signal.SIGSTOP)
    holder.send_signal(signal.SIGWINCH)
    scene.await_file("WINCH")
    scene.finish()
    assert_ran_alone(waiter)
    assert holder.wait(PATIENCE_SECS) == 0


class Shell:
    """An interactive bash on a terminal. Its `$LOCK` runs a job under the scene's lock."""

    def __init__(self, scene, endpoints=None, ttl=HOUR):
        self.terminal, inner = (scene.world.enter_context(open(end, "r+b", 0)) for end in pty.openpty())
        lock = f"{BUILD}/cfgctl --endpoints={endpoints or scene.host.socket} lock {scene.name} --ttl={ttl} --"
        scene.world.spawn(
            "bash", "--norc", "--noediting", "-i",
            env=scene.host.env(LOCK=lock, PS1="prompt> ", HISTFILE=""),
            stdin=inner, stdout=inner, stderr=subprocess.STDOUT,
            process_group=None, start_new_session=True, preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        )
        self.unread = ""
        self.expect("prompt> ")

    def type(self, text):
        self.terminal.write(text.encode())

    def expect(self, text):
        while text not in self.unread:
            assert is_readable(self.terminal), f"no {text!r} in {self.unread!r}"
            self.unread += self.terminal.read(4096).decode()
        self.unread = self.unread.partition(text)[2]

    def expect_status(self, status):
        self.expect("prompt> ")
        self.type("echo status=$?.\n")
        self.expect(f"status={status}.")
        self.expect("prompt> ")


COMMAND_LINES = {
    "simple": "$LOCK sh job.sh",
    "piped out": "$LOCK sh job.sh | cat",
    "piped in": "true | $LOCK sh job.sh",
    "script": "sh -c '$LOCK sh job.sh; exit $?'",
    "nested": "$LOCK ${LOCK/ --ttl/-inner --ttl} sh job.sh",
}


@pytest.mark.parametrize("line", COMMAND_LINES)
def test_a_job_reads_the_terminal_and_obeys_its_keys(scene, line):
    (scene.dir / "job.sh").write_text('echo $$ >pid; while read word </dev/tty; do echo "got $word"; done')
    shell = Shell(scene)
    shell.type(f"set -o pipefail; {COMMAND_LINES[line]}\n")
    scene.await_file("pid")
    shell.type("one\n")
    shell.expect("got one")

    shell.type("\x1a")
    shell.expect("Stopped")
    shell.expect("prompt> ")
    assert scene.state() == "T" and scene.callers("holders")
    shell.type("fg\n")
    eventually(lambda: scene.state() == "S")
    shell.type("two\n")
    shell.expect("got two")

    shell.type("\x03")
    shell.expect_status(130)
    eventually(lambda: not scene.callers("holders"))
    assert scene.state() is None


def test_a_pager_shares_the_terminal_with_the_job(scene):
    (scene.dir / "job.sh").write_text('read word; echo "$word"; until [ -e finish ]; do sleep 0.02; done')
    (scene.dir / "pager.sh").write_text('read first; echo "more?"; read key </dev/tty; echo "got $first $key"')
    shell = Shell(scene)
    shell.type("$LOCK sh job.sh | sh pager.sh\none\n")
    shell.expect("more?")
    shell.type("two\n")
    shell.expect("got one two")
    scene.finish()
    shell.expect_status(0)


def test_the_jobs_of_an_interactive_shell_keep_the_lock(scene):
    shell = Shell(scene)
    shell.type(f"$LOCK env PS1=inner: bash --norc --noediting -i\n{WORK} &\n")
    scene.await_file("pid")
    waiter = scene.queue_next()
    shell.type("exit 4\n")
    shell.expect("the program has ended")
    shell.type("\x03")
    scene.await_file("INT")
    scene.finish()
    assert_ran_alone(waiter)
    shell.expect_status(4)


def test_a_suspended_job_does_not_continue_after_its_lock_has_expired(scene):
    shell = Shell(scene, endpoints=scene.host.url, ttl=5)
    shell.type(f"$LOCK {WORK}\n")
    scene.await_file("pid")
    shell.type("\x1a")
    shell.expect("Stopped")
    shell.expect("prompt> ")
    waiter = scene.lock(PROBE)
    assert waiter.wait(PATIENCE_SECS) == 0 and waiter.log().strip() == "T"
    shell.type("fg\n")
    shell.expect_status(7)
    assert scene.state() is None and not (scene.dir / "TERM").exists()
