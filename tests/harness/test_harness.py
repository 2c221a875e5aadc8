"""The parts of the harness whose failure no other test would show."""

import sys

import pytest
from harness import ROOT, Transcript, environment, repetitions, run

PROBE = """
import subprocess

def test():
    text = subprocess.check_output(["cat", "/proc/self/status", "/proc/self/environ"], text=True)
    fields = dict(line.split(":\\t", 1) for line in text.splitlines() if ":\\t" in line)
    assert (int(fields["SigIgn"], 16) & 7, int(fields["SigBlk"], 16), fields["Umask"]) == (0, 0, "0022")
    assert ("=inherited" in text, "=wanted" in text) == (False, True)
"""


def test_programs_inherit_nothing_from_the_caller(world):
    (world.dir / "test_probe.py").write_text(PROBE)
    variables = dict.fromkeys(["CFGSTORE_KEYRING", "ETCD_NAME", "NO_COLOR"], "inherited")
    env = environment(**variables, CFGSTORE_SIMULATION_LOG="wanted")
    caller = "env", "--ignore-signal=HUP,INT,QUIT", "--block-signal=USR1"
    options = "-c", ROOT / "pytest.ini", "--rootdir=.", "--confcutdir=.", "-n1"
    run(*caller, sys.executable, "-m", "pytest", *options, "test_probe.py", env=env, umask=0o077, cwd=world.dir)


def test_a_transcript_changes_only_on_request(world, monkeypatch):
    def record(output):
        with Transcript(world, "example", world.dir) as transcript:
            transcript.add("greet", output)

    monkeypatch.setenv("UPDATE_TRANSCRIPTS", "1")
    record("hello")
    monkeypatch.delenv("UPDATE_TRANSCRIPTS")
    with pytest.raises(AssertionError, match=r"-hello\n\+goodbye"):
        record("goodbye")
    record("hello")


def test_a_repetition_needs_its_twin_in_ci():
    groups = repetitions.read("# A comment\na.py::test[php]\n    a.py::test[*]\n")
    repeated = repetitions.among(groups, ["a.py::test[php]", "a.py::test[c]", "a.py::test_other"])
    assert repeated == {"a.py::test[c]"}
    assert not repetitions.mistakes(groups, {"a.py::test[php]"}, repeated)

    (without_twin,) = repetitions.mistakes(groups, {"a.py::test_other"}, repeated)
    assert "a.py::test[php], which CI does not run" in without_twin
    (unused,) = repetitions.mistakes(groups, {"a.py::test[php]"}, set())
    assert "matches no test" in unused
    (chained,) = repetitions.mistakes({"a": ["b"], "b": []}, {"a", "b"}, set())
    assert "both a twin and a repetition" in chained
