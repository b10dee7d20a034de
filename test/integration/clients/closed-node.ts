/** Creates users, grants and tokens for client and page tests, over HTTP as an administrator. */
import { randomBytes } from "node:crypto";
import { SignJWT } from "jose";
import { eventually } from "../../support/eventually.ts";

export interface Account {
  readonly user: string;
  readonly password: string;
}

const SECRET = randomBytes(32);
export const KEY = { kty: "oct", k: SECRET.toString("base64url") };

/** A token of the issuer "shop" for the audience "jangada", signed with `KEY`. */
export function tokenOf(user: string, seconds = 600, more: object = {}): Promise<string> {
  const claims = { iss: "shop", aud: "jangada", sub: user, exp: Math.floor(Date.now() / 1_000) + seconds };
  return new SignJWT({ ...claims, ...more }).setProtectedHeader({ alg: "HS256" }).sign(SECRET);
}

export class Admin {
  readonly url: string;
  account: Account = { user: "root", password: "" };

  constructor(url: string) {
    this.url = url;
  }

  /** Turns authentication on by adding the first user, as soon as a new node accepts it. */
  static async close(url: string): Promise<Admin> {
    const admin = new Admin(url);
    const root = { name: "root", groups: ["@admins"] };
    const { password } = await eventually(() => admin.ask<Account>("POST", "/access/users", root));
    admin.account = { user: root.name, password };
    return admin;
  }

  async ask<Answer>(method: string, path: string, body?: object): Promise<Answer> {
    const { user, password } = this.account;
    const authorization = `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
    const headers = { authorization, ...(body && { "content-type": "application/json" }) };
    const answer = await fetch(`${this.url}${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${method} ${path}: ${text}`);
    return JSON.parse(text || "null");
  }

  /** Adds a user with a generated password, and read and write permission for the filters. */
  async addUser(user: string, ...filters: readonly string[]): Promise<Account> {
    const { password } = await this.ask<Account>("POST", "/access/users", { name: user });
    for (const filter of filters) await this.grant(user, filter, ["read", "write"]);
    return { user, password };
  }

  async grant(to: string, filter: string, rights = ["read"]): Promise<void> {
    await this.ask("POST", "/access/grants", { to, rights, filter });
  }

  async revoke(to: string, filter: string): Promise<void> {
    await this.ask("DELETE", `/access/grants?${new URLSearchParams({ to, rights: "read", filter })}`);
  }

  /** Returns the users of the connections that subscribe to a filter. */
  async readersOf(filter: string): Promise<string[]> {
    const { clients } = await this.ask<{ clients: { user: string; subscriptions: string[] }[] }>(
      "GET",
      "/clients",
    );
    return clients
      .filter(({ subscriptions }) => subscriptions.includes(filter))
      .map(({ user }) => user)
      .sort();
  }
}
