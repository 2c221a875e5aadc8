"""Forwards the connections of an inherited listener to a loopback port: relay.py DESCRIPTOR PORT.

While this process is stopped, the network is cut: connections stay open, and nothing passes.
"""

import contextlib
import socket
import sys
import threading


def copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def main() -> None:
    listener = socket.socket(fileno=int(sys.argv[1]))
    while True:
        near = listener.accept()[0]
        try:
            far = socket.create_connection(("127.0.0.1", int(sys.argv[2])))
        except ConnectionError:
            # The server is down.
            near.close()
            continue
        for ends in ((near, far), (far, near)):
            threading.Thread(target=copy, args=ends).start()


if __name__ == "__main__":
    main()
