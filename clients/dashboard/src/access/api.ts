/** The node's routes below /access. */
import { ask } from "../api.js";

export interface User {
  readonly name: string;
  readonly hasPassword: boolean;
  readonly groups: readonly string[];
  readonly blocked: boolean;
}

interface UserChange {
  readonly password?: string | null;
  readonly generatePassword?: boolean;
  readonly groups?: readonly string[];
  readonly blocked?: boolean;
}

/** Has the password if the node generated it. */
export interface ChangedUser {
  readonly name: string;
  readonly password?: string;
}

export interface Grant {
  readonly to: string;
  readonly right: string;
  readonly filter: string;
}

export type LimitName = "connections" | "subscriptions" | "publishesPerSecond" | "bytesPerSecond";
/** 0 or missing where none is set. */
export type Limits = Readonly<Partial<Record<LimitName, number>>>;
export type LimitsTo = Limits & { readonly to: string };

export interface Usage {
  readonly user: string;
  readonly connections: number;
  readonly subscriptions: number;
  readonly slowed: number;
  readonly refused: number;
  readonly limits: Limits;
}

export interface Issuer {
  readonly name: string;
  readonly audience: string;
  readonly algorithms: readonly string[];
  readonly jwksUrl?: string;
  readonly userClaim?: string;
  readonly groupsClaim?: string;
  readonly userPrefix?: string;
}

export interface Decision {
  readonly allowed: boolean;
  readonly reason: string;
  readonly grants: readonly Grant[];
}

export const PAGE_ROWS = 25;

/** Empty values are left out. */
type Query = Readonly<Record<string, string>>;

async function call<Answer>(method: string, path: string, query: Query = {}, body?: object): Promise<Answer> {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === "" ? [] : `${name}=${encodeURIComponent(value)}`,
  );
  const answer = await ask(method, `access/${path}${pairs.length === 0 ? "" : "?"}${pairs.join("&")}`, body);
  return JSON.parse((await answer.text()) || "null");
}

export const access = {
  users: (prefix: string, after: string): Promise<{ users: readonly User[]; next: string | null }> =>
    call("GET", "users", { prefix, after, limit: String(PAGE_ROWS) }),
  addUser: (name: string, user: UserChange): Promise<ChangedUser> =>
    call("POST", "users", {}, { name, ...user }),
  changeUser: (name: string, change: UserChange): Promise<ChangedUser> =>
    call("PATCH", "users", { name }, change),
  removeUser: (name: string): Promise<unknown> => call("DELETE", "users", { name }),
  grants: (): Promise<{ grants: readonly Grant[] }> => call("GET", "grants"),
  grant: (to: string, rights: readonly string[], filter: string): Promise<unknown> =>
    call("POST", "grants", {}, { to, rights, filter }),
  revoke: ({ to, right, filter }: Grant): Promise<unknown> =>
    call("DELETE", "grants", { to, rights: right, filter }),
  limits: (): Promise<{ limits: readonly LimitsTo[] }> => call("GET", "limits"),
  limit: (to: string, limits: Limits): Promise<unknown> => call("PATCH", "limits", { to }, limits),
  usage: (): Promise<{ users: readonly Usage[] }> => call("GET", "usage"),
  issuers: (): Promise<{ issuers: readonly Issuer[] }> => call("GET", "issuers"),
  setIssuer: (name: string, settings: object): Promise<unknown> => call("PUT", "issuers", { name }, settings),
  removeIssuer: (name: string): Promise<unknown> => call("DELETE", "issuers", { name }),
  why: (question: Query): Promise<Decision> => call("GET", "why", question),
};
