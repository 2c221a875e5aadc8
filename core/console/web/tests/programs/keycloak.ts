// Logs in at a real Keycloak, which is set up as in docs/operate/access.md#single-sign-on-sso-with-oidc.
// usage: run.mjs --program keycloak ARCHIVE

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { button, field, sees } from "../controls";
import { launch, newPage } from "../harness/browser";
import { freePort, Process, temporaryDirectory } from "../harness/processes";
import { passwordOf } from "../harness/world";
import { CLIENT, members, propose } from "../sso/site";

const [home, port] = [temporaryDirectory(), await freePort()];
const keycloak = `http://127.0.0.1:${port}`;
const [member] = await members(`${keycloak}/realms/company`);

const person = (username: string, firstName: string, groups: string[]) => ({
  id: `id-${username}`,
  username,
  firstName,
  lastName: "Example",
  email: `${username}@example.com`,
  enabled: true,
  groups,
  credentials: [{ type: "password", value: passwordOf(username) }],
});
const mapper = {
  name: "groups",
  protocol: "openid-connect",
  protocolMapper: "oidc-group-membership-mapper",
  config: { "claim.name": "groups", "full.path": "true", "id.token.claim": "true" },
};
const realm = {
  realm: "company",
  enabled: true,
  groups: [{ name: "shop", subGroups: [{ name: "developers" }, { name: "leads" }] }],
  users: [person("alice", "Alice", ["/shop/developers", "/shop/leads"]), person("bob", "Bob", ["/shop/leads"])],
  clients: [
    {
      clientId: CLIENT.id,
      secret: CLIENT.secret,
      redirectUris: [member.address],
      attributes: { "pkce.code.challenge.method": "S256" },
      protocolMappers: [mapper],
    },
  ],
};

await new Process("tar", ["-xzf", process.argv[2], "-C", home, "--strip-components=1"]).output();
mkdirSync(`${home}/data/import`, { recursive: true });
writeFileSync(`${home}/data/import/company-realm.json`, JSON.stringify(realm));
const server = new Process("env", [
  "JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1",
  "KC_BOOTSTRAP_ADMIN_USERNAME=admin",
  `KC_BOOTSTRAP_ADMIN_PASSWORD=${passwordOf("admin")}`,
  `${home}/bin/kc.sh`,
  ...["start-dev", "--import-realm", "--http-host=127.0.0.1", `--http-port=${port}`],
]);
await member.server.start();
await member.addUsers();
await server.printed(/Listening on: /);

async function administer(method: string, path: string, body?: object): Promise<Response> {
  const form = { grant_type: "password", client_id: "admin-cli", username: "admin", password: passwordOf("admin") };
  const tokens = `${keycloak}/realms/master/protocol/openid-connect/token`;
  const { access_token } = await (await fetch(tokens, { method: "POST", body: new URLSearchParams(form) })).json();
  const headers = { Authorization: `Bearer ${access_token}`, "Content-Type": "application/json" };
  const response = await fetch(`${keycloak}/admin/realms/company/${path}`, { method, headers, body: JSON.stringify(body) });
  assert.ok(response.ok, `${path}: ${response.status}`);
  return response;
}

const browser = await launch();

async function signOn(user: string, route: string): Promise<Page> {
  const page = await newPage(browser);
  await page.goto(`${member.address}#${route}`);
  await button(page, "Log in with single sign-on").click();
  await field(page, "Username or email").fill(user);
  await field(page, "Password").fill(passwordOf(user));
  await button(page, "Sign In").click();
  await page.waitForURL(`${member.address}#${route}`);
  return page;
}

async function tokenOf(page: Page, name: string): Promise<string> {
  await sees(page.locator(".account"), name);
  return JSON.parse(await page.evaluate(() => sessionStorage.token));
}

const id = await propose(member, await tokenOf(await signOn("alice", "/keys"), "Alice Example"));
const approve = (token: string) => member.call(token, "changesets/review", { id, verdict: "APPROVE" });
console.log("ok   a person logs in and proposes");

await administer("PUT", "users/id-alice", { firstName: "Carol", lastName: "Other", email: "carol@example.com" });
await assert.rejects(approve(await tokenOf(await signOn("alice", "/keys"), "Carol Other")), /cannot review/);
console.log("ok   a new name and address make no second person");

const key = { name: "next", providerId: "rsa-generated", providerType: "org.keycloak.keys.KeyProvider" };
await administer("POST", "components", { ...key, config: { priority: ["1000"] } });
const page = await signOn("bob", `/changes?id=${id}`);
await approve(await tokenOf(page, "Bob Example"));
await sees(page, "by Alice Example (oidc:id-alice)");
await sees(page, "Approved by Bob Example (oidc:id-bob).");
console.log("ok   a colleague logs in with a new key of the provider, and approves");

const [group] = await (await administer("GET", "users/id-bob/groups")).json();
await administer("DELETE", `users/id-bob/groups/${group.id}`);
await sees(await signOn("bob", "/keys"), "None of your groups has a role here");
assert.deepEqual((await member.admin("auth/user/get", { name: "oidc:id-bob" })).roles ?? [], []);
console.log("ok   a person without a group is refused, and loses the roles");
await browser.close();
