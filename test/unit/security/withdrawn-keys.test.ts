import http from "node:http";
import { expect, it, vi } from "vitest";
import type { Identity } from "../../../src/base/access/model.ts";
import { authenticationLimits } from "../../../src/base/limits/limits.ts";
import { eventually } from "../../support/eventually.ts";
import { EC, type Provider, RSA, startProvider } from "./provider.ts";
import { outcome, Stage } from "./support.ts";

const { jwksFreshMs, jwksPauseMs, issuerKeysMax } = authenticationLimits;
const token = await RSA.sign();

function stageOf({ jwksUrl }: Provider, algorithms = ["RS256"]): Stage {
  const settings = JSON.stringify({ audience: "broker", algorithms, jwksUrl });
  return new Stage({ op: "set-issuer", name: "idp", settings }, { op: "set-key", key: "of the cluster" });
}

async function loggedIn() {
  const provider = await startProvider([RSA]);
  const stage = stageOf(provider);
  const login = await stage.bearer(token);
  return {
    provider,
    stage,
    login,
    isEnded: () => stage.authenticator.withdrawals?.isWithdrawn(login),
    failures: () => [...(stage.totals.get("jwks_fetch_failures")?.() ?? [])],
  };
}

it.each<[string, Provider["answer"], string, string]>([
  ["only a key of another algorithm", [EC], "login_failed", "is for ES256, not for RS256"],
  ["no key", [], "login_failed", "there is no key"],
  ["too many keys", Array(issuerKeysMax + 1).fill(EC), "login_failed", "is for ES256"],
  ["status 404", 404, "not_ready", "status 404"],
  ["status 410", 410, "not_ready", "status 410"],
])(
  "after a JWKS response with %s, tokens signed with the old key are rejected until the key is listed again",
  async (_name, answer, code, reason) => {
    const { provider, stage, failures } = await loggedIn();
    const neverShown = await RSA.sign({ sub: "bob" });
    provider.answer = answer;
    stage.clock.advance(jwksFreshMs);
    expect(await outcome(() => stage.bearer(token))).toMatch(new RegExp(`^${code}`));
    expect(failures()).toEqual([["idp", provider.fetches - 1]]);
    expect(await outcome(() => stage.bearer(neverShown))).toMatch(new RegExp(`^${code}`));
    expect(stage.warnings).toEqual([{ issuer: "idp", reason: expect.stringContaining(reason) }]);
    provider.answer = [RSA];
    stage.clock.advance(jwksPauseMs);
    expect(await outcome(() => stage.bearer(token))).toBe("ana");
  },
);

it.each([401, 403, 429, 500])(
  "JWKS status %i is counted as an outage, and ends no logins",
  async (status) => {
    const { provider, stage, isEnded, failures } = await loggedIn();
    expect(failures()).toEqual([["idp", 0]]);
    provider.answer = status;
    for (const count of [1, 2]) {
      stage.clock.advance(jwksFreshMs);
      await eventually(() => expect(failures()).toEqual([["idp", count]]));
    }
    expect(await outcome(() => stage.bearer(token))).toBe("ana");
    expect(isEnded()).toBe(false);
  },
);

it("the removal of a key from a JWKS is detected even if no client presents a token", async () => {
  const { provider, stage, login } = await loggedIn();
  const touched = new Promise((resolve) =>
    stage.authenticator.withdrawals?.onWithdrawal((isTouched) => resolve(isTouched(login))),
  );
  provider.answer = [EC];
  stage.clock.advance(jwksFreshMs);
  expect(await touched).toBe(true);
});

it("a JWKS 404 ends existing logins only if it persists", async () => {
  const { provider, stage, isEnded, failures } = await loggedIn();
  provider.answer = 404;
  for (const count of [1, 2]) {
    stage.clock.advance(jwksFreshMs);
    await eventually(() => expect(failures()).toEqual([["idp", count]]));
    expect(isEnded()).toBe(count === 2);
  }
});

it("a removed issuer's JWKS URL is not fetched again", async () => {
  const { stage } = await loggedIn();
  const fetching = vi.spyOn(http, "get");
  stage.rules.advance([{ op: "remove-issuer", name: "idp" }]);
  stage.clock.advance(jwksFreshMs);
  expect(fetching).not.toHaveBeenCalled();
  fetching.mockRestore();
});

it("a cookie is valid only while its token's key is listed, even on a node that never saw the token", async () => {
  const provider = await startProvider([RSA]);
  const node = (): Stage => stageOf(provider, ["RS256", "ES256"]);
  const [first, behind] = [node(), node()];
  const cookieOf = (login: Identity): string => first.authenticator.cookieOf(login).value;
  const isEndedAt = async ({ authenticator }: Stage, value: string) =>
    authenticator.withdrawals?.isWithdrawn(await authenticator.verify({ kind: "cookie", value }, ""));
  const older = cookieOf(await first.bearer(token));
  expect(await isEndedAt(behind, older)).toBe(false);
  provider.answer = [EC];
  const newer = cookieOf(await first.bearer(await EC.sign()));
  expect(await isEndedAt(behind, newer)).toBe(false);
  expect(await isEndedAt(behind, older)).toBe(true);
  expect(await isEndedAt(node(), older)).toBe(true);
  provider.answer = 503;
  expect(await isEndedAt(node(), newer)).toBe(false);
});
