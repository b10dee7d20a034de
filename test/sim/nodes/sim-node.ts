/** A simulated node. It keeps its disk across restarts, and starts a new process (`MemberLife`) for each, until the node is removed. */

import { CRASH_POINTS, type CrashPoint } from "../../../cluster/ready-loop.ts";
import type { Clock } from "../../../src/base/runtime/clock.ts";
import type { ClusterControl, JoinTicket, NewMember } from "../../../src/replica/cluster-control.ts";
import {
  NEWEST_CLUSTER_VERSION,
  OLDEST_SERVING_VERSION,
} from "../../../src/state-machine/cluster-version.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { inspect } from "../checkers/inspect.ts";
import { type FileBase, GROUP_DIRECTORY, MESSAGE_DIRECTORY } from "../disks/file-stores.ts";
import { emptyImages, type Images, SimDisk, tagOf } from "../disks/sim-disk.ts";
import { SimSpace } from "../disks/sim-space.ts";
import { type Damage, damageSomewhere, isPacked } from "../faults/damage.ts";
import { codeOf, DiskFaults } from "../faults/disk-faults.ts";
import type { FaultKind } from "../faults/fault-kind.ts";
import { DirectoryCopies } from "../replacement/directory-copies.ts";
import type { Chance } from "../world/chance.ts";
import { Scope } from "../world/event-queue.ts";
import { SimClock } from "../world/sim-clock.ts";
import { Crashed } from "../world/world.ts";
import { MemberLife } from "./member-life.ts";
import type { Arrival, Host, Setting } from "./setting.ts";

/** The error codes with which a node reports corrupt data. */
const DAMAGED = /^(log|snapshot|store)_corrupt$/;

/** The data that is missing at a restart: nothing, the state store, or both the state store and the messages. The log is never lost. */
export type Loss = "nothing" | "state" | "state and messages";

export interface SimNodeOptions {
  readonly id: string;
  readonly setting: Setting;
  readonly arrival: Arrival;
  /** The identity of the new data directory, for a member that has replaced itself. */
  readonly assigned?: { readonly tag: string; readonly ticket: JoinTicket } | undefined;
  /** Returns a node that currently serves, to send the join request to. */
  readonly door: () => ClusterControl | null;
  /** Called when the node has stopped because its data is corrupt. */
  readonly onDamaged: (node: SimNode) => void;
  /** Called when the node learns that it is no longer a member. */
  readonly onRetired: () => void;
  readonly onServes: (life: MemberLife) => void;
  readonly onLifeEnded: (node: SimNode, life: MemberLife, isPowerLoss: boolean) => void;
}

export class SimNode {
  readonly id: string;
  life: MemberLife | null = null;
  /** The planned crash, if any. `point` names a place in the product's code, and the node crashes after reaching it `passings` more times. */
  armed: { readonly point: CrashPoint; passings: number } | null = null;
  wallOffsetMs = 0;
  /** The clock of the latest start. */
  clock: SimClock | null = null;
  /** The node is not restarted before this time. */
  downUntilMs = 0;
  /** Why the node stopped permanently, or `null` while it believes that it is a member. */
  retired: string | null = null;
  /** The number of disks that the node has lost. Each new disk gives it a new identity. */
  generation = 0;
  /** How the node entered the cluster. This changes when a learner is promoted. */
  arrival: Arrival;
  readonly copies = new DirectoryCopies();
  readonly #options: SimNodeOptions;
  readonly #chance: Chance;
  readonly #space: SimSpace;
  #images: Images = emptyImages();
  #lastDisk: SimDisk | null = null;
  /** The disk faults of the current process, or `null` without a process or without file stores. */
  faults: DiskFaults | null = null;
  /** The corruption that was injected into the disk and has not been repaired. */
  damage: Damage | null = null;
  /** Whether the last process ended with a power loss. */
  #isPowerLost = false;
  #ticket: JoinTicket | null = null;
  #retentionNote = "";
  #sizeNote = "";
  #isBusy = false;
  #lives = 0;
  /** The newest cluster version of the build that the next start uses, and of the build that the last start used. */
  #installedVersion: number;
  #startedVersion = 0;

