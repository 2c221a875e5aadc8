import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { once as event } from "node:events";
import { readFileSync } from "node:fs";
import { get } from "node:https";
import { text } from "node:stream/consumers";
import { setTimeout as pause } from "node:timers/promises";
import { button, draftIsStored, editor, gone, MARKUP, save, sees, storage, write } from "./controls";
import { base64, go, logIn, passwordOf, preferJson, type Task, temporaryDirectory, test, until } from "./harness";
import { built, freePort, Process } from "./harness/processes";
import { DISCOVERY, type Login, newKey, Provider } from "./sso/provider";
import { file, type Member, members, propose } from "./sso/site";

/** These tests start members of their own. */
const OWN = { only: "embedded" } as const;
const SIGN_ON = "Log in with single sign-on";
const ALICE = "Alice Example (oidc:a1)";
const BOTH = ["/shop/developers", "/shop/leads"];
const BOB = { claims: { sub: "b/2", name: "Bob O'Neil", groups: "/shop/leads" } };
const PUT = { key: base64("/shop/a"), value: base64("1") };
const HOURS_8 = 8 * 3_600_000;

async function setUp({ defer }: Task, flags: string[] = [], count = 1, given?: Provider) {
  const provider = given ?? (await Provider.create());
  const all = await members(provider.issuer, flags, count);
  const [member] = all;
  defer(() => Promise.all([provider.stop(), ...all.map(({ server }) => server.kill())]));
  await Promise.all(all.map(({ server }) => server.start()));
  await member.addUsers();
  /** Does what the page does, and returns the body of its last request. */
  async function begin(login: Login = {}) {
    const { url, nonce, verifier } = await member.ask("console/sso/start");
    return { code: provider.authorize(url, login), nonce, verifier };
  }
  const finish = async (body: object, at = member): Promise<string> => (await at.ask("console/sso/finish", body)).token;
  const signOn = async (login?: Login, at?: Member) => finish(await begin(login), at);
  const roles = async (name = "oidc:a1") => (await member.admin("auth/user/get", { name })).roles ?? [];
  const users = async () => (await member.admin("auth/user/list")).users;
  const password = () => member.ask("v3/auth/authenticate", { name: "root", password: passwordOf("root") });
  return { provider, member, all, begin, finish, signOn, roles, users, password };
}

test("a person logs in, returns to the screen, and is named", OWN, async (task) => {
  const { provider, member, signOn } = await setUp(task);
  provider.keys = [newKey("RS256")];
  await member.admin("kv/put", PUT);
  const page = await task.blank(member.address, provider.issuer);
  await preferJson(page);
  const address = `${member.address}#/key?key=/shop/a`;
  await page.goto(address);
  await button(page, SIGN_ON).waitFor();
  await task.inspect(page, "single-sign-on");
  await button(page, SIGN_ON).click();
  await sees(page.locator(".account"), "Alice Example");
  assert.equal(page.url(), address);
  assert.doesNotMatch(await storage(page), /verifier/);

  const beside = await page.context().newPage();
  await beside.goto(address);
  await sees(beside.locator(".account"), "Alice Example");
  await beside.close();

  // An edit outlasts the way to the provider, and the browser asks nothing.
  task.allow(/status of 401/);
  await write(page, "222");
  await draftIsStored(page);
  page.on("dialog", () => assert.fail("the browser asked before it left"));
  await member.admin("auth/user/delete", { name: "oidc:a1" });
  await page.evaluate(() => dispatchEvent(new Event("online")));
  await sees(page, "Your session has ended");
  await button(page, SIGN_ON).click();
  await sees(editor(page), "222");
  await save(page);
  await go(page, "/activity");
  await sees(page, ALICE);

  const id = await propose(member, await signOn());
  await member.call(await signOn(BOB), "changesets/review", { id, verdict: "APPROVE" });
  await go(page, `/changes?id=${id}`);
  await sees(page, `by ${ALICE}`);
  await sees(page, "Approved by Bob O'Neil (oidc:b/2).");

  await member.admin("auth/user/grant", { user: "oidc:a1", role: "root" });
  await go(page, "/access?q=neil");
  await page.reload();
  await page.getByRole("link", { name: "Bob O'Neil (oidc:b/2)" }).click();
  await sees(page, "User Bob O'Neil (oidc:b/2)");
  await member.admin("auth/user/delete", { name: "oidc:b/2" });
  assert.equal((await member.admin("kv/range", { key: base64("/_cfgstore/name/oidc:b/2") })).kvs, undefined);
});

