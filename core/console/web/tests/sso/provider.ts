// A small OpenID Connect provider that checks its client's requests, and makes mistakes on demand.

import { createHash, createHmac, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";
import { freePort } from "../harness";
import { CLIENT } from "./site";

export const DISCOVERY = "/.well-known/openid-configuration";

export function newKey(alg: "RS256" | "ES256" = "ES256", kid: string = randomUUID()) {
  const pair =
    alg === "RS256"
      ? generateKeyPairSync("rsa", { modulusLength: 2048 })
      : generateKeyPairSync("ec", { namedCurve: "P-256" });
  return { alg, kid, ...pair };
}

export interface Login {
  /** Adds to the claims of the ID token, or replaces them. */
  claims?: object;
  /** Adds to the response of UserInfo. */
  userInfo?: object;
  /** Adds to the response of the token endpoint. */
  tokens?: object;
  /** The default is the first of the listed keys. */
  key?: ReturnType<typeof newKey>;
  /** Replaces the algorithm of the key. */
  alg?: "none" | "HS256";
}

const encode = (part: object) => Buffer.from(JSON.stringify(part)).toString("base64url");

export class Provider {
  keys = [newKey()];
  /** Adds to the discovery document, or replaces its fields. */
  metadata: { token_endpoint_auth_methods_supported?: string[]; [name: string]: unknown } = {};
  /** What happens when a browser arrives, and parameters that replace those of its way back. */
  browser: Login & { returned?: Record<string, string> } = {};
  /** Replaces the responses for some paths. */
  faults: Record<string, (response: http.ServerResponse) => void> = {};
  readonly requests: string[] = [];
  private readonly codes = new Map<string, Login & { asked: URLSearchParams }>();
  private readonly userInfo = new Map<string | undefined, object>();
  private readonly server: http.Server;
  readonly issuer: string;

  private constructor(
    private readonly port: number,
    tls?: https.ServerOptions,
  ) {
    this.issuer = `${tls ? "https" : "http"}://127.0.0.1:${port}`;
    this.server = tls ? https.createServer(tls) : http.createServer();
    this.server.on("request", (request, response) => void this.respond(request, response));
  }

  static async create(tls?: https.ServerOptions): Promise<Provider> {
    const provider = new Provider(await freePort(), tls);
    await provider.start();
    return provider;
  }

  async start(): Promise<void> {
    await once(this.server.listen(this.port, "127.0.0.1"), "listening");
  }

  async stop(): Promise<void> {
    const closed = new Promise((done) => this.server.close(done));
    this.server.closeAllConnections();
    await closed;
  }

  /** Returns the code of a person who has logged in at `url`. */
  authorize(url: string, login: Login): string {
    const code = randomUUID();
    this.codes.set(code, { ...login, asked: new URL(url).searchParams });
    return code;
  }

  private async respond(request: http.IncomingMessage, response: http.ServerResponse): Promise<void> {
    const { href, pathname, searchParams } = new URL(request.url ?? "", this.issuer);
    const json = (body: object, status = 200) =>
      void response.writeHead(status, { "Content-Type": "application/json" }).end(JSON.stringify(body));
    this.requests.push(pathname);
    if (this.faults[pathname]) return this.faults[pathname](response);
    if (pathname === DISCOVERY) {
      return json({
        issuer: this.issuer,
        authorization_endpoint: `${this.issuer}/authorize`,
        token_endpoint: `${this.issuer}/token`,
        userinfo_endpoint: `${this.issuer}/userinfo`,
        jwks_uri: `${this.issuer}/keys`,
        response_types_supported: ["code"],
        subject_types_supported: ["public"],
        id_token_signing_alg_values_supported: ["ML-DSA-44", "RS256", "ES256", "HS256", "none"],
        ...this.metadata,
      });
    }
    if (pathname === "/keys") {
      const keys = this.keys.map(({ kid, publicKey }) => ({ kid, ...publicKey.export({ format: "jwk" }) }));
      return json({ keys: [{ kty: "AKP", kid: "unknown", alg: "ML-DSA-44" }, ...keys] });
    }
    if (pathname === "/authorize") {
      const own = { code: this.authorize(href, this.browser), state: searchParams.get("state") ?? "" };
      const query = new URLSearchParams({ ...own, ...this.browser.returned });
      return void response.writeHead(302, { Location: `${searchParams.get("redirect_uri")}?${query}` }).end();
    }
    if (pathname === "/userinfo") {
      const claims = this.userInfo.get(request.headers.authorization);
      return json(claims ?? {}, claims ? 200 : 401);
    }
    const form = new URLSearchParams(await text(request));
    if (!this.isClient(request, form)) return json({ error: "invalid_client" }, 401);
    const login = this.codes.get(form.get("code") ?? "");
    this.codes.delete(form.get("code") ?? "");
    const challenge = createHash("sha256").update(`${form.get("code_verifier")}`).digest("base64url");
    if (login?.asked.get("code_challenge") !== challenge || login.asked.get("redirect_uri") !== form.get("redirect_uri")) {
      return json({ error: "invalid_grant" }, 400);
    }
    const [access_token, id_token] = [randomUUID(), this.idToken(login, login.asked.get("nonce"))];
    this.userInfo.set(`Bearer ${access_token}`, { sub: "a1", ...login.userInfo });
    json({ access_token, token_type: "Bearer", id_token, ...login.tokens });
  }

  private isClient(request: http.IncomingMessage, form: URLSearchParams): boolean {
    const basic = Buffer.from(request.headers.authorization?.slice("Basic ".length) ?? "", "base64").toString();
    const [id, secret] = this.metadata.token_endpoint_auth_methods_supported?.includes("client_secret_post")
      ? [form.get("client_id"), form.get("client_secret")]
      : basic.split(":").map((part) => new URLSearchParams(`part=${part}`).get("part"));
    return id === CLIENT.id && secret === CLIENT.secret;
  }

  private idToken({ claims, key = this.keys[0], alg }: Login, nonce: string | null): string {
    const iat = Math.floor(Date.now() / 1000);
    const usual = { iss: this.issuer, aud: CLIENT.id, iat, exp: iat + 3600, nonce };
    const alice = { sub: "a1", name: "Alice Example", groups: ["/shop/developers"] };
    const message = `${encode({ alg: alg ?? key.alg, kid: key.kid })}.${encode({ ...usual, ...alice, ...claims })}`;
    if (alg === "none") return `${message}.`;
    const signature = alg
      ? createHmac("sha256", CLIENT.secret).update(message).digest()
      : sign("sha256", Buffer.from(message), { key: key.privateKey, dsaEncoding: "ieee-p1363" });
    return `${message}.${signature.toString("base64url")}`;
  }
}
