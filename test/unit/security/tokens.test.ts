/** Tests JWT verification. Tokens are signed with node:crypto, so that the library that verifies them is tested independently. */
import { createHmac, generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { rootCertificates } from "node:tls";
import { brotliCompressSync, gzipSync } from "node:zlib";
import { describe, expect, it, onTestFinished } from "vitest";
import type { AccessChange } from "../../../src/base/access/model.ts";
import { authenticationLimits } from "../../../src/base/limits/limits.ts";
import { checkIssuer, keysOfFile, withoutSecrets } from "../../../src/services/security/issuers.ts";
import { ALGORITHMS } from "../../../src/services/security/token-keys.ts";
import { HASHES, outcome, Stage, user } from "./support.ts";

const NOW = 1_700_000_000;
const SECRET = "0123456789abcdef".repeat(4);
const ec = generateKeyPairSync("ec", { namedCurve: "P-256" });
const next = generateKeyPairSync("ec", { namedCurve: "P-256" });
const rsa = generateKeyPairSync("rsa", { modulusLength: 2_048 });
const ed = generateKeyPairSync("ed25519");
const jwk = (key: KeyObject, more = {}) => ({ ...key.export({ format: "jwk" }), ...more });
const pem = (key: KeyObject): string =>
  String(key.export({ format: "pem", type: key.type === "public" ? "spki" : "pkcs8" }));
const SETTINGS = { audience: "broker", algorithms: ["ES256"], keys: [jwk(ec.publicKey)] };

function issuer(more = {}, name = "idp"): AccessChange {
  return { op: "set-issuer", name, settings: JSON.stringify(checkIssuer({ ...SETTINGS, ...more })) };
}

function token(claims = {}, header = {}, key: KeyObject | string = ec.privateKey): string {
  const parts = [
    { alg: "ES256", ...header },
    { iss: "idp", aud: "broker", sub: "zoë", exp: NOW + 1e6, ...claims },
  ];
  const body = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  if (typeof key === "string") return `${body}.${createHmac("sha256", key).update(body).digest("base64url")}`;
  const signature = sign(key === ed.privateKey ? null : "sha256", Buffer.from(body), {
    key,
    dsaEncoding: "ieee-p1363",
  });
  return `${body}.${signature.toString("base64url")}`;
}

describe("a token", () => {
  it.each([
    ["RS256", Buffer.from(pem(rsa.publicKey).replaceAll("\n", "\r\n")), rsa.privateKey],
    ["ES256", Buffer.from(pem(next.publicKey) + pem(ec.privateKey)), ec.privateKey],
    [
      "ES256",
      Buffer.from(JSON.stringify({ keys: [null, jwk(rsa.publicKey), jwk(ec.publicKey)] })),
      ec.privateKey,
    ],
    ["EdDSA", Buffer.from(`\ufeff${JSON.stringify(jwk(ed.privateKey))}`), ed.privateKey],
    ["HS256", Buffer.from(`${SECRET}\n`), SECRET],
    ["HS256", Buffer.from(`\ufeff${SECRET}\r\n`, "utf16le"), SECRET],
  ])("with %s is verified with keys from a file, and then cached (case %#)", async (alg, file, key) => {
    const keys = keysOfFile(file, [alg.toLowerCase()]);
    expect(JSON.stringify(keys)).not.toContain('"d"');
    const stage = new Stage(issuer({ algorithms: [alg], keys }));
    const text = token({ aud: ["other", "broker"], nbf: NOW + 30, groups: ["a"] }, { alg, kid: "any" }, key);
    const login = {
      by: "token",
      user: "zoë",
      groups: [],
      issuer: "idp",
      revision: 1,
      expiresAtMs: (NOW + 1e6) * 1_000,
      token: { iat: 0, jti: "" },
    };
    expect(await stage.bearer(text)).toEqual(login);
    expect(stage.password("any name", `${text}\n`)).toEqual(login);
  });

  it.each([
    ["must be signed with ES256", token({}, { alg: "none" }).replace(/[^.]+$/, "")],
    ["must be signed with ES256", token({}, { alg: "HS256" }, pem(ec.publicKey))],
    ["fits none", token({}, { jwk: jwk(next.publicKey) }, next.privateKey)],
    ["fits none", token({ iss: "second" })],
    ['seconds in "exp"', token({ exp: undefined })],
    ['seconds in "exp"', token({ exp: "never" })],
    ["not milliseconds", token({ exp: NOW * 1_000 })],
    ["has expired", token({ exp: NOW })],
    ["has expired", token({ exp: 0 })],
    ["not valid yet", token({ nbf: NOW + 61 })],
    ['"broker" in "aud"', token({ aud: "other" })],
    ['"broker" in "aud"', token({ aud: undefined })],
    ["no known issuer", token({ iss: "idp/" })],
    ["no known issuer", token({ iss: ["idp"] })],
    ["no valid user name", token({ sub: "@admins" })],
    ["no valid user name", token({ sub: undefined })],
    ["no valid user name", token({ sub: "a\nb" })],
    ["has a password here", token({ sub: "alice" })],
    ["not supported", token({}, { crit: ["x"], x: 1 })],
  ])("is rejected with an error that mentions: %s (%#)", async (cause, text) => {
    const stage = new Stage(
      issuer(),
      issuer({ keys: [jwk(next.publicKey)] }, "second"),
      user("alice", HASHES["1.6"]),
    );
    const refusal = await outcome(() => stage.bearer(text));
    expect(refusal).toMatch(new RegExp(`^login_failed: the token .*${cause}`));
    expect(await outcome(() => stage.password("alice", text))).toBe(refusal);
  });

  it.each([
    [
      { groupsClaim: "g" },
      { g: ["b", "@a", "admins", "@admins", "anonymous", "", 7, "b"] },
      { groups: ["@a", "@b"] },
    ],
    [{ groupsClaim: "g" }, { g: "former staff" }, { groups: ["@former staff"] }],
    [{ groupsClaim: "scope" }, { scope: "a b" }, { groups: ["@a", "@b"] }],
    [{ groupsClaim: "realm.roles" }, { realm: { roles: ["a"] } }, { groups: ["@a"] }],
    [{ groupsClaim: "https://a.example/g" }, { "https://a.example/g": ["a"] }, { groups: ["@a"] }],
    [{ userClaim: "id", userPrefix: "web-" }, { id: 17 }, { user: "web-17" }],
  ])("yields the expected user or groups with the settings %j", async (settings, claims, expected) => {
    expect(await new Stage(issuer(settings)).bearer(token(claims))).toMatchObject(expected);
  });

  it.each(["", "a password", "e.e.e", token().replace(/.$/, " $&")])(
    "that is not a compact JWT is rejected (case %#)",
    (text) => {
      expect(() => new Stage(issuer()).bearer(text)).toThrow("not a signed JWT");
    },
  );

  it("with an unverified email address as its user is rejected", async () => {
    const stage = new Stage(issuer({ userClaim: "email" }));
    await expect(stage.bearer(token({ email: "a@a.example", email_verified: false }))).rejects.toThrow(
      "not verified",
    );
  });

  it.each<[string, AccessChange[], number]>([
    ["has expired", [], 1e9],
    ["has a password", [user("zoë", HASHES["1.6"])], 0],
    ['"aud"', [issuer({ audience: "other" })], 0],
    ["no known issuer", [{ op: "remove-issuer", name: "idp" }], 0],
    [
      "cannot read",
      [{ op: "set-issuer", name: "idp", settings: JSON.stringify({ ...SETTINGS, newer: 1 }) }],
      0,
    ],
  ])("that is cached is still rejected once it becomes invalid: %s", async (cause, changes, laterMs) => {
    const [stage, text] = [new Stage(issuer()), token()];
    await stage.bearer(text);
    stage.rules.advance(changes);
    stage.clock.advance(laterMs);
    expect(await outcome(() => stage.bearer(text))).toContain(cause);
  });
});

describe("an issuer", () => {
  const at = (jwksUrl: string) => ({ keys: undefined, jwksUrl });

  it.each([
    [{ audience: "" }, "audience must be"],
    [{ algorithms: ["none"] }, "algorithms must list"],
    [{ algorithms: ["ES256", "HS256"] }, "pin one kind"],
    [{ algorithms: ["RS256"] }, "is for ES256, not for RS256"],
    [{ keys: [jwk(ec.publicKey, { use: "enc" })] }, "not for a supported"],
    [{ keys: undefined }, "either keys or"],
    [{ userPrefix: "@" }, "userPrefix"],
    [{ audiences: [] }, 'no "audiences"'],
    [at("http://idp.example/keys"), "https://"],
    [at("idp.example"), "https://"],
    [at("https://a:b@idp.example/"), "a password"],
    [at("https://idp.example/.well-known/openid-configuration"), "jwks_uri"],
    [{ ...at("https://idp.example/"), algorithms: ["HS256"] }, "serves public keys"],
  ])("with invalid settings is rejected with an error that names the cause (case %#)", (more, cause) => {
    expect(() => issuer(more)).toThrow(cause);
  });

  it.each([
    ["HS256", "cannot serve as a shared secret", pem(rsa.publicKey)],
    ["HS256", "not for HS256", JSON.stringify(jwk(rsa.publicKey))],
    ["HS256", "not for HS256", JSON.stringify([jwk(rsa.publicKey)])],
    ["HS256", "has 6 bytes", "secret"],
    ["RS256", "has 1024 bits", pem(generateKeyPairSync("rsa", { modulusLength: 1_024 }).publicKey)],
    ["RS256", "no PEM key", SECRET],
    ["RS256", "damaged", pem(rsa.publicKey).replace("MII", "")],
    ["RS256", "not valid JSON", '{"keys":'],
  ])("with %s rejects an unsuitable key file: %s", (alg, cause, text) => {
    expect(() => keysOfFile(Buffer.from(text), [alg])).toThrow(cause);
  });

  it("uses only the first certificate of a chain", () => {
    const algorithms = ALGORITHMS.filter((name) => !name.startsWith("HS"));
    const keys = (count: number) =>
      keysOfFile(Buffer.from(rootCertificates.slice(0, count).join("\n")), algorithms);
    expect(keys(3)).toEqual(keys(1));
  });

  it("is shown with public keys but without secrets", () => {
    const shown = { audience: "a", algorithms: ["HS256"] };
    expect(withoutSecrets({ ...shown, keys: keysOfFile(Buffer.from(SECRET), ["HS256"]) })).toEqual(shown);
    expect(withoutSecrets(checkIssuer(SETTINGS))).toEqual(SETTINGS);
  });
});

describe("a JWKS URL", () => {
  type Answer = (response: ServerResponse, stage: Stage) => void;
  const [oldKey, newKey] = [jwk(ec.publicKey, { kid: "old" }), jwk(next.publicKey, { kid: "new" })];
  const [oldToken, newToken] = [token({}, { kid: "old" }), token({}, { kid: "new" }, next.privateKey)];
  const listing =
    (...keys: object[]): Answer =>
    (response) =>
      response.end(JSON.stringify({ keys }));

  async function start(answer: Answer) {
    const provider = { answer, fetches: 0 };
    const server = createServer((_, response) => {
      provider.fetches += 1;
      provider.answer(response, stage);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => server.close().closeAllConnections());
    const stage = new Stage(
      issuer({ keys: undefined, jwksUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}/` }),
    );
    return { provider, stage, show: (text: string) => outcome(() => stage.bearer(text)) };
  }

  it("is fetched once for many tokens, again for a new key id, and again when the cache expires", async () => {
    const { provider, stage, show } = await start(listing(oldKey));
    expect(await Promise.all([oldToken, token()].map(show))).toEqual(["zoë", "zoë"]);
    provider.answer = listing(oldKey, newKey);
    expect(await show(newToken)).toBe("zoë");
    expect(await show(token({}, { kid: "unknown" }))).toContain("fits none");
    expect(stage.bearer(oldToken)).toMatchObject({ user: "zoë" });
    expect(provider.fetches).toBe(2);
    provider.answer = listing(newKey);
    stage.clock.advance(authenticationLimits.jwksFreshMs);
    expect(await show(oldToken)).toContain("fits none");
  });

  it.each([
    ["gzip", gzipSync],
    ["br", brotliCompressSync],
  ])("may respond with %s encoding even though it was not requested", async (coding, pack) => {
    const body = pack(JSON.stringify({ keys: [oldKey] }));
    const { show } = await start((response) => response.setHeader("content-encoding", coding).end(body));
    expect(await show(oldToken)).toBe("zoë");
  });

  it("may be down for a day, during which the cached keys still work", async () => {
    const { provider, stage, show } = await start(listing(oldKey));
    await show(oldToken);
    provider.answer = (response) => response.writeHead(503).end();
    stage.clock.advance(authenticationLimits.jwksFreshMs);
    expect(await show(token())).toBe("zoë");
    expect(await show(newToken)).toMatch(/^not_ready/);
    expect(provider.fetches).toBe(2);
    stage.clock.advance(authenticationLimits.jwksOutageMs);
    expect(await show(oldToken)).toMatch(/^not_ready/);
    provider.answer = listing(newKey);
    stage.clock.advance(authenticationLimits.jwksPauseMs);
    expect(await show(newToken)).toBe("zoë");
  });

  it.each<[string, Answer]>([
    ["redirects", (response) => response.writeHead(302, { location: "/other" }).end()],
    ["not JSON", (response) => response.end("<html>")],
    ["no list", (response) => response.end("null")],
    [
      "more than 1048576 bytes",
      (response) => response.end(Buffer.alloc(authenticationLimits.jwksBytesMax + 1)),
    ],
    ["no response within 5 s", (_, stage) => stage.clock.advance(authenticationLimits.jwksTimeoutMs)],
  ])("that fails causes a warning that mentions: %s", async (reason, answer) => {
    const { stage, show } = await start(answer);
    expect(await show(oldToken)).toMatch(/^not_ready/);
    expect(stage.warnings).toEqual([{ issuer: "idp", reason: expect.stringContaining(reason) }]);
  });
});
