/** Starts an HTTP server that checks credentials and permissions. It has a manual clock and three users: root (an admin), ann and bob. */
import { createHmac } from "node:crypto";
import { expect, onTestFinished } from "vitest";
import type { AccessChange } from "../../../../src/base/access/model.ts";
import { createLogger } from "../../../../src/base/runtime/logger.ts";
import type { HttpServerOptions } from "../../../../src/protocols/http/server/server.ts";
import { createAuthenticator } from "../../../../src/services/security/authenticator.ts";
import { Gate } from "../../../../src/services/security/gate.ts";
import { generatePassword } from "../../../../src/services/security/passwords.ts";
import { basicAuth, sendJson } from "../../../support/http-calls.ts";
import { HttpTestBroker, startHttpHost } from "../../../support/http-host.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

export type Headers = Record<string, string>;

export const { password: PASSWORD, hash: HASH } = generatePassword();
const TOKEN_SECRET = Buffer.alloc(32, "shared by the tests");
export const ISSUER = {
  audience: "jangada",
  algorithms: ["HS256"],
  keys: [{ kty: "oct", k: TOKEN_SECRET.toString("base64url") }],
};

export const as = (user: string, password = PASSWORD, encoding?: BufferEncoding) =>
  basicAuth(user, password, encoding);

export function bearer(sub: string, expiresAtMs: number) {
  const parts = [{ alg: "HS256" }, { iss: "idp", aud: "jangada", sub, exp: expiresAtMs / 1_000 }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return {
    authorization: `Bearer ${signed}.${createHmac("sha256", TOKEN_SECRET).update(signed).digest("base64url")}`,
  };
}

export const user = (name: string): AccessChange => ({
  op: "add-user",
  name,
  password: HASH,
  groups: [],
  blocked: false,
});
export { grant, limit, revoke } from "../../../unit/access/changes.ts";

/** Sends a request. `line` is a method and a path. The result's `outcome` is the error code, or else the status. */
export async function ask(url: string, line: string, headers: Headers = {}, sent?: unknown) {
  const response = await sendJson(url, line, sent, { "content-type": "application/json", ...headers });
  const text = await response.text();
  const json = JSON.parse(text.startsWith("{") ? text : "{}");
  return { outcome: json.code ?? response.status, status: response.status, headers: response.headers, json };
}

export async function openHost(overrides: Partial<HttpServerOptions> = {}) {
  const clock = new ManualClock();
  const broker = new HttpTestBroker();
  const lines: Record<string, unknown>[] = [];
  const logger = createLogger("error", { write: (line) => void lines.push(JSON.parse(line)) });
  const authenticator = createAuthenticator({
    rules: () => broker.state.access,
    clock,
    logger,
    localSecret: generatePassword().password,
  });
  const gate = new Gate({ broker, clock, authenticator, startsOpen: true });
  const host = await startHttpHost({ gate, clock, logger, ...overrides }, broker);
  onTestFinished(async () => {
    authenticator.close();
    const closed = host.close();
    clock.advance(2_000);
    await closed;
    expect(lines.filter(({ msg }) => msg !== "audit")).toEqual([]);
  });
  return {
    ...host,
    clock,
    gate,
    lines,
    ask: (line: string, headers?: Headers, body?: unknown) => ask(host.url, line, headers, body),
    outcome: async (line: string, headers?: Headers, body?: unknown) =>
      (await ask(host.url, line, headers, body)).outcome,
    admin: (line: string, body?: unknown) => ask(host.url, line, as("root"), body),
    change(...changes: AccessChange[]): void {
      expect(broker.performElsewhere("2", { kind: "change-access", changes }).kind).not.toBe("failed");
    },
  };
}

export async function closedHost(changes: AccessChange[] = [], overrides: Partial<HttpServerOptions> = {}) {
  const host = await openHost(overrides);
  host.change(
    { op: "set-key", key: generatePassword().password },
    ...["root", "ann", "bob"].map(user),
    ...changes,
  );
  return host;
}
