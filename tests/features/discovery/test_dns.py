"""DNS, asked with dig and with raw packets."""

import re
import socket
import struct
from dataclasses import dataclass

import harness
from harness import CONSUL, DNS, PATIENCE_SECS, eventually

NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = range(6)


@dataclass
class Reply:
    code: str
    flags: list
    answer: list
    authority: list
    additional: list

    @property
    def data(self):
        return sorted(record.split(maxsplit=4)[4] for record in self.answer)


def ask(host, question):
    text = host.dig(*question.split())
    assert "malformed" not in text and "extra bytes" not in text, text

    def section(name):
        lines = text.partition(f";; {name} SECTION:\n")[2].partition("\n\n")[0].splitlines()
        return sorted(" ".join(line.split()) for line in lines)

    code, flags = re.search(r"status: (\w+)", text)[1], re.search(r";; flags: ([^;]*)", text)[1]
    return Reply(code, flags.split(), section("ANSWER"), section("AUTHORITY"), section("ADDITIONAL"))


def register(host, name, instance, **fields):
    response = host.http("PUT", "/v1/agent/service/register", {"Name": name, "ID": instance, "Port": 80, **fields})
    assert response.status == 200, response.text


def packet(name, number=1, kind=1):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""])
    return struct.pack(">6H", number, 0, 1, 0, 0, 0) + labels + struct.pack(">2H", kind, 1)


def framed(data):
    return len(data).to_bytes(2) + data


def connect(case, host, kind=socket.SOCK_DGRAM):
    client = case.enterContext(socket.socket(type=kind))
    client.settimeout(PATIENCE_SECS)
    client.connect(("127.0.0.1", host.dns_port))
    return client


def number_and_code(reply):
    return int.from_bytes(reply[:2]), reply[3] & 15


