/** Tests the stored formats of deny rules and revocations from cluster version 11, which every later build must read. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { change, deny, grant, loginOf, undeny } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { open } from "../state-machine/session-script.ts";
import { readGolden } from "./read-golden.ts";

const START_MS = 1_790_000_000_000;
const ANA = loginOf("ana", {
  by: "token",
  issuer: "shop",
  groups: ["@guests"],
  token: { jti: "digest", iat: 1_790_000_000 },
});
const REVOCATION = {
  issuer: "shop",
  by: "id",
  key: "other",
  name: "id-1",
  revokedAtMs: START_MS,
  untilMs: START_MS + 60_000,
} as const;

const COMMANDS: Record<string, Command> = {
  rules: change(
    { op: "set-issuer", name: "shop", settings: '{"forbidDelayed":true}' },
    grant("@guests", "read", "#"),
    deny("@guests", "read", "locks/#"),
    undeny("@guests", "write", "#"),
  ),
  open: open("c", { identity: ANA, expirySeconds: 60 }),
  revoke: { kind: "revoke-tokens", revocation: REVOCATION },
  "end-presence": { kind: "end-presence", hold: 7 },
  restore: {
    ...{ kind: "restore-tokens", issuer: "shop", by: "user", key: "bo" },
    actor: { revision: 2, identity: { ...ANA, grants: { read: ["a"], write: ["b"] } } },
  },
};

it.each(Object.entries(COMMANDS))("the command %s is read, and written in format 11", (name, command) => {
  const bytes = readGolden("withdrawal-v11.txt").get(name)!;
  expect(bytes[0]).toBe(11);
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(command));
  expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(bytes);
});

it("the state records are read", () => {
  const records = [...readGolden("withdrawal-state-v11.txt")].map(([key, value]) => ({
    key: decodeURI(key),
    value,
  }));
  const state = Machine.load(records);
  expect([...state.access.denials()]).toEqual([{ to: "@guests", right: "read", filter: "locks/#" }]);
  expect(state.access.denialRevisionOf("@guests")).toBe(1);
  expect([...state.access.revocations.all()]).toMatchObject([REVOCATION]);
  expect(state.nextDueMs()).toBe(REVOCATION.untilMs);
  expect(state.access.permissionsOf(ANA, "").mayDelay).toBe(false);
  expect(state.sessions.byClientId("c")).toMatchObject({
    identity: ANA,
    subscriptions: [{ filter: "#", within: ["#"], except: ["locks/#"] }],
  });
});
