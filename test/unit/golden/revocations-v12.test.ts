/** Tests the formats of revoked certificates and token observations from cluster version 12, which every later build must read. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { loginOf } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { holdOf } from "../presence/script.ts";
import { START_MS } from "../state-machine/driver.ts";
import { readGolden } from "./read-golden.ts";

const LEAF = { issuer: "O=Acme, CN=Devices", serial: "1000" };
const INTERMEDIATE = { issuer: "CN=Root", serial: "0A" };
const DEVICE = loginOf("dev", { by: "certificate", certificates: [LEAF, INTERMEDIATE], revision: 9 });
const COMMANDS: Command[] = [
  {
    kind: "revoke-certificates",
    certificates: [
      { issuer: "", serial: "8F01" },
      { ...LEAF, serial: "1001" },
    ],
  },
  { kind: "restore-tokens", issuer: LEAF.issuer, by: "serial", key: LEAF.serial },
  { kind: "observe-token", issuer: "shop", observation: { kind: "lead", leadMs: 20_000 } },
  { ...holdOf("here", 1), actor: { revision: 9, identity: DEVICE } },
];

const golden = readGolden("revocations-v12.txt");

it.each(COMMANDS)("the command $kind is read, and written in format 12", (command) => {
  const bytes = golden.get(command.kind)!;
  expect(bytes[0]).toBe(12);
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(command));
  expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(bytes);
});

it("the state records are read", () => {
  const records = [...golden].slice(COMMANDS.length).map(([key, value]) => ({ key: decodeURI(key), value }));
  const { access, presences } = Machine.load(records);
  expect([...access.revocations.all()]).toMatchObject([
    { issuer: "", by: "serial", key: "8F01", revokedAtMs: START_MS, untilMs: 0 },
    { issuer: LEAF.issuer, by: "serial", key: "1001" },
  ]);
  expect(access.revocations.observations.of("shop")).toEqual([
    { kind: "lead", leadMs: 20_000, endsAtMs: START_MS + 640_000 },
  ]);
  expect([...presences.byTopic("here")!.holders].map(({ token }) => token)).toEqual([DEVICE]);
});