class Names(harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = host = cls.world.store(*DNS, *CONSUL, "--service-host", "Web1.example")
        weights = {"Passing": 5, "Warning": 2}
        register(host, "Web", "a", Tags=["V1.2"], Weights=weights)
        register(host, "web", "b", Port=81)
        register(host, "web", "c", Address="127.0.0.2", Weights=weights, Check={"TTL": "1h", "Status": "warning"})
        register(host, "web", "d", Address="127.0.0.3", Check={"TTL": "1h"})
        register(host, "web", "e", Address="::1", Tags=["six"])
        register(host, "down", "down", Check={"TTL": "1h"})
        register(host, "alias", "alias", Address="db.example.")
        for number in range(100):
            register(host, "many", f"many{number}", Address=f"127.0.1.{number}")

    def test_addresses_are_those_of_passing_and_warning_instances(self):
        for question in "web.service.consul", "web.service.dc1.cfgstore +tcp", "web.service.consul +noedns":
            self.assertEqual(ask(self.host, question).data, ["127.0.0.1", "127.0.0.2"])
        reply = ask(self.host, "wEb.SERVICE.Dc1.Consul AAAA")
        self.assertEqual((reply.flags, reply.answer), (["qr", "aa", "rd"], ["wEb.SERVICE.Dc1.Consul. 0 IN AAAA ::1"]))
        self.assertEqual(ask(self.host, "v1.2.web.service.consul").data, ["127.0.0.1"])

    def test_every_target_resolves_to_its_additional_record(self):
        node, four, six = "Web1.example.node.dc1.consul.", "7f000002.addr.dc1.consul.", f"{1:032}.addr.dc1.consul."
        for name in "web.service", "_web._tcp.service", "_web._tcp", "_web._tcp.dc1", "_web._tcp.service.dc1":
            reply = ask(self.host, f"{name}.consul SRV")
            self.assertEqual(reply.data, [f"1 1 80 {six}", f"1 1 81 {node}", f"1 2 80 {four}", f"1 5 80 {node}"])
        self.assertEqual(len(reply.additional), 3)
        for record in reply.additional:
            name, _, _, kind, _ = record.split()
            self.assertEqual(ask(self.host, f"{name} {kind}").answer, [record])
        self.assertEqual(ask(self.host, "_web._six.service.consul SRV").data, [f"1 1 80 {six}"])

    def test_a_host_name_is_an_alias_or_a_target(self):
        reply = ask(self.host, "alias.service.consul")
        self.assertEqual(reply.answer, ["alias.service.consul. 0 IN CNAME db.example."])
        self.assertEqual(ask(self.host, "alias.service.consul SRV").data, ["1 1 80 db.example."])

    def test_an_alias_within_the_domains_is_followed(self):
        targets = {"one": "WEB1.example.node.consul", "two": "one.service.dc1.cfgstore.", "pool": "many.service.consul"}
        targets |= {"out": "alias.service.consul", "lost": "no.node.consul", "loop": "loop.service.consul"}
        for name, target in targets.items():
            register(self.host, name, name, Address=target)
        chain = [
            "WEB1.example.node.consul. 0 IN A 127.0.0.1",
            "one.service.dc1.cfgstore. 0 IN CNAME WEB1.example.node.consul.",
            "two.service.consul. 0 IN CNAME one.service.dc1.cfgstore.",
        ]
        self.assertEqual(ask(self.host, "two.service.consul").answer, chain)
        self.assertEqual(ask(self.host, "two.service.consul CNAME").answer, chain[2:])
        self.assertEqual(ask(self.host, "out.service.consul").data, ["alias.service.consul.", "db.example."])
        self.assertIn("tc", ask(self.host, "pool.service.consul +noedns +ignore").flags)
        self.assertEqual(len(ask(self.host, "pool.service.consul +tcp").answer), 101)
        for question, code in ("one.service.consul AAAA", "NOERROR"), ("lost.service.consul", "NXDOMAIN"):
            reply = ask(self.host, question)
            self.assertEqual((reply.code, len(reply.answer), len(reply.authority)), (code, 1, 1), question)
        self.assertEqual(ask(self.host, "loop.service.consul").code, "SERVFAIL")

    def test_only_a_name_with_nothing_at_or_below_it_is_denied(self):
        existing = ["many.service.consul AAAA", "web.service.consul TXT", "7f000002.addr.consul AAAA", "consul"]
        branches = "service service.dc1 dc1 node addr _tcp _tcp.service 2.web.service example.node"
        missing = "no.service down.service v9.web.service no.node 7f.addr other a.b.c"
        for code, questions in (
            ("NOERROR", existing + [f"{name}.consul" for name in branches.split()]),
            ("NXDOMAIN", [f"{name}.consul" for name in missing.split()]),
        ):
            for question in questions:
                reply = ask(self.host, question)
                self.assertEqual((reply.code, reply.answer), (code, []), question)
                self.assertRegex(reply.authority[0], r"^consul\. 0 IN SOA ns\.consul\. .* 0$")

    def test_the_domain_and_addresses_have_records(self):
        self.assertRegex(ask(self.host, "cfgstore SOA").data[0], r"^ns\.cfgstore\. hostmaster\.cfgstore\. \d+ ")
        reply = ask(self.host, "consul NS")
        self.assertEqual((reply.data, reply.additional), (["ns.consul."], ask(self.host, "ns.consul").answer))
        self.assertEqual(ask(self.host, "-x 127.0.0.1").data, ["Web1.example.node.dc1.cfgstore."])
        self.assertEqual(ask(self.host, "-x ::1").data, ["web.service.cfgstore."])

    def test_other_questions_are_refused(self):
        for question, code in {
            "web.service.dc9.consul": "SERVFAIL",
            "web.service.notconsul": "SERVFAIL",
            "-x 127.9.9.9": "SERVFAIL",
            "web.service.consul CH TXT": "REFUSED",
            "consul AXFR +comments": "REFUSED",
            "consul IXFR=1 +comments": "REFUSED",
            "consul AXFR +comments -y hmac-sha256:key:a2V5": "REFUSED",
            "web.service.consul +opcode=update": "NOTIMP",
            "web.service.consul +edns=1 +noednsnegotiation": "BADVERS",
        }.items():
            reply = ask(self.host, question)
            self.assertEqual((reply.code, reply.answer, "aa" in reply.flags), (code, [], False), question)

    def test_an_answer_that_is_cut_says_so(self):
        sizes = {"+noedns": (29, 10), "+bufsize=1232": (74, 26), "+bufsize=4096": (100, 92), "+tcp": (100, 100)}
        for option, counts in sizes.items():
            for kind, count in zip(("A", "SRV"), counts):
                reply = ask(self.host, f"many.service.consul {kind} {option} +ignore")
                self.assertEqual((len(set(reply.data)), "tc" in reply.flags), (count, count < 100), (option, kind))
        reply = ask(self.host, "many.service.consul SRV +bufsize=5000 +ignore")
        self.assertEqual((len(reply.answer), len(reply.additional), "tc" in reply.flags), (100, 34, False))
        self.assertEqual(len(ask(self.host, "many.service.consul +noedns").answer), 100)

    def test_the_order_is_random(self):
        first, second = (self.host.dig("many.service.consul", "+short", "+tcp").split() for _ in range(2))
        self.assertCountEqual(first, second)
        self.assertNotEqual(first, second)

    def test_a_malformed_packet_is_refused_and_a_response_is_ignored(self):
        client, good = connect(self, self.host), packet("web.service.consul")
        for bad in good[:12], good[:-1], good[:12] + b"\xc0\x0c\0\1\0\1", good[:4] + b"\xff" * 9000:
            client.send(bad)
            self.assertEqual(client.recv(512), struct.pack(">6H", 1, 0x8000 | FORMERR, 0, 0, 0, 0))
        for ignored in b"", good[:11], good[:2] + b"\x80" + good[3:]:
            client.send(ignored)
        client.send(packet("web.service.consul", 2))
        self.assertEqual(number_and_code(client.recv(512)), (2, NOERROR))

    def test_a_connection_takes_several_questions_until_one_is_not_dns(self):
        for end in framed(b"short"), b"\x10\x01":
            client = connect(self, self.host, socket.SOCK_STREAM)
            client.sendall(framed(packet("web.service.consul", 1)) + framed(packet("no.service.consul", 2)) + end)
            with client.makefile("rb") as stream:
                replies = [number_and_code(stream.read(int.from_bytes(stream.read(2)))) for _ in range(2)]
                self.assertEqual((replies, stream.read()), ([(1, NOERROR), (2, NXDOMAIN)], b""))


class Sources(harness.Case):
    def test_another_data_centre_is_followed_and_outlasts_its_members(self):
        far = self.world.cluster(1, *CONSUL, "--service-host", "far", "--service-address", "127.0.0.5")[0]
        host = self.world.store(*DNS, "--other-datacenter", f"paris={far.url}", "--dns-domains", "sd.example")
        register(far, "web", "a")
        question = "web.service.paris.sd.example SRV"
        eventually(lambda: ask(host, question).additional == ["far.node.paris.sd.example. 0 IN A 127.0.0.5"])
        self.assertEqual(ask(host, "web.service.sd.example").code, "NXDOMAIN")
        self.assertEqual(ask(host, "web.service.paris.consul").code, "SERVFAIL")
        register(far, "web", "b", Port=81)
        eventually(lambda: len(ask(host, question).answer) == 2)
        far.kill()
        self.assertEqual(len(ask(host, question).answer), 2)

    def test_a_silent_data_centre_delays_no_other_question(self):
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        host = self.world.store(*DNS, "--other-datacenter", f"paris=http://127.0.0.1:{silent.getsockname()[1]}")
        eventually(lambda: ask(host, "consul").code == "NOERROR")
        # More wait than the server queues. Each socket's buffer has room for its own replies.
        near, waiting = connect(self, host), [connect(self, host) for _ in range(6)]
        host.pause()
        near.send(packet("web.service.paris.consul", 1))
        near.send(packet("web.service.consul", 2))
        host.resume()
        self.assertEqual(number_and_code(near.recv(512)), (2, NXDOMAIN))
        for client in waiting:
            for number in range(50):
                client.send(packet("web.service.paris.consul", number))
            self.assertEqual(ask(host, "consul").code, "NOERROR")
        for client in waiting:
            replies = sorted(number_and_code(client.recv(512)) for _ in range(50))
            self.assertEqual(replies, [(number, SERVFAIL) for number in range(50)])

    def test_a_host_without_a_copy_denies_no_name(self):
        host = self.world.agent(f"http://127.0.0.1:{harness.free_port()}", *DNS)
        self.assertEqual(ask(host, "web.service.consul").code, "SERVFAIL")
        self.assertIn("a DNS question cannot be answered", host.log())

    def test_clients_see_what_the_role_may_read(self):
        cluster = self.world.cluster(1, *DNS, *CONSUL, "--bcrypt-cost", "4", "--service-host", "secret")
        register(cluster[0], "mail", "mail", Address="127.0.0.7")
        host = self.world.agent(cluster, *DNS, *CONSUL, "--service-host", "open", "--service-role", "pay")
        register(host, "pay", "pay")
        hidden = "mail.service.consul", "secret.node.consul", "-x 127.0.0.7"
        self.assertEqual([len(ask(host, question).answer) for question in hidden], [1, 1, 1])
        host.stop()
        cluster[0].enable_auth({"host": {"/services/": "readwrite"}, "pay": {"/services/pay/": "read"}})
        cluster[0].ctl("user", "grant-role", "host", "pay")
        host.flags += self.world.login("host")
        host.start()
        codes = ["NXDOMAIN", "NXDOMAIN", "SERVFAIL"]
        eventually(lambda: self.assertEqual([ask(host, question).code for question in hidden], codes))
        eventually(lambda: ask(host, "pay.service.consul").data == ["127.0.0.1"])
        self.assertEqual(ask(cluster[0], "pay.service.consul").code, "REFUSED")
