"""A member that serves Consul's API and DNS, and clients for both."""

import http.client
import json

from harness import PATIENCE, Failure, new_url, port_of


class Discovery:
    def __init__(self, workspace, data_dir):
        self.consul_url, self.dns_url = new_url(), new_url().replace("http", "udp")
        flags = [f"--listen-consul-urls={self.consul_url}", f"--listen-dns-urls={self.dns_url}"]
        self.server = workspace.start(data_dir, *flags, "--service-host=web1", "--service-host-ttl=1h")

    def call(self, method, path, body=None):
        """Returns the status, the names of the headers and the body."""
        connection = http.client.HTTPConnection("127.0.0.1", port_of(self.consul_url), timeout=PATIENCE)
        try:
            connection.request(method, f"/v1/{path}", body)
            response = connection.getresponse()
            return response.status, response.headers.keys(), response.read().decode()
        finally:
            connection.close()

    def json(self, method, path, **fields):
        status, _, body = self.call(method, path, json.dumps(fields) if fields else None)
        if status != 200:
            raise Failure(f"{method} /v1/{path}: {status} {body}")
        return json.loads(body or "null")

    def dig(self, question):
        command = ["dig", "-r", "@127.0.0.1", "-p", port_of(self.dns_url), "+time=60", "+noall", "+comments"]
        return self.server.workspace.run(*command, "+answer", "+additional", *question.split()).stdout.decode()
