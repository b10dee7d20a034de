/** Tests the stored formats of timeouts, QoS 0 backlogs and skipped messages, which cluster version 13 added. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { PutConsumerCommand } from "../../../src/state-machine/consumers/commands.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { consumerOf } from "../state-machine/user-script.ts";
import { readGolden } from "./read-golden.ts";

const COMMANDS: Command[] = [
  {
    kind: "put-group",
    share: "g",
    filter: "t/#",
    workers: null,
    seek: { after: 2, messages: 1 },
    timeoutMs: 5_000,
    skipped: 7,
  },
  {
    kind: "close-session",
    session: 1,
    epoch: 2,
    withWill: false,
    expirySeconds: null,
    sentThrough: 0,
    blamed: [300],
  },
  { ...(consumerOf("jobs") as PutConsumerCommand), skipped: 37 },
];

const golden = readGolden("timeouts-v13.txt");

it.each(COMMANDS)("the command $kind is read and written", (command) => {
  const bytes = golden.get(command.kind)!;
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(command));
  expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(bytes);
});

it("the state records are read", () => {
  const { shares, consumers, timeMs } = Machine.load(
    [...golden].slice(COMMANDS.length).map(([key, value]) => ({ key, value })),
  );
  const group = shares.find("g", "t/#")!;
  expect(group).toMatchObject({
    timeoutMs: 5_000,
    stored: { qos0From: 4 },
    outcomes: { dropped: { skipped: 2 } },
  });
  expect([...group.members.all()]).toMatchObject([{ count: 1, silentSinceMs: timeMs }]);
  expect(consumers.byName("jobs")?.counts.skipped).toBe(37);
});
