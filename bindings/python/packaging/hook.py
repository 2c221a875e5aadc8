"""Adds the module, cfgstored and cfgctl to the wheel.

scripts/build.sh builds them, unless CFGSTORE_WHEEL_BUILD names the result of it. CFGSTORE_WHEEL_PLATFORM names the
systems on which that runs, such as manylinux_2_28_x86_64, and STRIP a strip for them.
"""

from __future__ import annotations

import os
import platform
import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class Hook(BuildHookInterface):  # type: ignore[type-arg]
    def run(self, *command: str | Path) -> None:
        if subprocess.call(command, cwd=self.root) != 0:
            sys.exit(f"cfgstore: `{' '.join(map(str, command))}` failed; see its messages above")

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            sys.exit("cfgstore: the module is compiled, so it cannot be editable; install it without -e")
        work = Path(self.root, "build/wheel-parts")
        build = Path(os.environ.get("CFGSTORE_WHEEL_BUILD", work))
        if build == work:
            self.run("bash", "scripts/build.sh", build, "server", "python")
        stripped, programs, module = work / "stripped", ("cfgstored", "cfgctl"), "cfgstore.abi3.so"
        strip = f"--strip-program={os.environ.get('STRIP', 'strip')}"
        for file in (*(build / name for name in programs), build / "python" / module):
            self.run("install", "-D", "--strip", strip, file, stripped / file.name)
        build_data["shared_scripts"] = {str(stripped / name): name for name in programs}
        build_data["force_include"] = {
            str(stripped / module): f"cfgstore/{module}",
            str(Path(self.root, "bindings/python/cfgstore.pyi")): "cfgstore/__init__.pyi",
        }
        build_data["pure_python"] = False
        build_data["tag"] = "cp39-abi3-" + os.environ.get("CFGSTORE_WHEEL_PLATFORM", f"linux_{platform.machine()}")