  constructor(options: SimNodeOptions) {
    this.id = options.id;
    this.arrival = options.arrival;
    this.#options = options;
    this.#ticket = options.assigned?.ticket ?? null;
    this.#chance = options.setting.world.chance.stream(`node ${options.id}`);
    const restart = (): void => this.crash("with a full disk");
    this.#space = new SimSpace(options.setting, this.id, restart);
    const isOld = options.setting.profile.hasOldBuilds && options.arrival === "founds";
    this.#installedVersion = isOld ? OLDEST_SERVING_VERSION : NEWEST_CLUSTER_VERSION;
  }

  /** Whether the node is neither running, starting nor stopping. */
  get isDown(): boolean {
    return this.life === null && !this.#isBusy;
  }

  get isServing(): boolean {
    return this.life?.isServing === true && !this.#isBusy;
  }

  get tag(): string {
    const assigned = this.generation === 0 ? this.#options.assigned : undefined;
    return assigned?.tag ?? tagOf(this.id, this.generation);
  }

  /** Kills the process. With `isPowerLoss` the machine fails too, and only synced data is certain to survive. */
  crash(how: string, kind: FaultKind = "crash at some moment", isPowerLoss = this.#chance.of(0.5)): void {
    const { life } = this;
    if (life === null) return;
    const { world } = this.#options.setting;
    world.counts.crashes += 1;
    world.fault(kind);
    this.#tell(`crash ${how}`);
    this.#end(life, isPowerLoss);
  }

  setClock(offsetMs: number): void {
    const { world, history } = this.#options.setting;
    this.wallOffsetMs = offsetMs;
    history.time.wallIs(this.id, offsetMs);
    world.fault("wall clock jump");
    this.#tell(`its wall clock is wrong by ${offsetMs} ms`);
  }

