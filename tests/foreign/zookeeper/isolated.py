"""The first process in the namespaces of a part. usage: isolated.py PART [TEST…]"""
import os
import socket
import subprocess
import sys

from parts import PARTS

assert os.getpid() == 1, "only run.py may start this file"
os.environ |= {"TMPDIR": "/dev/shm", "PATH": os.environ["PATH"] + ":/usr/sbin"}
subprocess.check_call(["ip", "link", "set", "lo", "up"])
subprocess.check_call(["mount", "-t", "tmpfs", "tmpfs", "/dev/shm"])
# HBase and Helix use the address of the host's name, and only loopback exists here.
socket.sethostname("localhost")
os.chdir("/dev/shm")
PARTS[sys.argv[1]].run(sys.argv[2:])