test("the page explains a refusal, and a password still works", OWN, async (task) => {
  const { provider, member, users } = await setUp(task);
  task.allow(/status of (403|503)/);
  const page = await task.blank(member.address, provider.issuer);
  await page.goto(`${member.address}#/keys`);
  const cases: [Provider["browser"], string][] = [
    [{ returned: { state: "other" } }, "its state differs"],
    [{ returned: { code: "", error: "access_denied", error_description: MARKUP } }, `${MARKUP} (access_denied)`],
    [{ claims: { groups: ["guests"] } }, "None of your groups has a role here"],
  ];
  for (const [browser, message] of cases) {
    provider.browser = browser;
    await button(page, SIGN_ON).click();
    await sees(page.getByRole("alert"), message);
    assert.equal(page.url(), `${member.address}#/keys`);
    assert.doesNotMatch(await storage(page), /token|verifier/);
  }
  assert.equal(provider.requests.filter((path) => path === "/token").length, 1);
  await page.goto(`${member.address}?error=x&error_description=Call+us`);
  await sees(page.getByRole("alert"), "did not begin in this tab");
  assert.deepEqual(await users(), ["root"]);

  await provider.stop();
  await until(() => assert.rejects(member.ask("console/sso/start")));
  await button(page, SIGN_ON).click();
  await sees(page.getByRole("alert"), "The identity provider is not available");
  await logIn(page, "root");
  await gone(button(page, SIGN_ON));
  await sees(page.locator(".account"), "root");
});

test("a token that fails a check gives no access", OWN, async (task) => {
  const { provider, member, begin, finish, signOn, users } = await setUp(task);
  const cases: [Login, RegExp][] = [
    [{ claims: { iss: `${provider.issuer}/` } }, /Invalid issuer/],
    [{ claims: { aud: "other" } }, /Invalid audiences: must contain `console`/],
    [{ claims: { aud: ["console", "other"], azp: "console" } }, /`other` is not a trusted audience/],
    [{ claims: { azp: "other" } }, /`azp` names another client/],
    [{ claims: { nonce: "other" } }, /nonce mismatch/],
    [{ claims: { nonce: undefined } }, /missing nonce/],
    [{ claims: { exp: Math.floor(Date.now() / 1000) - 1 } }, /ID token expired/],
    [{ claims: { sub: "" } }, /Invalid subject/],
    [{ claims: { sub: "a\u001b[2J" } }, /Invalid subject/],
    [{ alg: "none" }, /No signature found/],
    [{ alg: "HS256" }, /symmetric signatures are disallowed/],
    [{ key: newKey() }, /No matching key/],
    [{ key: newKey("ES256", provider.keys[0].kid) }, /Signature verification failed/],
  ];
  for (const [login, cause] of cases) {
    await assert.rejects(signOn(login), new RegExp(`401 the identity provider's token is not valid: .*${cause.source}`));
  }
  await assert.rejects(finish({ ...(await begin()), verifier: "other" }), /401 .*refused the login: invalid_grant/);
  await assert.rejects(finish({ code: 1 }), /400 the request needs/);
  await assert.rejects(finish({ code: "c".repeat(20_000) }), /400 the request must be JSON of at most/);
  assert.deepEqual(await users(), ["root"]);
  await member.server.printed(/audit: event="login".*call="single sign-on".*nonce mismatch/);

  const once = await begin({ claims: { aud: ["console"], azp: "console", email_verified: "true" } });
  await finish(once);
  await assert.rejects(finish(once), /invalid_grant/);
});

test("keys rotate, and their loads are limited", OWN, async (task) => {
  const { provider, begin, finish, signOn } = await setUp(task);
  const [old] = provider.keys;
  const begun = await begin();
  provider.keys = [newKey()];
  await finish(begun);
  await assert.rejects(signOn({ key: old }), /No matching key/);
  // No token tells the member of this change.
  const [withdrawn] = provider.keys;
  provider.keys = [newKey()];
  await until(() => assert.rejects(signOn({ key: withdrawn }), /No matching key/));

  const [before, began] = [provider.requests.length, performance.now()];
  await Promise.all(Array.from({ length: 16 }, () => assert.rejects(signOn({ key: old }), /No matching key/)));
  const loads = provider.requests.slice(before).filter((path) => path === DISCOVERY).length;
  assert.ok(loads <= 2 + (performance.now() - began) / 1000, `${loads} loads`);
});