  /** Installs the newest build, and restarts the node if it serves with an old one. */
  upgrade(): void {
    this.#installedVersion = NEWEST_CLUSTER_VERSION;
    if (this.#startedVersion === NEWEST_CLUSTER_VERSION) return;
    this.#tell("gets the newest build");
    void this.stop();
  }

  /** Crashes the node and replaces its disk with an empty one. */
  wipe(): void {
    this.#options.setting.world.counts.wipes += 1;
    this.crash("and loses its disk", "disk wiped");
    this.#images = emptyImages();
    this.#lastDisk = null;
    this.damage = null;
    this.#ticket = null;
    this.#retentionNote = "";
    this.#sizeNote = "";
    this.generation += 1;
  }

  /** Restarts a node that has stopped permanently, as an operator might by mistake. */
  async revive(): Promise<void> {
    this.retired = null;
    await this.start();
  }

  /** Starts the node if it is down. Afterwards the node is serving, has crashed or has stopped permanently, or the run has failed. */
  async start(loss: Loss = "nothing"): Promise<void> {
    if (!this.isDown || this.retired !== null) return;
    const { setting } = this.#options;
    this.#isBusy = true;
    if (this.#lastDisk !== null)
      this.#images = await this.#lastDisk.afterCrash(this.#chance, this.#isPowerLost);
    this.#images = this.copies.beforeStart(this.#images, setting.world, this.id);
    if (loss !== "nothing") this.#lose(loss);
    this.#tell(`starts${loss === "nothing" ? "" : ` without its ${loss}`}`);
    setting.world.counts.restarts += 1;
    const life = this.#createLife();
    this.life = life;
    this.#isBusy = false;
    try {
      await life.start();
    } catch (error) {
      if (life.scope.alive && !(error instanceof Crashed)) this.#doesNotStart(life, error);
      return;
    }
    if (!life.scope.alive) return;
    this.#tell(`serves, applied ${life.replica.appliedIndex}, head ${life.store.lastPosition}`);
    // A node that has lost its disk must not serve, unless the cluster never recorded the identifier of the old disk.
    const known = setting.history.tags.get(this.id) ?? this.tag;
    setting.world.check(known === this.tag, () => `node ${this.id} serves, though it lost its disk`);
    this.#options.onServes(life);
    await this.inspect();
  }

  /** Runs the checks of inspect.ts, unless the node is not serving. */
  async inspect(): Promise<void> {
    const { life } = this;
    const { setting } = this.#options;
    if (life === null || !this.isServing) return;
    const { restores } = life;
    try {
      await inspect(setting, this.id, life);
    } catch (error) {
      // A node that has begun to stop may close its store during the read.
      if (life.scope.alive && this.isServing && !this.#explains(error) && life.restores === restores)
        setting.world.fail(`node ${this.id} cannot read: ${String(error)}`);
    }
  }

  /** Stops the node cleanly, as SIGTERM does. In a cluster, a leader transfers leadership first. */
  async stop(): Promise<void> {
    const { life } = this;
    if (life === null || !this.isServing) return;
    this.#isBusy = true;
    this.#tell("stops");
    const { world } = this.#options.setting;
    if (!world.isCalm) world.fault("clean stop");
    try {
      await life.stop();
    } catch (error) {
      if (life.scope.alive) this.#doesNotStop(life, error);
      return;
    }
    // The process may have crashed meanwhile, and another may have started.
    if (!life.scope.alive) return;
    this.#isBusy = false;
    this.#tell("stopped");
    this.#end(life);
  }

  /** Returns whether an injected disk fault or corruption explains the error. */
  #explains(error: unknown): boolean {
    // A read that timed out waiting for a repair wraps the original error.
    if (error instanceof Error && codeOf(error) === "not_ready") return this.#explains(error.cause);
    return this.faults?.explains(error) === true || this.#isOfDamage(error);
  }

  #isOfDamage(error: unknown): boolean {
    return this.damage !== null && DAMAGED.test(codeOf(error));
  }

  /** Corrupts a random file of the node, and returns whether it did. */
  damageDisk(chance: Chance): boolean {
    const { world, profile, history } = this.#options.setting;
    this.damage = damageSomewhere(this.#images.files, chance, profile.hasRules);
    if (this.damage === null) return false;
    world.fault(this.damage.kind);
    if (/messages\/\d+\.seg/.test(this.damage.text)) history.losses.messageFileDamaged(this.id);
    this.#tell(`${this.damage.kind}: ${this.damage.text}`);
    return true;
  }

  #tell(what: string): void {
    this.#options.setting.world.tell(`n${this.id}`, what);
  }

  #doesNotStart(life: MemberLife, error: unknown): void {
    if (isRefusedForGood(error)) {
      this.#expelled(life, codeOf(error));
      return;
    }
    if (this.#explains(error)) {
      this.#diskFailed(life, error);
      return;
    }
    this.#options.setting.world.fail(`node ${this.id} does not start: ${String(error)}`);
  }

  #doesNotStop(life: MemberLife, error: unknown): void {
    if (this.#explains(error)) this.#diskFailed(life, error);
    else this.#options.setting.world.fail(`node ${this.id} does not stop: ${String(error)}`);
  }

  /** Handles a stop caused by a disk error. The process runs on briefly, and must do no harm meanwhile. */
  #diskFailed(life: MemberLife, error: unknown): void {
    const { world } = this.#options.setting;
    this.#tell(`stops: ${String(error)}`);
    life.isServing = false;
    const isOfDamage = this.#isOfDamage(error);
    world.fault(isOfDamage ? "damage detected" : "node stops by a disk error");
    const end = (): void => {
      if (this.life !== life) return;
      this.#end(life);
      // An operator who reads the error removes the node and adds a replacement.
      if (isOfDamage) this.#options.onDamaged(this);
    };
    world.after(this.#chance.between(0, 20), end, life.scope);
  }

