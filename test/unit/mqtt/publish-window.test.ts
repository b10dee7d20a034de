import { describe, expect, it } from "vitest";
import type { AckType } from "../../../src/protocols/mqtt/packets/acknowledgement.ts";
import { LEVEL_3_1_1, LEVEL_5, PacketType } from "../../../src/protocols/mqtt/packets/protocol.ts";
import { Reason } from "../../../src/protocols/mqtt/packets/reason-codes.ts";
import { type PublishAck, PublishWindow } from "../../../src/protocols/mqtt/publish-window.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { collect } from "../../support/garbage.ts";

const DONE: CommandResult = { kind: "done" };
const FAILED: CommandResult = { kind: "failed", code: "disk_full" };
const PUBLISHED: CommandResult = {
  kind: "published",
  topic: "a",
  count: 1,
  firstPosition: 1,
  lastPosition: 1,
  firstOffset: 0,
  lastOffset: 0,
  timestampMs: 0,
  replayed: false,
};
const { Puback, Pubrec, Pubcomp } = PacketType;

function create(
  publishesMax = 10,
  answer: PublishAck | null | (() => PublishAck) = null,
): { window: PublishWindow; refused: [number, string][]; asked: () => number } {
  const refused: [number, string][] = [];
  let asked = 0;
  const window = new PublishWindow({
    level: answer === null ? LEVEL_3_1_1 : LEVEL_5,
    publishesMax,
    onSettled: () => {
      asked += 1;
    },
    onDeadLettered: () => undefined,
    onFailed: ({ packetId }, { code }) => {
      refused.push([packetId, code]);
      return typeof answer === "function" ? answer() : (answer ?? "refused");
    },
  });
  return { window, refused, asked: () => asked };
}

function acknowledged(window: PublishWindow): number[] {
  const bytes = window.flush().acknowledgements ?? Buffer.alloc(0);
  const ids: number[] = [];
  for (let at = 0; at < bytes.length; at += 4) {
    expect(bytes.readUInt16BE(at)).toBe(0x4002);
    ids.push(bytes.readUInt16BE(at + 2));
  }
  return ids;
}

describe("acknowledgements", () => {
  it("are sent in publish order, whatever order the publishes complete in (MQTT-4.6.0-2)", () => {
    const { window } = create();
    const [first, second, third] = [7, 8, 9].map((id) => window.open(Puback, id, 1));
    third?.(DONE);
    expect(acknowledged(window)).toEqual([]);
    first?.(DONE);
    expect(acknowledged(window)).toEqual([7]);
    second?.(DONE);
    expect(acknowledged(window)).toEqual([8, 9]);
    expect(window.isEmpty).toBe(true);
  });

  it("are not sent for a QoS 0 publish or a rejected MQTT 3.1.1 publish", () => {
    const { window, refused } = create();
    window.open(0, 0, 5)(PUBLISHED);
    window.open(Puback, 1, 6)(FAILED);
    window.open(Puback, 2, 7, "other")(PUBLISHED);
    window.open(0, 0, 8)(FAILED);
    const settled = window.flush();
    expect(settled.acknowledgements).toEqual(Buffer.from([0x40, 2, 0, 2]));
    expect([settled.messages, settled.bytes]).toEqual([2, 12]);
    expect(refused).toEqual([
      [1, "disk_full"],
      [0, "disk_full"],
    ]);
  });

  it("stay in order when the window grows beyond its initial capacity", () => {
    const { window } = create(10_000);
    const settles = Array.from({ length: 200 }, (_, i) => window.open(Puback, i + 1, 1));
    for (const settle of settles.slice(0, 50)) settle(DONE);
    expect(acknowledged(window)).toEqual(Array.from({ length: 50 }, (_, i) => i + 1));
    const more = Array.from({ length: 200 }, (_, i) => window.open(Puback, i + 201, 1));
    for (const settle of [...settles.slice(50), ...more].reverse()) settle(DONE);
    expect(acknowledged(window)).toEqual(Array.from({ length: 350 }, (_, i) => i + 51));
  });
});

