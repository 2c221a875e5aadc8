#!/usr/bin/python3
"""Runs a command at a terminal, and answers each prompt for a password. usage: typist.py PASSWORD COMMAND…"""

import os
import pty
import re
import sys
import termios
import time

password, *command = sys.argv[1:]
pid, terminal = pty.fork()
if pid == 0:
    os.execvp(command[0], command)
line = b""
while True:
    try:
        line += os.read(terminal, 4096)
    except OSError:
        break
    *complete, line = line.split(b"\n")
    sys.stdout.buffer.writelines(text + b"\n" for text in complete)
    if re.search(rb"password.*: ?$", line, re.IGNORECASE):
        # A program may discard earlier input when it turns off the echo.
        while termios.tcgetattr(terminal)[3] & termios.ECHO:
            time.sleep(0.01)
        os.write(terminal, password.encode() + b"\n")
        line = b""
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