  /** Handles a node that stops because it is no longer a member, and checks that this is true. Its process runs on briefly. */
  #expelled(life: MemberLife, code: string): void {
    const { world, history } = this.#options.setting;
    this.#tell(`stops for good: ${code}`);
    this.retired = code;
    this.#options.onRetired();
    world.after(
      this.#chance.between(0, 20),
      () => {
        const hasLostData = code === "member_outdated" ? this.copies.isCopy : this.generation > 0;
        const isTrue = code === "member_removed" ? history.removed.has(this.id) : hasLostData;
        world.check(isTrue, () => `node ${this.id} stops by itself and says ${code}`);
        if (this.life === life) this.#end(life);
      },
      life.scope,
    );
  }

  #end(life: MemberLife, isPowerLoss = this.#chance.of(0.5)): void {
    const { world, profile } = this.#options.setting;
    this.#isPowerLost = isPowerLoss;
    if (isPowerLoss && profile.files !== null && !world.isCalm) world.fault("power loss of one node");
    life.scope.alive = false;
    life.isServing = false;
    life.takesEdges = false;
    this.life = null;
    this.faults = null;
    this.armed = null;
    this.#isBusy = false;
    this.#options.onLifeEnded(this, life, isPowerLoss);
  }

  #lose(loss: Exclude<Loss, "nothing">): void {
    const { world } = this.#options.setting;
    world.counts.restores += 1;
    world.fault(loss === "state" ? "state lost" : "state and messages lost");
    const { messages, staged } = emptyImages();
    this.#images = { ...this.#images, state: { entries: new Map() } };
    if (loss === "state") return;
    this.#images = { ...this.#images, messages, staged };
    // A node that has not created its directories yet has nothing to lose.
    if (this.#images.files.find(MESSAGE_DIRECTORY) === undefined) return;
    this.#images.files.removeTree(MESSAGE_DIRECTORY);
    this.#images.files.syncDirectory(GROUP_DIRECTORY);
  }

  #createLife(): MemberLife {
    const { setting } = this.#options;
    const { world, profile } = setting;
    const chance = this.#chance;
    const scope = new Scope();
    const clock = new SimClock(world, scope, () => this.wallOffsetMs);
    this.clock = clock;
    const wait = (): Promise<void> => {
      const isSlow = !world.isCalm && chance.of(profile.diskSlowChance);
      if (isSlow) world.fault("slow disk call");
      return clock.sleep(isSlow ? chance.between(20, 150) : chance.around(profile.diskMs));
    };
    const random = seededRandom(chance.whole(0, 2 ** 31));
    const base = this.#fileBase(scope, clock, wait);
    this.faults = base?.mount.faults ?? null;
    const disk = new SimDisk(this.#images, scope, wait, base);
    this.#lastDisk = disk;
    this.#lives += 1;
    this.#startedVersion = this.#installedVersion;
    const host: Host = {
      id: this.id,
      setting,
      scope,
      clock,
      disk,
      directory: this.#directory(wait),
      arrival: this.arrival,
      random,
      incarnation: this.#lives,
      clusterVersion: this.#startedVersion,
      join: (member) => join(member, this.#options.door, clock),
      onCrashPoint: (point) => this.#passed(point, scope),
      onExpelled: (code) => this.#expelled(life, code),
      explains: (error) => this.#explains(error),
      onDiskFailed: (error) => this.#diskFailed(life, error),
    };
    const life: MemberLife = new MemberLife(host, (made) => this.#space.of(made));
    return life;
  }

  #fileBase(scope: Scope, clock: SimClock, usualWait: () => Promise<void>): FileBase | null {
    const { world, profile } = this.#options.setting;
    if (profile.files === null) return null;
    const { files } = this.#images;
    const faults = new DiskFaults(
      () => world.nowMs,
      this.#chance,
      (fault, call) => {
        world.fault(fault);
        this.#tell(`its disk: ${fault}, ${call}`);
      },
    );
    const sleep = (ms: number): Promise<void> => clock.sleep(ms);
    const wait = async (): Promise<void> => {
      if (faults.waitMs > 0) await sleep(faults.waitMs);
      return usualWait();
    };
    const onPacked = (): void => {
      world.counts["rounds of packing"] += 1;
    };
    return {
      mount: { files, faults, scope, wait, sleep, unit: this.#chance.unit },
      sizes: profile.files,
      onPacked,
      onRepaired: (path) => {
        if (!scope.alive || path !== this.damage?.packedPath || files.find(path) === undefined) return;
        world.fault("lost packed file repaired");
        world.check(
          isPacked(files, path),
          () => `retention: node ${this.id} repairs ${path} unpacked, which takes the room of other messages`,
        );
      },
      onRoundGivenUp: () => {
        if (scope.alive) world.fail(`retention: damage stops a whole round at node ${this.id}`);
      },
    };
  }

  /** Simulates node.json, the file that holds a data directory's identity. `wait` simulates the time that a write takes. */
  #directory(wait: () => Promise<void>): Host["directory"] {
    return {
      root: "/",
      tag: this.tag,
      ticket: this.#ticket,
      hasLog: false,
      restoredFrom: "",
      isCopy: this.copies.isCopy,
      keepTicket: async (ticket) => {
        this.#ticket = ticket;
      },
      keepHasRun: async () => undefined,
      keepIsCopy: async (isCopy) => {
        await wait();
        this.copies.isCopy = isCopy;
      },
      retentionNote: this.#retentionNote,
      keepRetentionNote: async (text) => {
        this.#retentionNote = text;
      },
      sizeNote: this.#sizeNote,
      keepSizeNote: async (text) => {
        this.#sizeNote = text;
      },
    };
  }

  #passed(point: CrashPoint, scope: Scope): void {
    if (!scope.alive) throw new Crashed();
    const { armed } = this;
    if (armed === null || armed.point !== point) return;
    armed.passings -= 1;
    if (armed.passings > 0) return;
    this.crash(`at "${point}"`, "crash at a named point");
    throw new Crashed();
  }

  /** Plans a crash at one of the named places in the product's code (`CrashPoint`). It happens on one of the next few visits there. */
  arm(chance: Chance): void {
    const point = chance.pick(CRASH_POINTS);
    const isRare = point === "compacted" || point.startsWith("snapshot");
    this.armed = { point, passings: isRare ? 1 : chance.whole(1, 4) };
  }
}

