/** Tests the state machine's part in the dead letters of refused publishes. */
import { describe, expect, it } from "vitest";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { originalOf } from "../../../src/state-machine/dead-letters/letter-format.ts";
import { createMessage } from "../../../src/state-machine/message.ts";
import {
  buildMessageProperties,
  readMessageProperties,
} from "../../../src/state-machine/message-properties.ts";
import { clientPublisher } from "../../../src/state-machine/publisher.ts";
import { refusedMessageOf, unfitMessage } from "../../../src/state-machine/refusals/refused-letter.ts";
import { refusalMark } from "../../../src/state-machine/schemas/commands.ts";
import { change, grant, user } from "../access/changes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import { appended, Driver } from "../state-machine/driver.ts";
import { close, open, willOf } from "../state-machine/session-script.ts";
import { by, withUsers } from "../state-machine/user-script.ts";

const LETTERS = "$dead/$schema";
const actor = { revision: 0, identity: OPEN_IDENTITY };

function at(clusterVersion: number): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion });
  return driver;
}

const topicsOf = (driver: Driver, ...commands: Command[]) =>
  appended(driver.apply(...commands)).map(({ topic }) => topic.name);

describe.each([
  [12, []],
  [13, [LETTERS]],
])("at cluster version %i, the letters %j come of", (version, topics) => {
  it("an invalid will when it is due, also after a restart", () => {
    const driver = at(version);
    expect(topicsOf(driver, { ...open("c", { will: willOf("a") }), violation: refusalMark("no") })).toEqual(
      [],
    );
    driver.checkpoint();
    driver.restart();
    expect(topicsOf(driver, close(1, 1, { withWill: true }))).toEqual(topics);
  });

  it("a delayed message whose topic was deleted while it waited", () => {
    const driver = at(version);
    driver.apply({ kind: "create-topic", topic: "a", retention: {}, ifMissing: false });
    driver.apply(
      { ...delayOf("a", "k", { autoCreate: false }), actor },
      { kind: "delete-topic", topic: "a" },
    );
    driver.timeMs += 2_000;
    expect(topicsOf(driver, { kind: "tick" })).toEqual(topics);
  });
});

it("an invalid will leaves no letter after a normal disconnect", () => {
  const connect = { ...open("c", { will: willOf("a") }), violation: refusalMark("no") };
  expect(topicsOf(at(13), connect, close(1, 1))).toEqual([]);
});

it("a letter keeps its obstacle and its own properties, also if these are as long as they may be", () => {
  const userProperties = [["long", "x".repeat(limits.messagePropertiesBytesMax - 20)] as const];
  const properties = buildMessageProperties({ ...readMessageProperties(new Uint8Array()), userProperties });
  const message = unfitMessage(createMessage({ payload: Buffer.alloc(2_000), properties, qos: 2 }), true);
  const driver = at(13);
  const command = { ...publishOf("a", "x"), messages: [message], actor, violation: refusalMark("no") };
  const [letter] = appended(driver.apply(command));
  const refused = refusedMessageOf(originalOf(letter!, driver.machine.calendar).message);
  expect(refused).toMatchObject({ obstacle: expect.stringContaining("too large"), message: { qos: 2 } });
  expect(readMessageProperties(refused.message.properties).userProperties).toEqual(userProperties);
});

it("a failed condition leaves no letter", () => {
  const write = { ...publishOf("a", "x"), expirySeconds: null };
  const conditions = [{ topic: "a", versions: null, isNegated: false }];
  const command = {
    kind: "transaction",
    conditions,
    writes: [write],
    done: [],
    idempotency: null,
    clientId: "",
  };
  expect(topicsOf(at(13), { ...command, actor, cannotBeTold: true } as Command)).toEqual([]);
});

describe("with users,", () => {
  const refused = (user: string, bytes = 1) =>
    by(user, { ...publishOf("a", "x".repeat(bytes)), violation: refusalMark("no") });
  function withLetter() {
    const driver = withUsers();
    driver.recordsPublishers = true;
    const [{ position, topic }] = appended(driver.apply(refused("ana"))) as [
      ReturnType<typeof appended>[number],
    ];
    return { driver, place: { after: 0, position, topicId: topic.id } };
  }

  it("a full backlog drops only the letters of a client that keeps sending", () => {
    const { driver } = withLetter();
    driver.apply({ kind: "mark-refusals", isFull: true });
    expect(topicsOf(driver, ...Array(10).fill(refused("greedy", 100_000)))).toHaveLength(2);
    driver.checkpoint();
    driver.restart();
    expect([refused("greedy", 100_000), refused("ana")].map((command) => topicsOf(driver, command))).toEqual([
      [],
      [LETTERS],
    ]);
    expect(driver.machine.refusals.dropped).toBe(9);
  });

  it("a device that always has a new name leaves room for the letters of others", () => {
    const { driver } = withLetter();
    driver.apply({ kind: "mark-refusals", isFull: true });
    const admit = (name: string, topic: string): boolean =>
      topicsOf(driver, by(name, { ...publishOf(topic, "x"), violation: refusalMark("no") })).length > 0;
    const names = Array.from({ length: 2_000 }, (_, at) => `random-${at}`);
    expect(names.filter((name) => admit(name, "broken"))).toHaveLength(100);
    driver.checkpoint();
    driver.restart();
    expect([admit("another", "broken"), admit("sensor", "room")]).toEqual([false, true]);
  });

  it("a change of the access rules on its way does not cost a publish to an invalid topic its letter", () => {
    const driver = withUsers();
    const publish = by("ana", { ...publishOf("$aws/x", "x"), violation: refusalMark("no") });
    const other = change(user("other"));
    expect(topicsOf(driver, other, { ...publish, cannotBeTold: true })).toEqual([LETTERS]);
  });

  it("the letters of a removed user cannot be redriven with the grants of all users", () => {
    const driver = withUsers();
    driver.apply(change(grant("@users", "write", "#")), change({ op: "remove-user", name: "ana" }));
    expect(driver.machine.forbiddenUser(clientPublisher("ana", ""), "a")).toBe("ana");
  });

  it.each([
    { op: "revoke", to: "ana", right: "write", filter: "#" },
    { op: "deny", to: "ana", right: "write", filter: "a" },
    { op: "set-user", name: "ana", blocked: true },
    { op: "remove-user", name: "ana" },
  ] as const)("a redrive that is on its way fails after $op", (change) => {
    const { driver, place } = withLetter();
    const redrive: Command = {
      ...{
        kind: "redrive-refused",
        place,
        topic: "a",
        autoCreate: true,
        publisher: clientPublisher("ana", ""),
      },
      message: createMessage({ payload: Buffer.from("x") }),
      actor: { revision: 1, identity: { ...OPEN_IDENTITY, by: "local" } },
    };
    expect(driver.machine.forbiddenUser(clientPublisher("ana", ""), "a")).toBeNull();
    expect(topicsOf(driver, { kind: "change-access", changes: [change] }, redrive)).toEqual([]);
    expect(driver.machine.refusals.letters.isDead(place.position)).toBe(true);
  });
});
