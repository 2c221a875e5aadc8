"""The certificates that `cfgctl status` checks."""

from harness import BUILD, World, eventually, free_port, run


def test_the_certificate_of_another_member(world: World) -> None:
    peers, members = {name: f"http://127.0.0.1:{free_port()}" for name in "ab"}, []
    for name, days in ("a", 90), ("b", 3):
        run(BUILD / "cfgctl", "tls", "init", "--dir", world.dir, "--member", name, "--days", days)
        members.append(world.host(
            name, "--name", name, "--listen-peer-urls", peers[name], "--listen-client-urls", "https://127.0.0.1:0",
            f"--initial-cluster=a={peers['a']},b={peers['b']}",
            f"--cert-file={world.dir}/{name}.crt", f"--key-file={world.dir}/{name}.key",
        ).start(wait=False))
    first, _ = (member.ready() for member in members)
    status = BUILD / "cfgctl", "--endpoints", first.url, "--cacert", world.dir / "ca.crt", "status"
    eventually(lambda: "member b: the server's certificate in --cert-file" in run(*status).stdout)
