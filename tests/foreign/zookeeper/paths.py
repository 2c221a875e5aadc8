"""Locations of the programs under test, and the command that starts Java."""
import os
import shutil
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BUILD = Path(os.environ.get("CFGSTORE_BUILD_DIR", ROOT / "build")).resolve()
FETCHED = Path(os.environ.get("CFGSTORE_FOREIGN_DIR", ROOT / "target/foreign")).resolve() / "zookeeper"


def class_path(*profiles):
    return ":".join(f"{FETCHED / profile}/*" for profile in profiles)


def java(classes, *arguments):
    """Returns a command for a short-lived JVM that uses little CPU time."""
    search = ":".join(directory for directory in os.get_exec_path() if directory != str(HERE / "bin"))
    return [
        shutil.which("java", path=search), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
        "-Xmx1g", f"-Djava.io.tmpdir={os.environ['TMPDIR']}", "-cp", classes, *arguments,
    ]