const JOIN_PATIENCE_MS = 1_500;
const JOIN_PAUSE_MS = 50;

/**
 * Sends a join request to members until one accepts it, as src/node/join.ts does over HTTP. `door` returns a serving
 * node. Rejects with `member_exists` or `member_removed`.
 */
async function join(
  member: NewMember,
  door: () => ClusterControl | null,
  clock: SimClock,
): Promise<JoinTicket> {
  for (;;) {
    const asked = door()?.addMember(member).catch(unlessFinal);
    const ticket = asked === undefined ? null : await within(clock, JOIN_PATIENCE_MS, asked);
    if (ticket !== null) return ticket;
    await clock.sleep(JOIN_PAUSE_MS);
  }
}

/** Returns whether the error means that the cluster refuses this node's id permanently. */
function isRefusedForGood(error: unknown): boolean {
  return /^member_(exists|removed)$/.test(codeOf(error));
}

function unlessFinal(error: unknown): null {
  if (isRefusedForGood(error)) throw error;
  return null;
}

/** Waits for `work`, or resolves with `null` after `ms`, because the other node may be dead. It never resolves if the caller has died. */
function within<Result>(clock: Clock, ms: number, work: Promise<Result>): Promise<Result | null> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(ms, () => resolve(null));
    const heard = (task: () => void): void => {
      cancel();
      clock.soon(task);
    };
    work.then(
      (result) => heard(() => resolve(result)),
      (error: unknown) => heard(() => reject(error)),
    );
  });
}
