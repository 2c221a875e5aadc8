"""An emulated machine without a network, which runs commands that arrive on a serial port."""

import base64
import re
import select
import subprocess
import time

from operations.boot.image import base_image, write_disk

# This bound is for a guest that hangs. On a busy machine, a boot alone can take over ten minutes.
LIMIT_SECONDS = 1800
QEMU = """qemu-system-x86_64 -accel tcg -smp 1 -m 1536 -nic none -nodefaults -display none -no-reboot
    -device virtio-rng-pci -drive file=disk,format=raw,if=virtio -drive file=packages,format=raw,if=virtio,readonly=on
    -kernel vmlinuz -initrd initrd.img -serial file:console.log -serial stdio"""
# The kernel's check of its timer can fail when the emulator gets too little time.
KERNEL_OPTIONS = "root=/dev/vda rw console=ttyS0 quiet no_timer_check systemd.wants=steps.service"
PRELUDE = 'cfgctl() { command cfgctl --timeout 300 "$@"; }\n'


class Guest:
    """Keeps its disks in `folder`, and sees the files of `packages` in /mnt."""

    def __init__(self, folder, packages):
        self.folder = folder
        subprocess.run(["cp", "--sparse=always", *base_image().iterdir(), folder], check=True)
        write_disk(packages, folder / "packages")
        self.qemu = None

    def boot(self):
        """Starts or restarts the guest, and returns while its services are still starting."""
        if self.qemu:
            self.qemu.communicate(base64.b64encode(b"systemctl reboot") + b"\n", timeout=LIMIT_SECONDS)
        command = [*QEMU.split(), "-append", KERNEL_OPTIONS]
        self.qemu = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self._answer()

    def finish_boot(self):
        self.wait("systemctl is-active multi-user.target")

    def close(self):
        if self.qemu:
            self.qemu.kill()
            self.qemu.wait()

    def attempt(self, commands):
        """Runs commands as root until one fails, and returns the status and the output."""
        self.qemu.stdin.write(base64.b64encode((PRELUDE + commands).encode()) + b"\n")
        return self._answer()

    def run(self, commands):
        status, printed = self.attempt(commands)
        assert status == 0, f"status {status} of:\n{commands}\n--- printed\n{printed}\n---\n{self.log()}"
        return printed

    def wait(self, commands):
        """Repeats commands until they succeed."""
        deadline = time.monotonic() + LIMIT_SECONDS
        while time.monotonic() < deadline:
            if self.attempt(commands)[0] == 0:
                return
            time.sleep(2)
        self.run(commands)

    def log(self):
        return self.attempt("journalctl -u 'cfgstore*' -n 30 -o cat")[1]

    def _answer(self):
        received = b""
        while not (end := re.search(rb"@@(\d+)\n$", received)):
            readable, _, _ = select.select([self.qemu.stdout], [], [], LIMIT_SECONDS)
            more = readable and self.qemu.stdout.read(65536)
            if not more:
                # A late answer would be taken for that of the next command.
                self.close()
                raise AssertionError(f"the guest does not answer:\n{(self.folder / 'console.log').read_text()}")
            received += more
        return int(end[1]), received[: end.start()].decode(errors="replace").strip()
