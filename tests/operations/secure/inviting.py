"""The steps of an invitation. As in `Host.enable_auth`, a password is "NAME-password"."""

URL = "https://config.example.com"


def invite(host, user, role="editor", scope="shop", *options):
    """Returns the secret."""
    return host.ctl("invite", "create", user, scope, "--role", role, "--url", URL, *options).strip().split("=")[1]


def accept(host, secret, user="dev", **more):
    """Returns "accepted", or the refusal."""
    response = host.request("POST", "/v3/invitations/accept", {"secret": secret, "password": f"{user}-password"} | more)
    return response.json()["state"] if response.status == 200 else response.text


def login(user):
    return "--user", f"{user}:{user}-password"
