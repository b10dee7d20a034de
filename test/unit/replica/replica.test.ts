/** Tests that the replica saves no part of an entry that fails halfway, so that the next start can apply the whole entry. */
import { beforeEach, expect, it } from "vitest";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { Replica } from "../../../src/replica/applying/replica.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { MemoryStateStore } from "../../support/memory-state-store.ts";
import { MemoryMessageStore } from "../../support/memory-store.ts";
import { documentOf, patchOf } from "../../support/patches.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { open } from "../state-machine/session-script.ts";

/** The contents of the simulated disk. */
const image = () => ({
  state: { entries: new Map() },
  messages: { messages: [], floors: new Map(), syncedThrough: 0 },
});

let disk: ReturnType<typeof image>;
let closed: string[];
/** Called when a client takes over a session. */
let onDisplaced: () => void;

beforeEach(() => {
  disk = image();
  closed = [];
  onDisplaced = () => undefined;
});

async function start(pause = async () => undefined): Promise<Replica> {
  const stateStore = new MemoryStateStore(disk.state);
  const messageStore = new MemoryMessageStore(disk.messages);
  stateStore.close = async () => void closed.push("state");
  messageStore.close = async () => void closed.push("messages");
  const replica = new Replica({
    stateStore,
    messageStore,
    onEffect: ({ kind }) => {
      if (kind === "session-displaced") onDisplaced();
    },
    onApplied: () => undefined,
    slices: { records: 2, pause },
    onBroken: () => undefined,
  });
  await replica.open();
  return replica;
}

function entry(index: number, ...commands: Command[]) {
  const encoder = new EnvelopeEncoder();
  encoder.begin("1", 1);
  for (const command of commands) encoder.add(command);
  return { index, term: 1, data: encoder.finish(index, index) };
}

it("a half-applied entry is not made durable, and is applied completely after a restart", async () => {
  const replica = await start();
  replica.apply([entry(1, publishOf("t", "x"), open("a"))]);
  await replica.checkpoint();
  const bad = entry(2, open("a"), publishOf("t", "y"));
  const failure = new Error("a listener failed");
  onDisplaced = () => {
    throw failure;
  };
  expect(() => replica.apply([bad])).toThrow(failure);
  await expect(replica.checkpoint()).rejects.toBe(failure);
  await expect(replica.pin()).rejects.toBe(failure);
  expect(replica.durableIndex).toBe(1);
  // This call simulates a shutdown that was already in progress when the entry failed.
  await expect(replica.close()).rejects.toBe(failure);
  expect(closed).toEqual(["messages", "state"]);

  onDisplaced = () => undefined;
  const again = await start();
  expect([again.appliedIndex, again.machine.head]).toEqual([1, 1]);
  again.apply([bad]);
  expect(again.machine.head).toBe(2);
});

it("a checkpoint includes the entries that are applied while it is being collected", async () => {
  const topics = Array.from({ length: 40 }, (_, nth) => `t/${nth}`);
  let index = 1;
  const replica = await start(async () => {
    index += 1;
    // In each pause of the checkpoint, change several records, including some that the checkpoint has already collected.
    const [deleted = "", ...others] = topics.slice(index % 30, (index % 30) + 4);
    const publishes = others.map((topic) => publishOf(topic, "y"));
    replica.apply([
      entry(index, ...publishes, { kind: "delete-topic", topic: deleted }, open(`c${index % 3}`)),
    ]);
  });
  replica.apply([entry(1, ...topics.map((topic) => publishOf(topic, "x")))]);
  await replica.checkpoint();
  expect(index).toBeGreaterThan(5);
  expect([replica.durableIndex, replica.replayBytes, replica.machine.changedCount]).toEqual([index, 0, 0]);
  const again = await start();
  expect([again.appliedIndex, again.machine.stateHash()]).toEqual([index, replica.machine.stateHash()]);
});

it("small patches to a large document count at the document's full size towards the next checkpoint", async () => {
  const replica = await start();
  replica.apply([
    entry(1, { kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION }, documentOf("d", 1e6)),
  ]);
  expect(replica.rest()).toBeNull();
  let rests = 0;
  for (let index = 2; index < 152; index += 1) {
    replica.apply([entry(index, patchOf("d"))]);
    const rest = replica.rest();
    if (rest !== null) rests += 1;
    await rest;
  }
  expect(rests).toBeGreaterThanOrEqual(29);
  expect(replica.durableIndex).toBeGreaterThan(100);
  expect(replica.replayBytes).toBeGreaterThan(1e6);
});
