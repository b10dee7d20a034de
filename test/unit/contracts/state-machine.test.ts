/** Runs the StateMachine contract on the replica: with in-memory stores, with on-disk stores, and with tiny message segments. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach } from "vitest";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import type { StateMachine } from "../../../cluster/state-machine.ts";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { Replica } from "../../../src/replica/applying/replica.ts";
import type { MemberStore } from "../../../src/store/member-store.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { LmdbStateStore } from "../../../src/store/state/lmdb-state-store.ts";
import type { StateStore } from "../../../src/store/state/state-store.ts";
import { MemorySnapshotStore } from "../../support/memory-snapshot-store.ts";
import { MemoryStateStore } from "../../support/memory-state-store.ts";
import { MemoryMessageStore } from "../../support/memory-store.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { describeStateMachine, type StateMachineUnderTest } from "./state-machine.contract.ts";

const cleanups: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

/** Creates replicas on the stores that `stores` opens. The previous replica is aborted as by a kill, and its files are closed. */
function replicas(
  stores: (place: "here" | "elsewhere") => { state: StateStore; messages: MemberStore },
): Pick<StateMachineUnderTest, "open" | "openElsewhere" | "command" | "texts"> {
  let here: Replica | null = null;
  const messagesOf = new Map<StateMachine, MemberStore>();
  let sequence = 0;
  const open = async (place: "here" | "elsewhere"): Promise<Replica> => {
    const { state, messages } = stores(place);
    const replica = new Replica({
      stateStore: state,
      messageStore: messages,
      onEffect: () => undefined,
      onApplied: () => undefined,
      onBroken: (error) => {
        throw error;
      },
    });
    await replica.open();
    messagesOf.set(replica, messages);
    return replica;
  };
  return {
    async open() {
      await here?.abort();
      here = await open("here");
      const opened = here;
      cleanups.push(async () => {
        if (here === opened) await opened.abort();
      });
      return here;
    },
    async openElsewhere() {
      const replica = await open("elsewhere");
      cleanups.push(() => replica.abort());
      return replica;
    },
    /** Encodes a command. Each gets a new incarnation number, so that no replica ignores it as out of sequence. */
    command(text) {
      sequence += 1;
      const encoder = new EnvelopeEncoder();
      encoder.begin("1", sequence);
      encoder.add(publishOf("t", text));
      return encoder.finish(1, sequence);
    },
    async texts(machine) {
      const messages = messagesOf.get(machine);
      if (messages === undefined) throw new Error("not one of these replicas");
      const all = { topics: { accepts: () => true }, messagesMax: 1000, bytesMax: 1_000_000 };
      const page = await messages.read({ ...all, after: 0, through: messages.lastPosition });
      return page.messages.map(({ payload }) => Buffer.from(payload).toString());
    },
  };
}

async function temporaryDirectory(): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), "jangada-replica-"));
  cleanups.push(() => rm(dir, { recursive: true, force: true }));
  return dir;
}

describeStateMachine("a replica over memory", async () => {
  const image = () => ({
    state: { entries: new Map() },
    messages: { messages: [], floors: new Map(), syncedThrough: 0 },
  });
  const images = { here: image(), elsewhere: image() };
  const made = replicas((place) => ({
    state: new MemoryStateStore(images[place].state),
    messages: new MemoryMessageStore(images[place].messages),
  }));
  return {
    ...made,
    snapshots: async () =>
      new MemorySnapshotStore({ latest: null }, (path) => MemoryMessageStore.source(path)),
  };
});

for (const segmentBytes of [1024 * 1024, 400]) {
  describeStateMachine(`a replica over the disk, segments of ${segmentBytes} bytes`, async () => {
    const [here, elsewhere, snapshotDir] = [
      await temporaryDirectory(),
      await temporaryDirectory(),
      await temporaryDirectory(),
    ];
    const dirs = { here, elsewhere };
    const made = replicas((place) => ({
      state: new LmdbStateStore({ dir: dirs[place] }),
      messages: new SegmentStore({ dir: dirs[place], segmentBytes }),
    }));
    return {
      ...made,
      async snapshots() {
        const store = new FileSnapshotStore({ dir: snapshotDir, group: 0 });
        await store.open();
        return store;
      },
    };
  });
}