describe("with QoS 2", () => {
  it("PUBREC, PUBACK and PUBCOMP are sent in the order of the packets that they answer", () => {
    const { window } = create();
    const settles = ([Pubrec, Puback, Pubcomp] as const).map((type, i) => window.open(type, i + 1, 3));
    for (const settle of settles.slice(0, 2)) settle(PUBLISHED);
    settles[2]?.(DONE);
    const { acknowledgements, messages, bytes } = window.flush();
    expect(acknowledgements?.toString("hex")).toBe("50020001" + "40020002" + "70020003");
    expect([messages, bytes]).toEqual([2, 6]);
  });

  it.each([
    ["no PUBREC", null, undefined],
    ["the same error", { reason: 0x90, reasonString: "" } as const, "5003000290".repeat(3)],
  ])("the repeats of a QoS 2 publish that then fails get %s", (_what, answer, acknowledgements) => {
    const { window } = create(10, answer);
    const first = window.open(Pubrec, 2, 3, "a");
    window.ackRepeat(2);
    window.ackRepeat(2);
    first({ kind: "failed", code: "topic_not_found" });
    expect(window.flush().acknowledgements?.toString("hex")).toBe(acknowledgements);
  });

  it("a duplicate publish is acknowledged but not counted", () => {
    const { window } = create();
    window.open(Pubrec, 1, 3)({ ...PUBLISHED, replayed: true });
    const first = window.open(Pubrec, 2, 3);
    window.ackRepeat(2);
    expect(window.flush()).toMatchObject({ acknowledgements: Buffer.from([0x50, 2, 0, 1]), messages: 0 });
    first(PUBLISHED);
    expect(window.flush().acknowledgements?.toString("hex")).toBe("50020002" + "50020002");
  });
});

describe("with MQTT 5", () => {
  it.each<[string, AckType, PublishAck, string]>([
    ["a reason", Puback, { reason: Reason.QuotaExceeded, reasonString: "" }, "4003000997"],
    [
      "a reason code and string",
      Pubrec,
      { reason: Reason.QuotaExceeded, reasonString: "no" },
      "500900099705" + "1f00026e6f",
    ],
  ])("a rejected publish is acknowledged in order, with %s", (_what, type, answer, hex) => {
    const { window } = create(10, answer);
    window.open(Puback, 8, 1)(PUBLISHED);
    window.open(type, 9, 1)(FAILED);
    window.open(Puback, 10, 1)(PUBLISHED);
    const { acknowledgements, messages } = window.flush();
    expect(acknowledgements?.toString("hex")).toBe(`40020008${hex}4002000a`);
    expect(messages).toBe(2);
  });
});

it("sent acknowledgements are garbage collected even if the window is never empty", async () => {
  const given: WeakRef<PublishAck>[] = [];
  const { window } = create(10, () => {
    const answer = { reason: Reason.QuotaExceeded, reasonString: "" };
    given.push(new WeakRef(answer));
    return answer;
  });
  let settle = window.open(Puback, 1, 1);
  for (let id = 2; id <= 100; id += 1) {
    const next = window.open(Puback, id, 1);
    settle(FAILED);
    expect(window.flush().acknowledgements).toHaveLength(5);
    settle = next;
  }
  // A WeakRef keeps its target alive until the current job of the event loop ends.
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  expect(given.filter((answer) => answer.deref() !== undefined)).toHaveLength(0);
  expect(window.isEmpty).toBe(false);
});

describe("the window of a client's unacknowledged publishes", () => {
  it("is full at its message limit, and has capacity again at half of it", () => {
    const { window } = create(4);
    const settles = [1, 2, 3, 4].map((id) => window.open(Puback, id, 0));
    expect([window.isFull, window.hasCapacity]).toEqual([true, false]);
    settles[0]?.(DONE);
    window.flush();
    expect([window.isFull, window.hasCapacity]).toEqual([false, false]);
    settles[1]?.(DONE);
    window.flush();
    expect(window.hasCapacity).toBe(true);
  });
});

it("the publish window asks to send its acknowledgements when a publish completes", () => {
  const { window, asked } = create();
  const settle = window.open(Puback, 1, 1);
  expect(asked()).toBe(0);
  settle(FAILED);
  expect(asked()).toBe(1);
});
