"""The part of systemctl.sh that runs a service as its unit file describes it.

It refuses a directive that it does not know, so that a unit cannot gain one whose effect goes untested.
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

STATE = Path("/run/units")
APPLIED = (
    "User Group EnvironmentFile ExecStart TimeoutStopSec UMask StateDirectory StateDirectoryMode RuntimeDirectory "
    "RuntimeDirectoryMode RuntimeDirectoryPreserve NoNewPrivileges CapabilityBoundingSet ProtectSystem ProtectHome "
    "ReadWritePaths ExecStartPre Environment"
)
# A service that fails stays down. The others need seccomp, control groups or privileges that a container may lack.
IGNORED = (
    "Type Restart RestartSec ExecStartPost ExecStopPost ExecReload LimitNOFILE OOMScoreAdjust ProtectKernelTunables "
    "ProtectKernelModules ProtectControlGroups RestrictAddressFamilies RestrictNamespaces RestrictSUIDSGID "
    "LockPersonality RestartPreventExitStatus"
)
DIRECTORIES = {"StateDirectory": Path("/var/lib"), "RuntimeDirectory": Path("/run")}


def read_service(name: str) -> dict[str, str]:
    files = [Path(f"{place}/systemd/system/{name}.service") for place in ("/etc", "/lib")]
    if not (file := next(filter(Path.exists, files), None)):
        sys.exit(f"Unit {name}.service not found.")
    section = file.read_text().partition("[Service]\n")[2].partition("\n[")[0]
    settings = re.findall(r"^(\w+) *= *(.*)$", section, re.MULTILINE)
    service = dict(settings)
    service["ExecStartPre"] = "\n".join(value for directive, value in settings if directive == "ExecStartPre")
    if unknown := set(service) - set(f"{APPLIED} {IGNORED}".split()):
        sys.exit(f"{name}.service: the substitute for systemctl does not know {unknown}")
    return service


def read_environment(service: dict[str, str]) -> dict[str, str]:
    environment = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"}
    environment.update(word.split("=", 1) for word in shlex.split(service.get("Environment", "")))
    setting = service.get("EnvironmentFile", "-")
    file = Path(setting.removeprefix("-"))
    if file.is_file() or not setting.startswith("-"):
        for name, value in re.findall(r"^(\w+)=(.*)$", file.read_text(), re.MULTILINE):
            environment[name] = value.strip('"')
    return environment


def expand(line: str, environment: dict[str, str]) -> list[str]:
    """$NAME becomes any number of words, and ${NAME} stays within one."""
    words = []
    for word in shlex.split(line):
        if re.fullmatch(r"\$\w+", word):
            words += shlex.split(environment.get(word[1:], ""))
        else:
            words.append(re.sub(r"\$\{(\w+)\}", lambda match: environment.get(match[1], ""), word))
    return words


def create_directories(service: dict[str, str]) -> list[str]:
    """Like systemd, this changes the owner of the contents only if the directory itself has another."""
    paths = []
    for directive, parent in DIRECTORIES.items():
        if directive in service:
            path = parent / service[directive]
            path.mkdir(exist_ok=True)
            if path.owner() != service["User"]:
                subprocess.run(["chown", "-R", f"{service['User']}:{service['Group']}", path], check=True)
            path.chmod(int(service.get(f"{directive}Mode", "755"), 8))
            paths.append(str(path))
    return paths


def confine(service: dict[str, str], writable: list[str]) -> list[str]:
    """Returns the words that run a command with the service's user and view of the files."""
    steps = []
    if service.get("ProtectSystem") == "strict":
        paths = [path.removeprefix("-") for path in writable + service.get("ReadWritePaths", "").split()]
        steps += [f"mount --bind {path} {path}" for path in paths]
        steps += [f"mount -o remount,bind,ro {path}" for path in ("/etc", "/usr", "/var", "/run")]
    if service.get("ProtectHome") == "yes":
        steps += [f"mount -t tmpfs -o ro,mode=000 none {path}" for path in ("/root", "/home")]
    words = ["unshare", "--mount", "sh", "-ec", "; ".join([*steps, 'exec "$@"']), "-", "setpriv"]
    if "User" in service:
        words += ["--reuid", service["User"], "--regid", service["Group"], "--init-groups"]
    if service.get("NoNewPrivileges") == "yes":
        words += ["--no-new-privs"]
    if service.get("CapabilityBoundingSet") == "":
        words += ["--bounding-set=-all"]
    return words


def send(name: str, number: int) -> bool:
    """Returns whether the service got the signal. It may end by itself at any moment, as a removed member does."""
    try:
        os.kill(int((STATE / f"{name}.pid").read_text()), number)
    except (FileNotFoundError, ProcessLookupError):
        return False
    return True


def is_active(name: str) -> bool:
    try:
        return send(name, 0)
    except PermissionError:
        return True


def start(name: str) -> None:
    if is_active(name):
        return
    service = read_service(name)
    environment = read_environment(service)
    command = confine(service, create_directories(service)) + expand(service["ExecStart"], environment)
    STATE.mkdir(exist_ok=True)
    with (STATE / f"{name}.log").open("a") as log:
        for line in service["ExecStartPre"].splitlines():
            if not line.startswith("-+"):
                sys.exit(f"{name}.service: the substitute for systemctl knows only ExecStartPre=-+")
            words = shlex.split(line.removeprefix("-+").replace("$$", "$"))
            subprocess.run(words, env=environment, stdout=log, stderr=log, check=False)
        process = subprocess.Popen(
            command,
            env=environment,
            cwd="/",
            umask=int(service.get("UMask", "022"), 8),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    (STATE / f"{name}.pid").write_text(str(process.pid))


def stop(name: str) -> None:
    service = read_service(name)
    send(name, signal.SIGTERM)
    deadline = time.monotonic() + int(service.get("TimeoutStopSec", "90"))
    while is_active(name):
        if time.monotonic() > deadline:
            sys.exit(f"{name}.service did not stop in time")
        time.sleep(0.05)
    if "RuntimeDirectory" in service and service.get("RuntimeDirectoryPreserve") != "yes":
        shutil.rmtree(DIRECTORIES["RuntimeDirectory"] / service["RuntimeDirectory"], ignore_errors=True)


def main() -> None:
    match [word.removesuffix(".service") for word in sys.argv[1:] if word != "--quiet"]:
        case ["systemctl" | "deb-systemd-invoke", "start", name]:
            start(name)
        case ["systemctl", "stop", name]:
            stop(name)
        case ["systemctl", "enable", "--now", name]:
            Path(f"/run/{name}.enabled").touch()
            start(name)
        case ["systemctl", "disable", "--now", name]:
            Path(f"/run/{name}.enabled").unlink(missing_ok=True)
            stop(name)
        case ["systemctl", "restart", name] | ["deb-systemd-invoke", "try-restart", name]:
            stop(name)
            start(name)
        case command:
            sys.exit(f"the substitute does not know {command}")


if __name__ == "__main__":
    main()
