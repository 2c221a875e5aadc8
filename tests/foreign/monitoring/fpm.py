"""php-fpm with two pools of two workers, and a FastCGI client."""
import socket
import struct

from harness import BUILD, HERE, PATIENCE_SECS, SCRATCH, SHIPPED, eventually, spawn

# The ports of the pools. The background load uses only the first, so that the second has exact counts.
SHOP, COUNTED = 9000, 9002
BEGIN_REQUEST, PARAMS, STDIN, STDOUT = 1, 4, 5, 6


def php_flags(server):
    return ["-n", f"-dextension={BUILD}/cfgstore.so", f"-dcfgstore.endpoints={server.socket}"]


def start(server):
    config = f"[global]\nerror_log = {SCRATCH}/fpm.log\n"
    for name, port in ("shop", SHOP), ("counted", COUNTED):
        config += f"[{name}]\nlisten = 127.0.0.1:{port}\npm = static\npm.max_children = 2\n"
    (SCRATCH / "fpm.conf").write_text(config + (SHIPPED / "datadog/php-fpm-pool.conf").read_text())
    spawn("fpm", "php-fpm8.2", "-F", "-R", "-y", SCRATCH / "fpm.conf", *php_flags(server))
    eventually(lambda: request(SHOP, "work"))


def send(port, query, script=str(HERE / "app.php")):
    params = {"REQUEST_METHOD": "GET", "SCRIPT_FILENAME": script, "SCRIPT_NAME": script, "QUERY_STRING": query}
    pairs = ((name.encode(), value.encode()) for name, value in params.items())
    encoded = b"".join(struct.pack(">BI", len(name), len(value) | 1 << 31) + name + value for name, value in pairs)
    records = (BEGIN_REQUEST, struct.pack(">H6x", 1)), (PARAMS, encoded), (PARAMS, b""), (STDIN, b"")
    connection = socket.create_connection(("127.0.0.1", port), PATIENCE_SECS)
    connection.sendall(b"".join(struct.pack(">BBHH2x", 1, kind, 1, len(body)) + body for kind, body in records))
    return connection


def request(*arguments):
    """Sends a request, and returns the body of the response."""
    output = b""
    with send(*arguments) as connection, connection.makefile("rb") as stream:
        while header := stream.read(8):
            kind, length, padding = struct.unpack(">xB2xHBx", header)
            body = stream.read(length + padding)[:length]
            if kind == STDOUT:
                output += body
    return output.decode().partition("\r\n\r\n")[2]