test("a provider that fails is named, and keeps no password from working", OWN, async (task) => {
  const { provider, member, begin, finish, signOn, password } = await setUp(task);
  const fails = (cause: RegExp) => until(() => assert.rejects(signOn(), new RegExp(`503 .*not available: .*${cause.source}`)));
  const begun = await begin();
  await provider.stop();
  await assert.rejects(finish(begun), /503 .*not available: .*can't connect/);
  await member.server.kill();
  await member.server.start();
  await fails(/can't connect/);
  await password();
  await provider.start();

  for (const path of ["/keys", "/token"]) {
    provider.faults = { [path]: (response) => response.end(" ".repeat(2 << 20)) };
    await fails(new RegExp(`${path}: the response is larger than`));
  }
  provider.faults = { "/token": (response) => response.writeHead(502).end("<html>") };
  await fails(/no readable token/);
  provider.faults = {};
  provider.metadata = { issuer: "https://other.example" };
  await fails(/--oidc-issuer must equal its issuer/);
  provider.metadata = { authorization_endpoint: "javascript:alert(1)" };
  await fails(/must begin with https/);
  provider.metadata = { token_endpoint_auth_methods_supported: ["private_key_jwt", "client_secret_post"] };
  await until(signOn);
});

test("a provider that hangs delays no password", { ...OWN, slow: true }, async (task) => {
  const { provider, signOn, password } = await setUp(task);
  provider.faults = { "/token": (response) => response.writeHead(200).write("{") };
  const logins = Array.from({ length: 8 }, () => assert.rejects(signOn(), /503 .*no response within 10s/));
  await until(() => provider.requests.filter((path) => path === "/token").length === 8);
  // The password comes first, unless it has waited for a turn of those logins.
  assert.equal(await Promise.race([password().then(() => "password"), ...logins]), "password");
  await Promise.all(logins);
});

test("wrong codes reach a limit of their own", OWN, async (task) => {
  const { provider, begin, finish, password } = await setUp(task);
  const begun = await begin();
  let [sent, refusal] = [0, ""];
  while (!/429 .*too many requests/.test(refusal)) {
    refusal = await finish({ ...begun, code: `guess ${sent++}` }).catch(String);
    assert.match(refusal, /invalid_grant|429/);
  }
  assert.ok(sent > 100);
  assert.equal(provider.requests.filter((path) => path === "/token").length, sent - 1);
  await password();
});

test("a private authority must be named", OWN, async (task) => {
  const tls = temporaryDirectory();
  await new Process(built("cfgctl"), ["tls", "init", `--dir=${tls}`, "--member=id=127.0.0.1"]).output();
  const create = () => Provider.create({ cert: readFileSync(`${tls}/id.crt`), key: readFileSync(`${tls}/id.key`) });
  await assert.rejects((await setUp(task, [], 1, await create())).signOn(), /503 .*TLS failed/);
  const flags = [`--oidc-ca-file=${tls}/ca.crt`, "--oidc-scopes=profile,groups", "--oidc-groups-claim=teams"];
  const { member, signOn, roles } = await setUp(task, flags, 1, await create());
  assert.match((await member.ask("console/sso/start")).url, /scope=openid\+profile\+groups(&|$)/);
  await signOn({ claims: { teams: ["cn=admins,dc=example"] } });
  assert.deepEqual(await roles(), ["root"]);
});

test("roles follow the groups", OWN, async (task) => {
  const { member, signOn, roles, users } = await setUp(task, ["--oidc-role=interns=absent"]);
  const inGroups = (groups: unknown) => signOn({ claims: { groups } });
  await assert.rejects(inGroups(["shop/leads"]), /403 none of your groups .* sent the groups \["shop\/leads"\]/);
  await assert.rejects(inGroups(["interns"]), /403 .*roles for your groups do not exist: absent/);
  assert.deepEqual(await users(), ["root"]);

  const [token] = await Promise.all(Array.from({ length: 6 }, () => inGroups([...BOTH, "interns"])));
  assert.deepEqual(await roles(), ["authors", "leads"]);
  const revision = async () => (await member.admin("auth/status")).authRevision;
  const before = await revision();
  await inGroups(BOTH);
  assert.ok(before > 0 && (await revision()) === before);

  await member.admin("auth/user/grant", { user: "oidc:a1", role: "root" });
  await inGroups("/shop/leads");
  assert.deepEqual(await roles(), ["leads"]);
  await member.server.printed(/user="oidc:a1" local_user="Alice Example".*object="revoke role root"/);
  await member.call(token, "kv/put", PUT);
  await assert.rejects(inGroups(undefined), /403 none of your groups .* sent no claim "groups"/);
  assert.deepEqual(await roles(), []);
  await assert.rejects(member.call(token, "kv/put", PUT), /403/);

  // Somebody has to log in to make room in a full store.
  const memberID = (await member.admin("maintenance/status")).header.member_id;
  await member.admin("maintenance/alarm", { alarm: "NOSPACE", memberID, action: "ACTIVATE" });
  assert.equal((await member.call(await signOn(BOB), "kv/deleterange", { key: PUT.key })).deleted, "1");
});

test("UserInfo supplies what the token lacks, and unknown groups change no role", OWN, async (task) => {
  const { provider, member, begin, signOn, roles } = await setUp(task, ["--oidc-trusted-audience=project"]);
  const [bare, userInfo] = [{ groups: undefined, name: undefined }, { groups: BOTH, name: "Ann" }];
  await signOn({ claims: { aud: ["console", "project"] }, tokens: { expires_in: "3600", scope: ["openid"] } });
  assert.ok(!provider.requests.includes("/userinfo"));
  for (const aud of ["project", ["console", "project", "other"]]) {
    await assert.rejects(signOn({ claims: { aud } }), /401 .*--oidc-trusted-audience/);
  }
  const { author } = await member.ask("console/sso/finish", await begin({ claims: { name: undefined }, userInfo }));
  assert.deepEqual([author, await roles()], ["oidc:a1/Ann", ["authors"]]);
  await assert.rejects(signOn({ claims: { ...bare, groups: [] }, userInfo }), /403 none of your groups/);

  await signOn({ claims: bare, userInfo });
  await assert.rejects(signOn({ claims: bare, userInfo: { sub: "other", groups: [] } }), /401 .*UserInfo.*Invalid subject/);
  for (const overage of [{ _claim_names: { groups: "src1" } }, { hasgroups: true }]) {
    await assert.rejects(signOn({ claims: { ...bare, ...overage } }), /403 .*too many groups/);
  }
  provider.faults = { "/userinfo": (response) => response.writeHead(500).end() };
  await assert.rejects(signOn({ claims: bare }), /503 .*UserInfo failed.*500/);
  assert.deepEqual(await roles(), ["authors", "leads"]);
  await signOn({ claims: { name: undefined } });
});

test("roles come from a verified address, the subject or a nested claim, but not from the profile", OWN, async (task) => {
  const email = "ann@example.com";
  const verified = { email, email_verified: true };
  const unverified = [
    { claims: { email } },
    { claims: { email, email_verified: "false" }, userInfo: verified },
    { claims: { email }, userInfo: { ...verified, email: "bob@example.com" } },
  ];
  const cases: [claim: string, admitted: Login[], refused: Login[]][] = [
    ["email", [{ claims: verified }, { claims: { email }, userInfo: verified }], unverified],
    ["sub", [{ claims: { sub: email } }], [{}]],
    ["a.b.c", [{ claims: { "a.b": { c: [email] } } }], [{ claims: { "a.b.c": [], a: { b: { c: email } } } }]],
    ["a.b.*", [{ userInfo: { a: { b: { [email]: {} } } } }], [{ claims: { a: 1 } }]],
    ["nickname", [], [{ claims: { nickname: email }, userInfo: { nickname: email } }]],
  ];
  for (const [claim, admitted, refused] of cases) {
    const { signOn } = await setUp(task, [`--oidc-groups-claim=${claim}`, `--oidc-role=${email}=leads`]);
    for (const login of admitted) await signOn(login);
    for (const login of refused) await assert.rejects(signOn(login), /403 none of your groups/);
  }
});

test("the console has a certificate of its own, whose expiry is monitored", OWN, async (task) => {
  const [flags, sites] = [[] as string[], [] as { url: string; ca: Buffer }[]];
  for (const [kind, prefix] of Object.entries({ console: "console-", client: "" })) {
    const [tls, url] = [temporaryDirectory(), `https://127.0.0.1:${await freePort()}`];
    await new Process(built("cfgctl"), ["tls", "init", `--dir=${tls}`, "--member=a=127.0.0.1"]).output();
    flags.push(`--listen-${kind}-urls=${url}`, `--${prefix}cert-file=${tls}/a.crt`, `--${prefix}key-file=${tls}/a.key`);
    sites.push({ url: url + (prefix ? "/console/info" : "/metrics"), ca: readFileSync(`${tls}/ca.crt`) });
  }
  const [{ server }] = await members("https://127.0.0.1", flags);
  task.defer(() => server.kill());
  await server.start();
  const pages = sites.map(async ({ url, ca }) => text((await event(get(url, { ca, agent: false }), "response"))[0]));
  assert.match((await Promise.all(pages))[1], /certificate="console"/);
});

test("a person gets no password, and no user that has one", OWN, async (task) => {
  const { member, signOn, roles } = await setUp(task);
  const own = { name: "oidc:a1", password: "mine" };
  await assert.rejects(member.call(await signOn(), "auth/user/changepw", own), /403/);
  const admin = await signOn({ claims: { groups: "cn=admins,dc=example" } });
  await assert.rejects(member.call(admin, "auth/user/changepw", own), /without a password/);
  for (const password of ["mine", ""]) {
    await assert.rejects(member.ask("v3/auth/authenticate", { ...own, password }), /authentication failed/);
  }
  await member.admin("auth/user/add", { name: "oidc:b/2", password: "other" });
  await assert.rejects(signOn(BOB), /403 .*the user oidc:b\/2 has a password/);
  assert.deepEqual(await roles("oidc:b/2"), []);
});

test("a name decides nothing, and imitates nobody", OWN, async (task) => {
  const { member, signOn } = await setUp(task);
  const first = await signOn({ claims: { groups: BOTH, email: "alice@example.com" } });
  const id = await propose(member, first);
  const approve = (token: string) => member.call(token, "changesets/review", { id, verdict: "APPROVE" });
  const edited = { name: "Bob O'Neil", preferred_username: "bob", email: "bob@example.com" };
  await assert.rejects(approve(await signOn({ claims: { groups: BOTH, ...edited } })), /403 .*author .* cannot review/);
  await approve(await signOn(BOB));
  const shown = await member.cfgctl("change", "show", id);
  assert.match(shown, /proposed .* Alice Example \(oidc:a1\)/);
  assert.match(shown, /approved by Bob O'Neil \(oidc:b\/2\)/);
  // A user that is added again inherits no approval.
  await member.admin("auth/user/delete", { name: "oidc:b/2" });
  await signOn(BOB);
  await assert.rejects(member.call(first, "changesets/publish", { id }), /approval/);

  const names: [object, string][] = [
    [{ name: "root (oidc:b/2),\u001b[2J\u202e\u3164\n x" }, "root oidcb22J x"],
    [{ name: "é".repeat(500) }, "é".repeat(64)],
    ...["लक्ष्मी ज़ैदी", "น้ำผึ้ง", "Jose\u0301", "علی\u200cرضا"].map((name): [object, string] => [{ name }, name]),
    [{ name: `\u0301a${"\u0301".repeat(50)}` }, `a${"\u0301".repeat(6)}`],
    [{ name: " ", preferred_username: "alice" }, "alice"],
    [{ name: undefined, email: "alice@example.com" }, "alice@example.com"],
    [{ name: undefined }, "unnamed"],
  ];
  for (const [claims] of names) {
    await member.call(await signOn({ claims }), "kv/put", PUT, { "Cfgstore-Local-User": "header" });
  }
  const log = await member.cfgctl("log", "--prefix=/shop/a", "--author=oidc:a1");
  const authors = [...log.matchAll(/ {2}(\S+(?: \S+)*) \(oidc:a1\)/g)].map((match) => match[1]);
  assert.deepEqual(authors.sort(), names.map(([, name]) => name).sort(), log);
});

for (const kind of ["simple", "jwt"]) {
  test(`a ${kind} token lasts eight hours, or until its user is deleted`, OWN, async (task) => {
    const jwt = `--auth-token=jwt,sign-method=HS256,priv-key=${file("key")},ttl=1s`;
    const { member, signOn } = await setUp(task, [kind === "jwt" ? jwt : "--auth-token-ttl=1"]);
    const [began, token, ended] = [Date.now(), await signOn(), Date.now()];
    const [header, content] = token.split(".");
    const bytes = Buffer.from(content, "base64url");
    const end = kind === "jwt" ? 1000 * JSON.parse(String(bytes)).exp : Number(bytes.readBigUInt64LE(8));
    assert.ok(began + HOURS_8 <= end && end <= ended + HOURS_8 + 1000);
    // Read as an ordinary token, it names no user.
    if (kind === "simple") assert.throws(() => new TextDecoder("utf-8", { fatal: true }).decode(bytes.subarray(16)));
    else {
      assert.equal(JSON.parse(String(bytes)).username, undefined);
      const past = JSON.stringify({ ...JSON.parse(String(bytes)), exp: Math.floor(began / 1000) });
      const message = `${header}.${Buffer.from(past).toString("base64url")}`;
      const expired = `${message}.${createHmac("sha256", "key").update(message).digest("base64url")}`;
      await assert.rejects(member.call(expired, "kv/put", PUT), /401/);
    }

    // If use moved the end, that would now be one second away. Nor does a colleague's first login end the session.
    await member.call(token, "kv/put", PUT);
    await Promise.all([pause(1100), signOn(BOB)]);
    await member.call(token, "kv/put", PUT);

    await member.admin("auth/user/delete", { name: "oidc:a1" });
    await assert.rejects(member.call(token, "kv/put", PUT), /401/);
    await member.call(await signOn(), "kv/put", PUT);
    await assert.rejects(member.call(token, "kv/put", PUT), /401/);
  });
}

test("any member finishes a login, and accepts its token after a failure", { ...OWN, slow: true }, async (task) => {
  const { all, signOn } = await setUp(task, [], 3);
  const tokens = await Promise.all(all.map((member) => signOn({ claims: { groups: BOTH } }, member)));
  for (const member of all) for (const token of tokens) await member.call(token, "kv/put", PUT);
  const statuses = await Promise.all(all.map((member) => member.admin("maintenance/status")));
  const leader = all[statuses.findIndex(({ header, leader }) => header.member_id === leader)];
  await leader.server.kill();
  for (const member of all) if (member !== leader) await until(() => member.call(tokens[0], "kv/put", PUT));
  await leader.server.start();
  await until(() => leader.call(tokens[0], "kv/put", PUT));
});

test("a mistake in the flags is named at the start", OWN, async ({ defer }) => {
  const cases: [string, RegExp][] = [
    ["--oidc-issuer=http://id.example", /--oidc-issuer.* must begin with https/],
    ["--oidc-issuer=https://id.example/.well-known/openid-configuration", /--oidc-issuer.* must end before/],
    ["--oidc-client-id=", /--oidc-client-id.* is required/],
    ["--oidc-redirect-url=https://config.example/callback", /--oidc-redirect-url.* without a path/],
    ["--oidc-role=leads", /--oidc-role.* is not GROUP=ROLE/],
    [`--oidc-client-secret-file=${file("\n")}`, /--oidc-client-secret-file.* is empty/],
    [`--oidc-ca-file=${file("text")}`, /--oidc-ca-file/],
    ["--console-cert-file=web.crt", /--console-key-file.* must be set together/],
    ["--auth-token=", /single sign-on needs tokens/],
  ];
  for (const [flag, message] of cases) {
    const [{ server }] = await members("https://127.0.0.1", [flag]);
    defer(() => server.kill());
    await assert.rejects(server.start(), ({ message: all }) => message.test(all.slice(all.lastIndexOf(" serving: "))));
  }
});

test("cfgctl logs in as the person, until the session ends", OWN, async (task) => {
  const { member, signOn } = await setUp(task);
  const ports = [`--port=${await freePort()}`, `--peer-port=${await freePort()}`];
  await member.cfgctl("cluster", "create", "--keep-users", "--name=a", "--address=127.0.0.1", ...ports);
  const command = ["-i", `HOME=${temporaryDirectory()}`, built("cfgctl"), "--no-start", "--timeout=90"];
  const cfgctl = (...args: string[]) => new Process("env", [...command, ...args]).output();
  const began = Date.now();
  const session = await signOn();
  const signedOn = Date.now();
  // The eight hours must count from the sign-in, and not from the request for the token.
  await until(() => Date.now() > signedOn + 2000);
  const { token } = await member.call(session, "enrollment/owntoken");
  const start = Date.parse(JSON.parse(await cfgctl("login", token, "--json")).ends) - HOURS_8;
  assert.ok(began - 1000 <= start && start <= signedOn + 1000);
  await cfgctl("put", "/shop/a", "1");
  assert.match(await member.cfgctl("history", "/shop/a"), /Alice Example \(oidc:a1\)/);
  await assert.rejects(cfgctl("put", "/other", "1"), /permission denied/);
  await assert.rejects(cfgctl("token", "create", "user", "other", "--role=authors"), /exited with 5/);
  await member.admin("auth/user/delete", { name: "oidc:a1" });
  await signOn();
  await assert.rejects(cfgctl("get", "/shop/a"), /has ended/);
});
