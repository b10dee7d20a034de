/** Tests that a full disk does not block the commands that free space or end something. */
import { describe, expect, test } from "vitest";
import type { Command, PublishCommand } from "../../../src/state-machine/command.ts";
import { needsDiskSpace } from "../../../src/state-machine/disk-space.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import { open } from "../state-machine/session-script.ts";
import { publishOf } from "./arbitrary-command.ts";

const OF_SESSION = { session: 1, epoch: 1 };

function publishing(...messages: Partial<OutgoingMessage>[]): Command {
  const { messages: all, ...command } = publishOf("t", "") as PublishCommand;
  return { ...command, messages: messages.flatMap((one) => all.map((message) => ({ ...message, ...one }))) };
}

describe("with a full disk", () => {
  test.each<Command>([
    { kind: "delete-topic", topic: "t" },
    { kind: "update-topic", topic: "t", retention: { bytes: 1 } },
    { kind: "close-session", withWill: true, expirySeconds: null, sentThrough: 0, ...OF_SESSION },
    { kind: "displace-session", clientId: "a", forget: true },
    { kind: "unsubscribe", filters: [], ...OF_SESSION },
    { kind: "release", packetId: 1, ...OF_SESSION },
    { kind: "progress", entries: [] },
    { kind: "node-up", mqtt: "" },
    { kind: "node-down", node: "2", incarnation: 1 },
    { kind: "admit-edge", name: "edge-a" },
    { kind: "tick" },
    { kind: "cancel-delay", topic: "t", key: "k" },
    { kind: "genesis", streamTag: "abcd" },
  ])("$kind is accepted", (command) => {
    expect(needsDiskSpace(command)).toBe(false);
  });

  test.each<Command>([
    publishOf("t", "x"),
    { kind: "create-topic", topic: "t", retention: {}, ifMissing: true },
    { kind: "subscribe", subscriptions: [], ...OF_SESSION },
    open("a"),
    delayOf("t", "k"),
  ])("$kind is refused", (command) => {
    expect(needsDiskSpace(command)).toBe(true);
  });

  test("deleting a retained message is accepted, unless the command also publishes something else", () => {
    const [empty, full] = [new Uint8Array(0), new Uint8Array(1)];
    expect(needsDiskSpace(publishing({ payload: empty, retain: true }))).toBe(false);
    expect(needsDiskSpace(publishing({ payload: empty, retain: false }))).toBe(true);
    expect(
      needsDiskSpace(publishing({ payload: empty, retain: true }, { payload: full, retain: true })),
    ).toBe(true);
  });
});
