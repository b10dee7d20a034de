/** Sets up nodes that trust the issuer "shop", for the tests of token revocation. */
import { randomUUID } from "node:crypto";
import { expect } from "vitest";
import { eventually } from "../../support/eventually.ts";
import type { TestNode } from "../../support/test-node.ts";
import { KEY, tokenOf } from "../clients/closed-node.ts";
import { asLocalAdministrator } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";

export const SHOP = { audience: "jangada", algorithms: ["HS256"], keys: [KEY], groupsClaim: "groups" };

export const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

/** Signs a token now, with `iat` and `jti` unless `claims` overrides them. */
export function signed(user: string, claims: object = {}): Promise<string> {
  return tokenOf(user, 600, { iat: Math.floor(Date.now() / 1_000), jti: randomUUID(), ...claims });
}

/** Returns "works", or the status and the text with which the node refuses the token. */
export async function verdict({ url }: TestNode, token: string): Promise<string> {
  const { status, json } = await ask(url, "GET /login", bearer(token));
  return status === 200 ? "works" : `${status} ${json.detail}`;
}

export const REVOKED = /^401 .*revoked/;

/** Returns helpers that call the node as its local administrator. */
export function adminOf(node: TestNode) {
  const attempt = (line: string, body?: object) => ask(node.url, line, asLocalAdministrator(node), body);
  const call = async (line: string, body?: object) => {
    const { status, json } = await attempt(line, body);
    expect(status, JSON.stringify(json)).toBeLessThan(300);
    return json;
  };
  return {
    attempt,
    call,
    trust: (more: object = {}, name = "shop") =>
      call(`PUT /access/issuers?name=${name}`, { ...SHOP, ...more }),
    revoke: (body: object) => call("POST /access/revocations", { issuer: "shop", ...body }),
    async payloadsIn(topic: string): Promise<string[]> {
      const { json } = await attempt(`GET /topic/messages?topic=${topic}`);
      return (json.messages ?? []).map(({ payload }: { payload: string }) => payload);
    },
    /** Waits until a message with this delay is published, and so every delayed message that was due earlier. */
    async outwait(delay: string): Promise<void> {
      const topic = `clock/${randomUUID()}`;
      await call(`POST /topic/messages?topic=${topic}&delay=${delay}`, {});
      await expect.poll(() => this.payloadsIn(topic), { timeout: 15_000 }).toHaveLength(1);
    },
  };
}

/** Makes the cluster trust the issuer "shop", and lets every user read and write `rooms/#`. */
export async function openShop(node: TestNode, settings: object = {}) {
  const admin = adminOf(node);
  await eventually(() => admin.trust(settings));
  await admin.call("POST /access/grants", { to: "@users", rights: ["read", "write"], filter: "rooms/#" });
  return admin;
}
