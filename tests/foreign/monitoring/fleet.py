"""Imitates the reports of agents with just enough HTTP/2, because a thousand real ones would occupy the machine."""
import itertools
import socket
import struct
import time

REPORT_INTERVAL_SECS = 5
ENVIRONMENTS = 20
DATA, HEADERS, SETTINGS = 0, 1, 4
END_HEADERS = 4
REQUEST = {b":method": b"POST", b":scheme": b"http", b":authority": b"localhost", b":path": b"/cfgstore.v1.Hosts/Report",
           b"content-type": b"application/grpc", b"te": b"trailers"}


def frame(kind, payload, flags=0, stream=1):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def sized(text):
    return bytes([len(text)]) + text


def usage(environments):
    """Returns the field with some linked environments, each of which has four current workers."""
    entries = b"".join(b"\x0a" + sized(struct.pack("<BIBIBB", 13, it + 1, 21, 99, 24, 4)) for it in range(environments))
    return b"\xca\x01" + bytes([len(entries) % 128 | 128, len(entries) >> 7]) + entries if entries else b""


def report(number, uptime_ms, environments=ENVIRONMENTS):
    """Returns a frame with a HostReport that has four pools. All lengths and integers are below 128."""
    texts = [(2, b"web-%d.example.org" % number), (3, b"/var/lib/cfgstore"), (4, b"0.1.0")]
    texts += [(10, b"\x0a" + sized(b"pool-%d" % pool)) for pool in range(4)]
    message = struct.pack("<BQBB", 1 << 3 | 1, number, 5 << 3, uptime_ms)
    message += b"".join(bytes([field << 3 | 2]) + sized(text) for field, text in texts) + usage(environments)
    return frame(DATA, struct.pack(">xI", len(message)) + message)


def connect(addresses, count, environments=ENVIRONMENTS):
    """Returns the connections of `count` hosts, each of which has sent its first report."""
    headers = b"".join(b"\0" + sized(name) + sized(value) for name, value in REQUEST.items())
    start = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, b"", stream=0) + frame(HEADERS, headers, END_HEADERS)
    hosts = []
    for number, address in zip(range(count), itertools.cycle(addresses)):
        hosts.append(socket.create_connection(address))
        hosts[-1].sendall(start + report(number, 0, environments))
    return hosts


def keep_reporting(hosts, intervals):
    """Spreads the reports evenly over each interval."""
    began = time.monotonic()
    for step in range(intervals * len(hosts)):
        time.sleep(max(0, began + step * REPORT_INTERVAL_SECS / len(hosts) - time.monotonic()))
        interval, number = divmod(step, len(hosts))
        hosts[number].sendall(report(number, interval + 1))
