/** Tests the formats of refused publishes from cluster version 13, which every later build must read. */
import { expect, it } from "vitest";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { createMessage } from "../../../src/state-machine/message.ts";
import { clientPublisher } from "../../../src/state-machine/publisher.ts";
import { refusalMark } from "../../../src/state-machine/schemas/commands.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "../state-machine/driver.ts";
import { open, willOf } from "../state-machine/session-script.ts";
import { readGolden } from "./read-golden.ts";

const place = { after: 1, position: 2, topicId: 1 };
const message = createMessage({ payload: Buffer.from("x") });
const actor = { revision: 0, identity: OPEN_IDENTITY };
const REFUSED: Command = { ...publishOf("a", "x", { autoCreate: false }), actor, cannotBeTold: true };
const COMMANDS: Record<string, Command> = {
  "cannot-be-told": REFUSED,
  redrive: {
    kind: "redrive-refused",
    place,
    topic: "a",
    message,
    publisher: clientPublisher("u", "c"),
    autoCreate: true,
  },
  discard: { kind: "discard-refused", place, copy: null },
  "discard-all": { kind: "discard-refused", place: null, copy: null },
  mark: { kind: "mark-refusals", isFull: true },
};

function written() {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 13 }, REFUSED, REFUSED, COMMANDS["discard"]!);
  driver.apply(COMMANDS["mark"]!, REFUSED, {
    ...open("c", { will: willOf("a") }),
    violation: refusalMark("no"),
  });
  driver.checkpoint();
  return driver.records();
}

const golden = readGolden("refusals-v13.txt");
const records = [...golden].filter(([key]) => !(key in COMMANDS)).map(([key, value]) => ({ key, value }));

it.each(Object.entries(COMMANDS))("the command %s is read, and written in format 13", (name, command) => {
  const bytes = golden.get(name)!;
  expect(bytes[0]).toBe(13);
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(command));
  expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(bytes);
});

it("the state records are read", () => {
  const { refusals, sessions } = Machine.load(records);
  expect(refusals).toMatchObject({ isFull: true, letters: { settled: [{ after: 1, through: 2 }] } });
  expect(sessions.byClientId("c")?.will).toMatchObject({ topic: "a", refusal: "no" });
});

it("the records of the letters and of the will are written as before", () => {
  const own = (all: ReturnType<typeof written>) =>
    all.filter(({ key }) => /^(z$|s\/)/.test(key)).map(({ key, value }) => [key, Buffer.from(value)]);
  expect(own(written())).toEqual(own(records));
});
