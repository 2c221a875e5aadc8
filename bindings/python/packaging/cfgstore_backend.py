"""The build backend of the wheel: maturin, which builds the module, with cfgstored and cfgctl added as scripts.

CFGSTORE_PROFILE names a profile of Cargo.toml (default: release), and CFGSTORE_PROGRAMS a directory with finished
programs.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import maturin

ROOT = Path(__file__).resolve().parents[3]
SCRIPTS = ROOT / "build/wheel-data/scripts"
PROFILE = os.environ.get("CFGSTORE_PROFILE", "release")


def run(*command: str | Path) -> None:
    if subprocess.run(command, cwd=ROOT, check=False).returncode != 0:
        sys.exit(f"cfgstore: {Path(command[0]).name} failed; see its messages above")


def prepare() -> None:
    run("bash", "scripts/build/check-tools.sh", "server", "python")
    SCRIPTS.mkdir(parents=True, exist_ok=True)


def build_programs() -> Path:
    run("bash", "scripts/build-console.sh", "--optional")
    # Naming the module's package selects its features too, so that maturin compiles no dependency again.
    packages = ["-p", "cfgstore-server", "-p", "cfgstore-cli", "-p", "cfgstore-python"]
    run(os.environ.get("CARGO", "cargo"), "build", "--locked", "--profile", PROFILE, "--bins", *packages)
    return ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / PROFILE


def build_wheel(
    wheel_directory: str, config_settings: dict[str, str] | None = None, metadata_directory: str | None = None
) -> str:
    prepare()
    programs = Path(os.environ.get("CFGSTORE_PROGRAMS") or build_programs())
    for name in ("cfgstored", "cfgctl"):
        run("install", "--strip", programs / name, SCRIPTS)
    settings = dict(config_settings or {})
    settings["maturin.build-args"] = f"--profile {PROFILE} {settings.get('maturin.build-args', '')}"
    return maturin.build_wheel(wheel_directory, settings, metadata_directory)


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: dict[str, str] | None = None) -> str:
    prepare()
    return maturin.prepare_metadata_for_build_wheel(metadata_directory, config_settings)


def build_sdist(sdist_directory: str, config_settings: dict[str, str] | None = None) -> str:
    prepare()
    return maturin.build_sdist(sdist_directory, config_settings)
