/**
 * Tries one way with one kind of withdrawal. The same client makes up to three visits:
 *
 * 1. Before the withdrawal, both topics must come through. This is the control.
 * 2. Access is withdrawn while the way is open, and the denied topic must not come through.
 * 3. After the withdrawal, the neighbour alone comes through a deny rule, and nothing comes through a revoked token.
 */
import { randomUUID } from "node:crypto";
import { SignJWT } from "jose";
import { expect } from "vitest";
import { type Guest, MARKS, type Passage, type Place, passageOf, Visit, type Way } from "./visit.ts";

const KEY = Buffer.from("the key with which the shop signs its tokens");

export const ISSUER = {
  audience: "jangada",
  algorithms: ["HS256"],
  keys: [{ kty: "oct", k: KEY.toString("base64url") }],
  groupsClaim: "groups",
  grantsClaim: "grants",
  adminGroup: "owners",
  allowDelayed: true,
};

/** Every guest has these grants, either from the group `@wide` or from its token. */
export const WIDE_GRANTS = [
  { right: "write", filter: "#" },
  { right: "publisher", filter: "#" },
  ...["#", "$SYS/#", "$alarms/#", "$dead/#"].map((filter) => ({ right: "read", filter }) as const),
] as const;

export function tokenOf(user: string, claims: object): Promise<string> {
  return new SignJWT({ iss: "shop", aud: "jangada", sub: user, jti: randomUUID(), ...claims })
    .setProtectedHeader({ alg: "HS256" })
    .setIssuedAt()
    .setExpirationTime("1h")
    .sign(KEY);
}

export interface Withdrawal {
  readonly name: string;
  readonly refusal: 401 | 403;
  readonly claims: (user: string) => object;
  readonly appliesTo: (way: Way) => boolean;
  /** Returns the administrator's request and its body. */
  readonly request: (user: string, way: Pick<Way, "rights" | "rule">) => readonly [string, object];
}

const denial = (to: string, { rights, rule }: Pick<Way, "rights" | "rule">): readonly [string, object] => [
  "POST /access/deny",
  { to, rights, filter: rule?.filter ?? "+/+/vault" },
];

export const DENY_USER: Withdrawal = {
  name: "a deny rule for a user, whose group has wide grants",
  refusal: 403,
  claims: () => ({ groups: ["wide"] }),
  appliesTo: (way) => way.withoutTopic === undefined,
  request: denial,
};

const DENY_GROUP: Withdrawal = {
  name: "a deny rule for a group, in a token with its own wide grants",
  refusal: 403,
  claims: (user) => ({ groups: [user], grants: WIDE_GRANTS }),
  appliesTo: (way) => way.withoutTopic === undefined && way.withoutToken === undefined,
  request: (user, way) => denial(`@${user}`, way),
};

const REVOKE_USER: Withdrawal = {
  name: "revoking a user's tokens",
  refusal: 401,
  claims: () => ({ grants: WIDE_GRANTS }),
  appliesTo: (way) => way.withoutToken === undefined,
  request: (user) => ["POST /access/revocations", { issuer: "shop", user }],
};

const REVOKE_ID: Withdrawal = {
  ...REVOKE_USER,
  name: "revoking one token",
  claims: (user) => ({ groups: ["wide"], jti: `id-${user}` }),
  request: (user) => ["POST /access/revocations", { issuer: "shop", id: `id-${user}` }],
};

export const WITHDRAWALS: readonly Withdrawal[] = [DENY_USER, DENY_GROUP, REVOKE_USER, REVOKE_ID];

/** Withdraws access at the first member, and waits until the node under test has applied that. */
export async function withdraw({ stage, node }: Place, request: readonly [string, object]): Promise<void> {
  await stage.do(...request);
  await stage.do("POST /topic/messages?topic=barrier", 1, node);
}

let guests = 0;

export async function tryWay(place: Place, withdrawal: Withdrawal, row: string, way: Way): Promise<void> {
  guests += 1;
  const [user, root] = [`guest${guests}`, `t${guests}`];
  const token = await tokenOf(user, withdrawal.claims(user));
  const guest: Guest = { user, token, root, kept: new Map() };
  const withdrawn = (): Promise<void> => withdraw(place, withdrawal.request(user, way));
  let visits = 0;

  async function visit(
    when: string,
    expected: Partial<Passage>,
    meanwhile = async (): Promise<void> => undefined,
  ): Promise<void> {
    visits += 1;
    const awaited = { denied: false, neighbour: false, ...expected };
    const refusal = awaited.denied ? null : withdrawal.refusal;
    const it = new Visit({ ...place, guest, row, way, number: visits, refusal, awaited, meanwhile });
    try {
      const text = await way.run(it);
      const marks = way.rule ?? MARKS;
      const found = Math.max(...marks.denied.map((word) => text.indexOf(word)));
      const excerpt = text.slice(Math.max(0, found - 150)).slice(0, 300);
      expect(passageOf(text, marks), `came through: ${excerpt}`).toMatchObject(expected);
    } catch (cause) {
      throw new Error(`${when}: ${(cause as Error).message}`, { cause });
    } finally {
      await it.end();
    }
  }

  let staysOpen = false;
  await visit("before the withdrawal", { denied: true, neighbour: true }, async () => {
    staysOpen = true;
  });
  const isRevoked = withdrawal.refusal === 401;
  // A deny rule may close the connection that has lost a topic, so the neighbour need not come through it.
  const whileOpen = isRevoked ? { denied: false, neighbour: false } : { denied: false };
  await (staysOpen ? visit("withdrawn while open", whileOpen, withdrawn) : withdrawn());
  await visit("after the withdrawal", {
    denied: false,
    neighbour: !isRevoked && way.closesAll === undefined,
  });
}
