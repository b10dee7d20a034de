/**
 * Tests a process crash that is followed by a power loss during the next start. No data may be lost, so that start must
 * not delete a file while relying on a directory change that is not synced yet. The crash is tried at every disk call,
 * and the power loss at a sample of the calls.
 */

import { describe, expect, it } from "vitest";
import type { StoreMark } from "../../../src/store/message-store.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { MountedDisk } from "../../sim/disks/sim-file-ports.ts";
import { SimFiles } from "../../sim/disks/sim-files.ts";
import { soundMount } from "../../sim/disks/sound-mount.ts";
import { Chance } from "../../sim/world/chance.ts";
import { sample } from "../../support/effort.ts";
import { EMPTY_MARK, policy, readAll, Stream, show, topicOf } from "../contracts/message-store.stream.ts";

const DIR = "/d";

class Died extends Error {}

/** One run of the store, on a disk that fails after a given number of calls. */
class Life {
  readonly store: SegmentStore;
  #callsLeft: number;

  constructor(files: SimFiles, chance: Chance, callsLeft = Number.POSITIVE_INFINITY) {
    this.#callsLeft = callsLeft;
    const mount = soundMount(files, chance);
    const outcome = mount.faults.outcome.bind(mount.faults);
    mount.faults.outcome = (call) => {
      if (this.#callsLeft <= 0) throw new Died("this life is over");
      this.#callsLeft -= 1;
      return outcome(call);
    };
    this.store = new SegmentStore({
      dir: DIR,
      disk: new MountedDisk(mount),
      segmentBytes: 300,
      recentBytesMax: 0,
    });
  }

  /** Whether the task finished before the disk calls ran out. */
  async survives(task: () => Promise<unknown>): Promise<boolean> {
    try {
      await task();
      return true;
    } catch (error) {
      if (this.#callsLeft > 0) throw error;
      return false;
    }
  }
}

/** What a run is known to have stored: the store position of its last checkpoint, and the messages written so far. */
interface Known {
  readonly mark: StoreMark;
  readonly stream: Stream;
}

async function disk(chance: Chance): Promise<{ readonly files: SimFiles; readonly known: Known }> {
  const files = new SimFiles();
  files.makeDirectory(DIR, true);
  const { store } = new Life(files, chance);
  await store.open(EMPTY_MARK, topicOf);
  const stream = new Stream();
  let mark = EMPTY_MARK;
  for (let i = 0; i < 3; i += 1) {
    store.append(stream.batch(1, 2));
    mark = await store.sync();
  }
  await store.close();
  return { files, known: { mark, stream } };
}

/** Checks that the store has every message up to the checkpoint, except the oldest ones that retention may have removed. */
async function check(
  files: SimFiles,
  chance: Chance,
  { mark, stream }: Known,
  trimmedMax: number,
): Promise<void> {
  const { store } = new Life(files, chance);
  await store.open(mark, topicOf);
  expect(store.lastPosition).toBe(mark.position);
  const found = (await readAll(store)).messages.map(show);
  const all = stream.all.slice(0, mark.position).map(show);
  expect(found).toEqual(all.slice(all.length - found.length));
  expect(all.length - found.length).toBeLessThanOrEqual(trimmedMax);
  await store.close();
}

/**
 * Runs `task` many times, crashing it at each disk call in turn. After each crash, the next start loses power at a disk
 * call; every `stride`th call is tried. `task` must pass each checkpoint that it takes to `tell`. If a start succeeds,
 * it appends more messages and takes a new checkpoint.
 */
async function everyPair(
  seed: number,
  task: (life: Life, known: Known, tell: (known: Known) => void) => Promise<unknown>,
  trimmedMax: number,
  stride: number,
): Promise<number> {
  let pairs = 0;
  for (let first = 1, isWhole = false; !isWhole; first += 1) {
    for (let second = 1 + (first % stride), isOpen = false; !isOpen; second += stride) {
      const chance = new Chance(seed + first * 1_000 + second);
      const { files, known: before } = await disk(chance);
      let known = before;
      const dying = new Life(files, chance, first);
      isWhole = await dying.survives(() =>
        task(dying, before, (news) => {
          known = news;
        }),
      );
      files.crash(chance, false);
      const starting = new Life(files, chance, second);
      isOpen = await starting.survives(async () => {
        await starting.store.open(known.mark, topicOf);
        const { stream, mark } = known;
        stream.batch(1, 2, 3);
        starting.store.append(stream.from(mark.position));
        known = { stream, mark: await starting.store.sync() };
      });
      files.crash(chance, true);
      await check(files, chance, known, trimmedMax);
      pairs += 1;
    }
  }
  return pairs;
}

/** Each test has hundreds of runs, which take a minute on a busy machine. */
const PATIENCE = { timeout: 240_000 };

describe("a crash followed by a power loss during the next start", PATIENCE, () => {
  it("loses nothing while a snapshot is being installed", async () => {
    const chance = new Chance(1);
    const source = await disk(chance);
    const reader = new Life(source.files, chance);
    await reader.store.open(source.known.mark, topicOf);
    reader.store.append(source.known.stream.batch(3, 3, 3));
    const mark = await reader.store.sync();
    const given = reader.store.files(mark);
    const count = mark.position;
    const pairs = await everyPair(
      0,
      async (life, { mark: old }, tell) => {
        await life.store.open(old, topicOf);
        await life.store.replace(given, async (name, offset, length) => {
          const bytes = Buffer.alloc(length);
          const { path } = given.find((file) => file.name === name)!;
          return bytes.subarray(0, source.files.file(path).read(bytes, offset));
        });
        const stream = new Stream();
        for (const { topic } of source.known.stream.all.slice(0, count)) stream.batch(topic.id);
        tell({ mark, stream });
        await life.store.open(mark, topicOf);
      },
      0,
      sample(20, 5),
    );
    expect(pairs).toBeGreaterThan(sample(75, 300));
  });

  it("leaves the store consistent while retention removes old messages", async () => {
    const pairs = await everyPair(
      1_000_000,
      async (life, { mark, stream }, tell) => {
        await life.store.open(mark, topicOf);
        for (const bytesMax of [400, 100]) {
          await life.store.retain(policy({ bytesMax }));
          life.store.append(stream.batch(1, 2));
          tell({ stream, mark: await life.store.sync() });
        }
      },
      Number.POSITIVE_INFINITY,
      sample(8, 2),
    );
    expect(pairs).toBeGreaterThan(sample(75, 300));
  });
});
