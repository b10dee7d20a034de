/** Sets up a chat for the compatibility programs: a node that accepts an application's tokens. */

import { randomBytes, randomUUID } from "node:crypto";
import { SignJWT } from "jose";
import type { Jangada } from "../../../clients/js/src/index.ts";
import { Administrator } from "../../lib/accounts.ts";
import type { Address } from "../../lib/server.ts";
import type { Stage } from "./stage.ts";

const KEY = randomBytes(32);

/** Starts a node that lets the tokens of `sign` publish to all rooms. */
export async function startChat(stage: Stage): Promise<{ http: Address; admin: Jangada }> {
  const { http } = await stage.node();
  const { name, password } = (await Administrator.first(http)).account;
  const admin = stage.client(http, { user: name, password });
  const keys = [{ kty: "oct", k: KEY.toString("base64url") }];
  await admin.issuers.set("app", { audience: "jangada", algorithms: ["HS256"], keys, groupsClaim: "groups" });
  await admin.grants.add("@chat", "write", "rooms/#");
  return { http, admin };
}

export function sign(user: string): Promise<string> {
  return new SignJWT({ iss: "app", aud: "jangada", sub: user, groups: ["chat"], jti: randomUUID() })
    .setProtectedHeader({ alg: "HS256" })
    .setExpirationTime("1h")
    .sign(KEY);
}
