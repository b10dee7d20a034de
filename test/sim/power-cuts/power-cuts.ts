/**
 * Simulates a single node that runs with `--durability acked`, and so does not sync every write. The node goes through
 * power cuts, kills and failed syncs, and its durability setting changes. In a power cut, each unsynced write is kept,
 * lost or partly written, independently of the others.
 *
 * This is a separate mode of the simulator, because the usual checkers assume that an applied entry is never lost.
 */
import type { Durability } from "../../../cluster/log/segment-file.ts";
import { type Core, createCore, startCore, stopCore } from "../../../src/node/core.ts";
import type { StorageSpace } from "../../../src/replica/storage.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { FileMessages, fileLog } from "../disks/file-stores.ts";
import { emptyImages, type Images, SimDisk, tagOf } from "../disks/sim-disk.ts";
import { DiskFaults } from "../faults/disk-faults.ts";
import { intercept } from "../nodes/life.ts";
import type { Host, Setting } from "../nodes/setting.ts";
import { simPorts } from "../nodes/sim-ports.ts";
import { DAY_MS, type FilesProfile, PLENTY, type Profile, profileOf } from "../profile.ts";
import type { Chance } from "../world/chance.ts";
import { Scope } from "../world/event-queue.ts";
import { SimClock } from "../world/sim-clock.ts";
import { LossChecker } from "./loss-checker.ts";
import { nextCommand, setUpCommands } from "./traffic.ts";

const STARTS = 12;
const TIMEOUT_MS = 30_000;
const DURABILITIES: readonly Durability[] = ["acked", "acked", "acked", "acked", "os", "fsync"];

const AMPLE_SPACE: StorageSpace = {
  disk: () => ({ state: "ok", freeBytes: 0, totalBytes: 0 }),
  bytesAbove: () => PLENTY,
  tightLogBytes: () => null,
  snapshotBytes: () => 0,
  sheddableBytes: () => 0,
  freeBytes: () => PLENTY,
  freeSpace: () => ({ spareBytes: PLENTY, sharedBytes: 0 }),
  leftBytes: () => null,
  refuses: () => false,
  start: async () => undefined,
  stop: async () => undefined,
};

export function powerCutProfile(chance: Chance): Profile {
  return {
    ...profileOf(chance, 1, "short", "files"),
    retentionAgeMs: DAY_MS,
    retentionBytes: PLENTY,
    topicEmptyMs: DAY_MS,
    checkpointPeriodMs: chance.pick([50, 500, 20_000]),
    retentionPeriodMs: chance.pick([50, 50, 1_000]),
    snapshotLogBytes: chance.pick([20_000, PLENTY]),
  };
}

/** One run of the node's process. */
interface Process {
  readonly core: Core;
  readonly scope: Scope;
  readonly disk: SimDisk;
  readonly faults: DiskFaults;
}

export class PowerCuts {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #checker: LossChecker;
  readonly #sizes: FilesProfile;
  #images: Images = emptyImages();

