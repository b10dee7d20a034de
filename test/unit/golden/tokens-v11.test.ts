/** Tests the stored formats of tokens and their revokers from cluster version 11, which every later build must read. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { decodeBody } from "../../../src/state-machine/delays/delay-records.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { change, loginOf } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { readGolden } from "./read-golden.ts";

const START_MS = 1_790_000_000_000;
const FROM_SHOP = { by: "token", issuer: "shop" } as const;
const ANA = loginOf("ana", { ...FROM_SHOP, token: { jti: "digest", iat: 1_790_000_000 } });
const REVOCATION = {
  issuer: "shop",
  by: "user",
  key: "eve",
  name: "eve",
  revokedAtMs: START_MS,
  untilMs: 0,
} as const;

const COMMANDS: Record<string, Command> = {
  revoker: change({ op: "set-issuer", name: "shop", settings: '{"revoker":"@support"}' }),
  "revoke-user": { kind: "revoke-tokens", revocation: REVOCATION },
};

const load = () =>
  Machine.load(
    [...readGolden("tokens-state-v11.txt")].map(([key, value]) => ({ key: decodeURI(key), value })),
  );

it.each(Object.entries(COMMANDS))("the command %s is read, and written in format 11", (name, command) => {
  const bytes = readGolden("tokens-v11.txt").get(name)!;
  expect(bytes[0]).toBe(11);
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(command));
  expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(bytes);
});

it("an issuer's revoker is read", () => {
  const { access } = load();
  expect(access.mayRevokeTokens({ ...ANA, groups: ["@support"] }, "shop")).toBe(true);
  expect(access.mayRevokeTokens({ ...ANA, groups: ["@guests"] }, "shop")).toBe(false);
});

it("a user's revocation that never ends is read", () => {
  expect([...load().access.revocations.all()]).toMatchObject([{ ...REVOCATION, dueMs: 0 }]);
});

it("a presence is read with the tokens of its grace period and of its connections", () => {
  const presence = load().presences.byTopic("online/1")!;
  expect(presence.endsAtMs).toBe(START_MS + 5_000);
  expect(presence.graceToken).toEqual(
    loginOf("bo", { ...FROM_SHOP, token: { jti: "", iat: 1_789_999_999 } }),
  );
  expect([...presence.holders].map(({ hold, graceMs, token }) => [hold, graceMs, token])).toEqual([
    [2, 6_000, ANA],
    [3, 7_000, null],
    [4, 8_000, loginOf("cy", { ...FROM_SHOP, token: { jti: "other", iat: 0 } })],
    [5, 9_000, loginOf("di", FROM_SHOP)],
  ]);
});

it("a delayed publish is read with its token's id and time", () => {
  const waiting = load().delays.withKey("later", "k")[0]!;
  expect(decodeBody(waiting.body, START_MS)).toMatchObject({
    identity: { ...ANA, groups: ["@guests"] },
    messages: [{ qos: 1 }],
  });
  expect(waiting.tokenId).toBe("digest");
});
