/** Shorthand constructors for access changes and identities. */
import {
  type AccessChange,
  ANONYMOUS_IDENTITY,
  type Identity,
  NO_LIMITS,
  type Permission,
  type UserLimits,
} from "../../../src/base/access/model.ts";
import type { Command } from "../../../src/state-machine/command.ts";

export const change = (...changes: AccessChange[]): Command => ({ kind: "change-access", changes });
export const user = (name: string, ...groups: string[]): AccessChange => ({
  op: "set-user",
  name,
  password: "pw",
  groups,
});
export const grant = (to: string, right: Permission, filter: string): AccessChange => ({
  op: "grant",
  to,
  right,
  filter,
});
export const revoke = (to: string, right: Permission, filter: string): AccessChange => ({
  op: "revoke",
  to,
  right,
  filter,
});
export const deny = (to: string, right: Permission, filter: string): AccessChange => ({
  op: "deny",
  to,
  right,
  filter,
});
export const undeny = (to: string, right: Permission, filter: string): AccessChange => ({
  op: "undeny",
  to,
  right,
  filter,
});
export const limit = (to: string, limits: Partial<UserLimits>): AccessChange => ({
  op: "set-limits",
  to,
  limits: { ...NO_LIMITS, ...limits },
});
export const loginOf = (name: string, more: Partial<Identity> = {}): Identity => ({
  ...ANONYMOUS_IDENTITY,
  by: "password",
  user: name,
  revision: 1,
  ...more,
});

export const EVERY_KIND: AccessChange[] = [
  { op: "set-key", key: "k" },
  { op: "add-user", name: "zoë", password: "h", groups: ["@g"], blocked: false },
  { op: "set-user", name: "b", blocked: true },
  { op: "remove-user", name: "c" },
  grant("@g", "read", "d/%u/#"),
  revoke("@g", "write", "#"),
  limit("@g", { connections: 1, subscriptions: 2, publishesPerSecond: 3, bytesPerSecond: 4 }),
  { op: "set-issuer", name: "i", settings: "{}" },
  { op: "remove-issuer", name: "j" },
];
export const TOKEN = loginOf("t", { by: "token", issuer: "i", groups: ["@g"] });