  constructor(setting: Setting) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("power cuts");
    this.#checker = new LossChecker(setting.world);
    this.#sizes = {
      logSegmentBytes: this.#chance.pick([8_192, 65_536]),
      messageSegmentBytes: this.#chance.pick([8_000, 100_000]),
      logCacheBytesMax: 0,
      recentBytesMax: 1_000,
      faultMs: 0,
      corruptionMs: 0,
    };
  }

  async run(): Promise<void> {
    const { world, profile } = this.#setting;
    const chance = this.#chance;
    for (let start = 1; start <= STARTS && world.violation === null; start += 1) {
      const node = this.#create(start, chance.pick(DURABILITIES));
      const starting = this.#nextEvent().then(() => startCore(node.core));
      if (start < STARTS && chance.of(0.2)) {
        starting.catch((error: unknown) => world.fail(`the node does not start: ${String(error)}`));
        await world.runUntil(world.nowMs + chance.between(0, 25 * profile.diskMs));
      } else if ((await this.#await("start", starting)) && (await this.#await("read", this.#inspect(node))))
        await this.#serve(node);
      node.scope.alive = false;
      const isPowerLoss = chance.of(0.75);
      world.counts.crashes += 1;
      world.fault(isPowerLoss ? "power loss of one node" : "crash at some moment");
      world.tell("n1", isPowerLoss ? "loses power" : "is killed");
      this.#images = await node.disk.afterCrash(chance, isPowerLoss);
      await world.runUntil(world.nowMs + chance.pick([1, 2_000]));
    }
  }

  /** Waits for a simulation event. Work must start inside an event, because the simulator runs pending promises only after events. */
  #nextEvent(): Promise<void> {
    return new Promise((resolve) => this.#setting.world.after(0, resolve));
  }

  /** Runs the simulation until `work` has finished, and returns whether no invariant is violated. */
  async #await(verb: string, work: Promise<unknown>): Promise<boolean> {
    const { world } = this.#setting;
    let isDone = false;
    Promise.all([work, this.#nextEvent()]).then(
      () => {
        isDone = true;
      },
      (error: unknown) => world.fail(`the node does not ${verb}: ${String(error)}`),
    );
    if (!(await world.runUntil(world.nowMs + TIMEOUT_MS, () => isDone)))
      world.fail(`the node does not ${verb} within ${TIMEOUT_MS} ms`);
    return world.violation === null;
  }

  async #inspect({ core }: Process): Promise<void> {
    const { store } = core.ports.storage;
    const { machine } = core.member.replica;
    const { head } = machine;
    const topics = { ids: Array.from(machine.topics.all(), ({ id }) => id) };
    this.#setting.world.check(
      store.trimmedThrough(topics) <= head,
      () => "retention has removed positions that new messages will take",
    );
    const messages: StoredMessage[] = [];
    for (let after = 0; after < head;) {
      const page = await store.read({ topics, after, through: head, messagesMax: 1_000, bytesMax: PLENTY });
      messages.push(...page.messages);
      after = page.next;
    }
    this.#checker.restarted(machine, messages, head);
  }

  async #serve({ core, scope, faults }: Process): Promise<void> {
    const { world } = this.#setting;
    const chance = this.#chance;
    const { machine } = core.member.replica;
    const { broker } = core.serving;
    const pass = (ms: number): Promise<boolean> => world.runUntil(world.nowMs + ms, () => !scope.alive);
    await world.runUntil(world.nowMs + TIMEOUT_MS, () => machine.clusterVersion === NEWEST_CLUSTER_VERSION);
    if (machine.alarms.size === 0)
      for (const command of setUpCommands(machine, chance)) broker.submit(command, () => undefined);
    const ending = chance.pick(["busy", "busy", "busy", "busy", "idle", "failed sync", "stop"] as const);
    if (ending === "failed sync") faults.arm("fsync fails (EIO)", chance.whole(1, 10));
    const mix = chance.pick([0, 0.1, 0.5]);
    const pauseMs = chance.pick([1, 10, 30]);
    for (let left = chance.whole(1, 60); left > 0 && scope.alive; left -= 1) {
      world.counts.publishes += 1;
      broker.submit(nextCommand(chance, world.counts.publishes, mix), () => undefined);
      await pass(chance.around(pauseMs));
    }
    if (ending === "idle") await pass(5_100);
    if (ending === "stop") await this.#await("stop", stopCore(core, []));
    this.#checker.ended(ending === "stop");
  }

  #create(incarnation: number, durability: Durability): Process {
    const { world, profile, seams } = this.#setting;
    const chance = this.#chance;
    world.counts.restarts += 1;
    world.tell("n1", `starts with --durability ${durability}`);
    const scope = new Scope();
    const clock = new SimClock(world, scope, () => 0);
    const faults = new DiskFaults(
      () => world.nowMs,
      chance,
      (fault) => world.fault(fault),
    );
    const sleep = (ms: number): Promise<void> => clock.sleep(ms);
    const wait = (): Promise<void> => sleep(chance.around(profile.diskMs));
    const mount = { files: this.#images.files, faults, scope, wait, sleep, unit: chance.unit };
    const onPacked = (): void => {
      world.counts["rounds of packing"] += 1;
    };
    const base = { mount, sizes: this.#sizes, onPacked };
    const disk = new SimDisk(this.#images, scope, wait, base);
    const log = fileLog(base, durability);
    const stores = { log: () => log, messageStore: () => new FileMessages(base, () => log.deferred.sync()) };
    const host: Host = {
      ...FOUNDER,
      setting: { ...this.#setting, seams: { ...seams, ...stores } },
      scope,
      clock,
      disk,
      incarnation,
      random: seededRandom(chance.whole(0, 2 ** 31)),
      explains: (error) => faults.explains(error),
    };
    const ports = simPorts(host, AMPLE_SPACE, {
      sender: { send: unused, close: () => undefined },
      dialer: { open: unused },
    });
    intercept(ports.lifecycle, "fail", () => (error) => {
      // A read that was pending at a power cut fails afterwards, in a process that no longer exists.
      if (!scope.alive) return;
      world.check(faults.explains(error), () => `the node stopped by itself: ${error.message}`);
      scope.alive = false;
    });
    const core = createCore(ports);
    intercept(core.serving.listener, "onEffect", (onEffect) => (effect) => {
      if (effect.kind === "append" && scope.alive)
        for (const message of effect.messages)
          this.#checker.saw(core.member.replica.machine, message, durability);
      onEffect(effect);
    });
    return { core, scope, disk, faults };
  }
}

function unused(): never {
  throw new Error("a power-cut simulation has no peers, webhooks or bridges");
}

async function nothing(): Promise<void> {}

const FOUNDER = {
  id: "1",
  arrival: "founds",
  clusterVersion: NEWEST_CLUSTER_VERSION,
  directory: {
    root: "/",
    tag: tagOf("1", 0),
    ticket: null,
    hasLog: false,
    restoredFrom: "",
    isCopy: false,
    retentionNote: "",
    keepTicket: nothing,
    keepHasRun: nothing,
    keepIsCopy: nothing,
    keepRetentionNote: nothing,
    sizeNote: "",
    keepSizeNote: nothing,
  },
  join: unused,
  onCrashPoint: () => undefined,
  onExpelled: unused,
  onDiskFailed: unused,
} satisfies Partial<Host>;
