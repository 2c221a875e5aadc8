#!/usr/bin/env python3
"""A cfgstored that starts like the real one and serves nothing.

Its behaviour is in the file `fake` of the data directory, one word; without it, it serves:
  slow     serves after a second
  silent   locks the directory, creates the file `taken`, and never serves
  fails    logs an error and exits
  swaps    replaces its log with another file, logs an error and exits
"""
import fcntl, json, os, resource, signal, socket, sys, time

arguments = dict(zip(sys.argv[1::2], sys.argv[2::2]))
directory = arguments["--data-dir"]


def in_directory(name):
    return os.path.join(directory, name)


with open(in_directory("starts"), "a") as starts:
    state = {
        "arguments": arguments,
        "cwd": os.getcwd(),
        "descriptors": sorted(int(name) for name in os.listdir("/proc/self/fd")),
        "session": os.getsid(0) != os.getpid() and os.getsid(0),
        "group": os.getpgid(0),
        "parent": os.getppid(),
        "blocked": [int(number) for number in signal.pthread_sigmask(signal.SIG_BLOCK, [])],
        "usr1": signal.getsignal(signal.SIGUSR1) == signal.SIG_DFL,
        "user": os.getuid(),
        "groups": os.getgroups(),
        # Python itself sets LC_CTYPE.
        "environment": sorted(name for name in os.environ if name != "LC_CTYPE"),
        "cpu_seconds": resource.getrlimit(resource.RLIMIT_CPU)[0],
        "nice": os.nice(0),
        "policy": os.sched_getscheduler(0),
        "cores": len(os.sched_getaffinity(0)),
        "threads_are_raised": len(set(resource.getrlimit(resource.RLIMIT_NPROC))) == 1,
        "umask": oct(os.umask(0o027)),
        "oom_score_adj": int(open("/proc/self/oom_score_adj").read()),
        "pid": os.getpid(),
    }
    starts.write(json.dumps(state) + "\n")

lock = open(in_directory("lock"), "a+")
try:
    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
except BlockingIOError:
    sys.exit("the data directory is in use by another process")

try:
    behaviour = open(in_directory("fake")).read().strip()
except FileNotFoundError:
    behaviour = "serves"
if behaviour == "fails":
    sys.exit("first line\nthe log is damaged at offset 17\n")
if behaviour == "swaps":
    os.rename(in_directory("cfgstored.log"), in_directory("moved"))
    with open(in_directory("cfgstored.log"), "w") as other:
        other.write("a line of another file\n")
    sys.exit("the log is damaged at offset 17")
if behaviour == "silent":
    open(in_directory("taken"), "w").close()
    time.sleep(600)
if behaviour == "slow":
    time.sleep(1)

path = in_directory("cfgstore.sock")
if os.path.exists(path):
    os.unlink(path)
listener = socket.socket(socket.AF_UNIX)
listener.bind(path)
listener.listen(64)
print(f"cfgstored 0.0.0 serving: data_dir={directory} socket={path}", flush=True)
accepted = []
while True:
    accepted.append(listener.accept())
