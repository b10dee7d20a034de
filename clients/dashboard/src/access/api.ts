/** A typed client for the node's `/access` routes. */
import type * as Api from "../../../js/src/wire.ts";
import { request } from "../api.ts";
import { unlessGone } from "../unchanged.ts";

export type User = Api.User;

/** The result of adding or changing a user. `password` is present only if the node generated it. */
export type ChangedUser = Pick<Api.AddedUser, "name" | "password" | "warnings">;
export type Grant = Api.Grant;
export type DenyRule = Api.DenyRule;
export type LimitsTo = Api.DocumentLimits;
/** The limits of a user or group. A limit that is not set is 0 or missing. */
export type Limits = Api.LimitsChange;
export type LimitName = keyof Limits;
export type Usage = Api.Usage;
export type Issuer = Api.Issuer;
export type Decision = Api.GrantReason;

export const PAGE_ROWS = 25;

/** The query parameters of a request. Parameters with an empty value are not sent. */
type Query = Readonly<Record<string, string>>;

function send(method: string, path: string, query: Query, body?: object): Promise<Response> {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === "" ? [] : `${name}=${encodeURIComponent(value)}`,
  );
  return request(method, `access/${path}${pairs.length === 0 ? "" : "?"}${pairs.join("&")}`, body);
}

async function call<Result>(method: string, path: string, query: Query = {}, body?: object): Promise<Result> {
  return JSON.parse((await (await send(method, path, query, body)).text()) || "null");
}

/** The query of a change to a user or an issuer. With `force`, the change may lock the administrator out. */
const named = (name: string, force: boolean): Query => ({ name, force: force ? "true" : "" });

export const access = {
  users: (prefix: string, after: string): Promise<Api.UserPage> =>
    call("GET", "users", { prefix, after, limit: String(PAGE_ROWS) }),
  addUser: (name: string, user: Omit<Api.NewUser, "name">): Promise<ChangedUser> =>
    call("POST", "users", {}, { name, ...user }),
  changeUser: (name: string, change: Api.UserChange, force = false): Promise<ChangedUser> =>
    call("PATCH", "users", named(name, force), change),
  /** Removes a user, and resolves with the warnings about its name. */
  async removeUser(name: string, force: boolean): Promise<string[]> {
    const warning = (await send("DELETE", "users", named(name, force))).headers.get("jangada-warning");
    return warning === null ? [] : [warning];
  },
  grants: (): Promise<Api.GrantList> => call("GET", "grants"),
  grant: (to: string, permissions: readonly string[], filter: string): Promise<Api.Granted> =>
    call("POST", "grants", {}, { to, rights: permissions, filter }),
  revoke: ({ to, right, filter }: Grant): Promise<unknown> =>
    unlessGone(
      call("DELETE", "grants", { to, rights: right, filter }),
      "grant_not_found",
      `${to} no longer has this grant`,
    ),
  denyRules: (): Promise<Api.DenyRuleList> => call("GET", "deny"),
  deny: (to: string, permissions: readonly string[], filter: string): Promise<Api.AddedDenyRules> =>
    call("POST", "deny", {}, { to, rights: permissions, filter }),
  removeDenyRule: ({ to, right, filter }: DenyRule): Promise<unknown> =>
    call("DELETE", "deny", { to, rights: right, filter }),
  limits: (): Promise<Api.LimitsList> => call("GET", "limits"),
  limit: (to: string, limits: Limits): Promise<Api.ChangedLimits> => call("PATCH", "limits", { to }, limits),
  usage: (): Promise<Api.UsageList> => call("GET", "usage"),
  issuers: (): Promise<Api.IssuerList> => call("GET", "issuers"),
  /** Makes the node fetch the keys of the issuers that have a JWKS URL, and resolves with those that fail. */
  keyFailures: async (): Promise<NonNullable<Api.IssuerList["keyFailures"]>> =>
    (await call<Api.IssuerList>("GET", "issuers", { checkKeys: "true" })).keyFailures ?? [],
  setIssuer: (name: string, settings: object, force: boolean): Promise<Api.TrustedIssuer> =>
    call("PUT", "issuers", named(name, force), settings),
  changeIssuer: (name: string, change: Api.IssuerChange): Promise<Api.TrustedIssuer> =>
    call("PATCH", "issuers", { name }, change),
  removeIssuer: (name: string, force: boolean): Promise<unknown> =>
    unlessGone(
      call("DELETE", "issuers", named(name, force)),
      "issuer_not_found",
      `there is no issuer ${name}`,
    ),
  why: (question: Query): Promise<Decision> => call("GET", "why", question),
};
