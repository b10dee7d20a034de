/** Tests that revoking tokens works, or says why not, with an issuer whose clock or claims are unusual. */
import { expect, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { jangada } from "../cli/in-process.ts";
import {
  clientAt,
  edgeOf,
  type Logged,
  type Settings,
  secretFile,
  started,
  threeMembers,
} from "../edges/stage.ts";
import { dismissal, NOT_AUTHORIZED } from "./login-stage.ts";
import { adminOf, openShop, REVOKED, signed, verdict } from "./revocation-stage.ts";

const LONG = { timeout: 60_000 };

/** Signs a token as an issuer does whose clock is ahead by `seconds`. */
const signedAhead = (seconds: number, user: string, claims: object = {}) =>
  signed(user, { iat: Math.floor(Date.now() / 1_000 + seconds), exp: 4e9, ...claims });

async function stage(settings: Settings = {}) {
  const node = await started(settings);
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  return { node, run, admin: await openShop(node) };
}

async function warningOf(node: Logged, body: object): Promise<string | null> {
  const { status, headers } = await adminOf(node).attempt("POST /access/revocations", {
    issuer: "shop",
    ...body,
  });
  expect(status).toBe(201);
  return headers.get("jangada-warning");
}

test("revoking a user ends the token in use of an issuer whose clock is 20 s ahead, and the next one works", async () => {
  const { node, run } = await stage();
  const token = await signedAhead(20, "ana");
  const dismissed = dismissal(await clientAt(node, { username: "ana", password: token }));
  await run("token revoke --issuer shop --user ana");
  const next = await signedAhead(20, "ana");
  expect(await verdict(node, token)).toMatch(REVOKED);
  expect(await dismissed).toBe(NOT_AUTHORIZED);
  expect(await verdict(node, next)).toBe("works");
});

test(
  "a lead that only an edge has seen covers another user's unused token on every member",
  LONG,
  async () => {
    const clusterSecretFile = secretFile();
    const members = await threeMembers({ clusterSecretFile });
    await openShop(members[0]!);
    const edge = await edgeOf(members, { clusterSecretFile });
    // A token that is signed early in a second shows nearly the whole lead.
    await expect.poll(() => Date.now() % 1_000, { interval: 10, timeout: 5_000 }).toBeLessThan(200);
    expect(await verdict(edge, await signedAhead(40, "bia"))).toBe("works");
    for (const [at, member] of members.entries()) {
      const unused = await signedAhead(40, `user-${at}`);
      await adminOf(member).revoke({ user: `user-${at}` });
      const next = await signedAhead(40, `user-${at}`);
      expect(await verdict(member, unused)).toMatch(REVOKED);
      expect(await verdict(edge, next)).toBe("works");
    }
  },
);

test("a lead that was seen before a restart still counts", LONG, async () => {
  const { node } = await stage();
  const token = await signedAhead(55, "ana");
  expect(await verdict(node, token)).toBe("works");
  await node.stop();
  const again = await started({ dataDir: node.dataDir });
  await eventually(() => adminOf(again).revoke({ user: "ana" }));
  expect(await verdict(again, token)).toMatch(REVOKED);
});

test("a token that is dated an hour ahead locks nobody out, and a revocation says what it cannot end", async () => {
  const { node } = await stage();
  const absurd = await signedAhead(3_600, "eve");
  expect(await verdict(node, absurd)).toBe("works");
  expect(await warningOf(node, { user: "ana" })).toMatch(
    /3[56]\d\d seconds ahead.*by its id or block the user/,
  );
  expect(await verdict(node, await signed("ana"))).toBe("works");
});

test("after a clock was corrected, a refused new token is told when the next one will work", async () => {
  const { node, admin } = await stage();
  expect(await verdict(node, await signedAhead(50, "bia"))).toBe("works");
  const { issuedBefore } = await admin.revoke({ user: "ana" });
  expect(issuedBefore).toBeLessThan(Date.now() + 52_000);
  const [, time] = /signed after (\S+) will work/.exec(await verdict(node, await signed("ana"))) ?? [];
  expect(Date.parse(time!)).toBeGreaterThanOrEqual(issuedBefore);
  expect(await verdict(node, await signed("ana", { iat: Date.parse(time!) / 1_000 }))).toBe("works");
});

test("a new token that is dated five minutes back, as Entra's are, is told when the next one will work", async () => {
  const { node, admin } = await stage();
  const { issuedBefore } = await admin.revoke({ user: "ana" });
  const refusal = await verdict(node, await signedAhead(-300, "ana"));
  expect(refusal).not.toContain("clock");
  const [, seconds, time] = /about (\d+) seconds back.*signed after (\S+) will work/.exec(refusal) ?? [];
  expect(Number(seconds)).toBeGreaterThanOrEqual(300);
  expect(Date.parse(time!)).toBe(issuedBefore + 1_000 * Number(seconds));
  expect(await verdict(node, await signed("ana", { iat: Date.parse(time!) / 1_000 - 300 }))).toBe("works");
  expect(await verdict(node, await signedAhead(-3_000, "ana"))).toMatch(/were revoked; get a new one$/);
});

test.each(["AbC_dEfGhIjKlMnOpQrSAA", "-bC-dEfGhIjKlMnOpQrSAA"])(
  "Entra's token is revoked by its uti %s",
  async (uti) => {
    const { node, run } = await stage();
    const [token, other] = [
      await signed("ana", { jti: undefined, uti }),
      await signed("ana", { jti: undefined, uti: "b" }),
    ];
    const dismissed = dismissal(await clientAt(node, { username: "ana", password: token }));
    if (uti.startsWith("-"))
      await expect(run(`token revoke --issuer shop --id ${uti}`)).rejects.toThrow("--id=VALUE");
    await run(`token revoke --issuer shop --id=${uti}`);
    expect(await verdict(node, token)).toMatch(REVOKED);
    expect(await dismissed).toBe(NOT_AUTHORIZED);
    expect(await verdict(node, other)).toBe("works");
  },
);

test("revoking by id is refused if the issuer's tokens have none, as Auth0's, and warns if only some have one", async () => {
  const { node, run, admin } = await stage();
  expect(await verdict(node, await signed("ana", { jti: undefined }))).toBe("works");
  await expect(run("token revoke --issuer shop --id abc")).rejects.toThrow(
    /have no id.*revoke the user instead/,
  );
  expect((await admin.call("GET /access/revocations")).revocations).toEqual([]);
  expect(await verdict(node, await signed("ana"))).toBe("works");
  expect(await warningOf(node, { id: "abc" })).toContain("some tokens of this issuer have no id");
});

test("revoking by id warns until the cluster has seen a token with an id", async () => {
  const { node } = await stage();
  expect(await warningOf(node, { id: "abc" })).toContain("has seen no token of this issuer");
  expect(await verdict(node, await signed("ana"))).toBe("works");
  expect(await warningOf(node, { id: "abc" })).toBeNull();
});
