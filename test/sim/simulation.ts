/** Runs one seed: a fault phase, a recovery, idle periods and one more restart. Every invariant must hold throughout. */

import { setImmediate as nextTurn } from "node:timers/promises";
import { isEdge } from "../../src/state-machine/effects.ts";
import { SimAdministrator } from "./access/sim-administrator.ts";
import { ROLES, SimUser } from "./access/sim-user.ts";
import { Fleet } from "./alarms/fleet.ts";
import { commitsBesideBlackHole } from "./black-holes/healthy-majority.ts";
import { BridgeOperator } from "./bridge/bridge-operator.ts";
import { OtherBroker } from "./bridge/other-broker.ts";
import { History } from "./checkers/history.ts";
import { inspect } from "./checkers/inspect.ts";
import { ALARMS, Ledger } from "./checkers/ledger.ts";
import { Publisher } from "./clients/publisher.ts";
import { Reader } from "./clients/reader.ts";
import { Roamer } from "./clients/roamer.ts";
import { SessionClient } from "./clients/session-client.ts";
import { SimSubscriber } from "./clients/subscriber.ts";
import { SimEndpoint } from "./consumers/sim-endpoint.ts";
import { SimOperator } from "./consumers/sim-operator.ts";
import { SimWorker } from "./consumers/sim-worker.ts";
import { SimDelayer } from "./delays/sim-delayer.ts";
import { type Seams, SOUND } from "./disks/seams.ts";
import { changesMember } from "./edges/change-of-member.ts";
import { Device } from "./edges/device.ts";
import { EdgeNemesis } from "./edges/edge-nemesis.ts";
import { Edges } from "./edges/edges.ts";
import type { FaultCounts } from "./faults/fault-kind.ts";
import { Nemesis } from "./faults/nemesis.ts";
import { Strokes } from "./faults/strokes.ts";
import { Lulls } from "./idle-periods/lulls.ts";
import { Group } from "./nodes/group.ts";
import type { Life } from "./nodes/life.ts";
import type { Setting } from "./nodes/setting.ts";
import type { SimNode } from "./nodes/sim-node.ts";
import { isUpgraded, upgradeUnderFaults } from "./nodes/upgrade.ts";
import { Mover } from "./order/mover.ts";
import { Writer } from "./order/writer.ts";
import { PowerCuts, powerCutProfile } from "./power-cuts/power-cuts.ts";
import { SimTabs } from "./presence/sim-tabs.ts";
import { type Length, mqttFilterOf, type Profile, profileOf, type Size } from "./profile.ts";
import { OneWayPublisher } from "./refusals/one-way-publisher.ts";
import { Caller } from "./requests/caller.ts";
import { createAbandonedQueue } from "./retention/abandoned-queue.ts";
import { startCamera } from "./retention/camera.ts";
import { startJobTopics } from "./retention/job-topics.ts";
import { createOfflineSessions } from "./retention/offline-sessions.ts";
import { RuleOperator } from "./retention/rule-operator.ts";
import { orderShare } from "./shared-subscriptions/ordered/share-operator.ts";
import { groupsProfile } from "./shared-subscriptions/plan.ts";
import { GroupWorkload } from "./shared-subscriptions/workload.ts";
import { bootsWithWrongClocks } from "./time/wrong-boot.ts";
import { CommandedDevice, DEVICE_PREFIX } from "./traces/commanded-device.ts";
import { Tracer } from "./traces/tracer.ts";
import { SimEditor } from "./transactions/sim-editor.ts";
import { SimNetwork } from "./world/sim-network.ts";
import { type Counts, World } from "./world/world.ts";

/**
 * The mode decides what a run tests.
 *
 * - `safety` injects faults for twice as long, and checks the invariants. The cluster need not recover.
 * - `liveness` injects faults briefly, and then only into a minority. The majority must keep serving, and all must
 *   recover.
 * - `both` injects faults for the usual time, and sometimes goes on with a minority. The cluster must then recover.
 * - `black-holes` injects faults briefly. In every run, a member's links then pass only small frames, and the other
 *   members must keep committing large writes. In `both` and `liveness`, only some seeds check that.
 * - `groups` is like `both`, but its clients are the workers of shared subscriptions. See groups/workload.ts.
 */
export type Mode = "both" | "safety" | "liveness" | "black-holes" | "groups";

export interface RunOptions {
  readonly seed: number;
  readonly nodes: Size;
  readonly length: Length;
  /** The mode, which is `both` by default. The mode `power-cuts` always has one node: see power-cuts/power-cuts.ts. */
  readonly mode?: Mode | "power-cuts";
  /** The names of the injected faults to skip. */
  readonly skipped?: readonly string[];
  /** Overrides for the profile that the seed draws, as set by shrinking, a test or a mutant. */
  readonly profile?: Partial<Profile>;
  /** A bug to plant; none by default. */
  readonly seams?: Seams;
  /** Receives the trace, line by line. */
  readonly print?: (line: string) => void;
}

export interface RunResult {
  readonly seed: number;
  readonly nodes: Size;
  /** The first violated invariant, or `null` if all held. */
  readonly violation: string | null;
  /** A hash of the trace, which is equal for identical runs. */
  readonly digest: string;
  readonly simulatedMs: number;
  readonly counts: Counts;
  readonly faults: FaultCounts;
  /** The names of the injected faults, in order. */
  readonly strokes: readonly string[];
}

/** The virtual time within which the cluster must recover after the last fault. */
const RECOVERY_MS = 10_000;
/** The time within which a client that takes one message per round trip must have caught up. */
const CLIENTS_MS = 60_000;
/** The time within which all joins and removals must complete. A lost request is given up only after ten seconds. */
const SETTLING_MS = 15_000;
/** The time within which every delayed message must be published. After a minute, a routine log entry would hide a missed timer. */
const DELAYS_MS = 25_000;

/** How long to wait for a command's result before trying another node. */
const ASKED_MS = 2_500;
/** The number of ticks for which commands must succeed despite a one-way partition. */
const BESIDE_A_CUT_TICKS = 60;
/** The minimum number of ticks for which a fault-free majority must keep serving. The maximum is twice that. */
const ALONE_TICKS: Partial<Record<Mode, number>> = { both: 80, liveness: 250 };
const ALONE_CHANCE: Partial<Record<Mode, number>> = { both: 0.3, liveness: 1 };
const HOSTILE_FACTOR: Partial<Record<Mode, number>> = { safety: 2, liveness: 0.3, "black-holes": 0.3 };
/** The probability that a learner joins before the check beside a black hole. */
const LEARNER_CHANCE = 0.25;
/** The possible filters of the shared subscription. */
const SHARED_FILTERS = ["#", "keep/+", "keep/a"];
/** The largest number of concurrent readers. */
const READERS_MAX = 3;
const DEVICES = 3;

class Simulation {
  readonly #mode: Mode;
  readonly #world: World;
  readonly #profile: Profile;
  readonly #setting: Setting;
  readonly #group: Group;
  readonly #edges: Edges;
  readonly #nemesis: Nemesis;
  readonly #publishers: readonly Publisher[];
  readonly #subscribers: readonly SimSubscriber[];
  readonly #clients: readonly (
    | SessionClient
    | Roamer
    | SimUser
    | SimWorker
    | Caller
    | Device
    | OneWayPublisher
    | CommandedDevice
    | Mover
    | Writer
  )[];
  /** The clients that are members of the shared subscription. */
  readonly #members: readonly Roamer[];
  readonly #readers: readonly Reader[];
  readonly #delayer: SimDelayer | null;
  readonly #tabs: SimTabs | null;
  readonly #lulls: Lulls;
  readonly #fleet: Fleet | null;
  readonly #tracer: Tracer | null;
  readonly #groups: GroupWorkload | null;

  constructor(mode: Mode, { skipped = [], seams = SOUND, ...options }: RunOptions) {
    const { seed, nodes, length, profile: given, print } = options;
    const world = new World(seed, print ?? null);
    const drawn = profileOf(world.chance.stream("profile"), nodes, length, seams.stores);
    const profile = {
      ...drawn,
      hasBlackHoles: drawn.hasBlackHoles || mode === "black-holes",
      hostileMs: drawn.hostileMs * (HOSTILE_FACTOR[mode] ?? 1),
      ...(mode === "groups" && groupsProfile(world.chance.stream("groups"))),
      ...given,
    };
    const setting = createSetting(world, profile, seams, skipped);
    this.#mode = mode;
    this.#world = world;
    this.#profile = profile;
    this.#setting = setting;
    this.#group = new Group(setting, (node, life, isPowerLoss) => {
      this.#edges.memberEnded(life, isPowerLoss);
      this.#lifeEnded(life);
      this.#nemesis.ended(node);
    });
    this.#edges = new Edges(setting, this.#group, (life) => this.#lifeEnded(life));
    this.#nemesis = new Nemesis(setting, this.#group);
    const members = (): Life[] => this.#group.serving();
    const serving = (): Life[] => [...members(), ...this.#edges.serving()];
    const doors = world.chance.stream("doors");
    const door = (): Life | null => (serving().length === 0 ? null : doors.pick(serving()));
    this.#publishers = named("p", profile.publishers).map((name) => new Publisher(name, setting, door));
    const stage = { setting, group: this.#group, edges: this.#edges };
    this.#fleet = profile.alarmWaitMs > 0 ? new Fleet(stage, serving) : null;
    this.#fleet?.start();
    this.#subscribers = [
      ...named("s", profile.subscribers).map((name) => new SimSubscriber(name, setting, serving)),
      ...(this.#fleet === null ? [] : [new SimSubscriber("pager", setting, serving, [`${ALARMS}#`])]),
    ];
    const admitting = (): Life[] =>
      serving().filter(({ broker }) => broker.state.access.isClosed === profile.hasUsers);
    const edges = (): Life[] => admitting().filter(({ id }) => isEdge(id));
    if (profile.hasTransactions) new SimEditor(setting, serving).start();
    if (profile.hasUsers) new SimAdministrator(setting, serving).start();
    if (profile.workers > 0) new SimOperator(setting, members).start();
    if (profile.hasRules) new RuleOperator(setting, serving).start();
    if (profile.pictureBytes > 0) startCamera(setting, door);
    if (profile.hasJobTopics) startJobTopics(setting, door);
    createOfflineSessions(setting, () => this.#group.door());
    if (profile.hasAbandonedQueue) createAbandonedQueue(setting, () => this.#group.door());
    if (profile.hasBridge)
      for (const part of [new BridgeOperator(setting, members), setting.otherBroker]) part.start();
    this.#delayer = profile.hasDelays ? new SimDelayer(setting, serving) : null;
    this.#delayer?.start();
    this.#tabs = profile.tabs > 0 ? new SimTabs(setting, admitting) : null;
    this.#tabs?.start();
    const share = [
      "group",
      mqttFilterOf(profile, world.chance.stream("share").pick(SHARED_FILTERS)),
    ] as const;
    this.#members = named("m", profile.members).map((name) => new Roamer(name, setting, admitting, share));
    if (profile.ordersShare && profile.members > 0) orderShare(setting, share[0], serving);
    const movers = named("v", profile.movers).map((name) => new Mover(name, setting, admitting));
    const writers = named("h", profile.writers).map((name) => new Writer(name, setting, serving));
    this.#lulls = new Lulls(stage, { movers, writers });
    this.#clients = [
      ...movers,
      ...writers,
      ...named("c", profile.clients).map((name) => new SessionClient(name, setting, admitting)),
      ...named("o", profile.roamers).map((name) => new Roamer(name, setting, admitting, null)),
      ...this.#members,
      ...named("q", profile.callers).map((name) => new Caller(name, setting, admitting)),
      ...named("w", profile.workers).map((name) => new SimWorker(name, setting, serving)),
      ...named("d", profile.hasEdges ? DEVICES : 0).map((name) => new Device(name, setting, edges)),
      ...named(DEVICE_PREFIX, profile.commandedDevices).map(
        (name) => new CommandedDevice(name, setting, admitting),
      ),
      ...(profile.hasRefusals && !profile.hasUsers && mode !== "groups"
        ? [new OneWayPublisher("x1", setting, admitting)]
        : []),
      ...(profile.hasUsers ? ROLES.map((role) => new SimUser(role, setting, admitting)) : []),
    ];
    this.#tracer = profile.hasTraces ? new Tracer(setting, serving) : null;
    this.#tracer?.start();
    this.#groups = mode === "groups" ? new GroupWorkload(setting, serving) : null;
    const readers = world.chance.stream("readers").whole(1, READERS_MAX);
    this.#readers = named("r", readers).map((name) => new Reader(name, setting, serving));
  }

  async run(): Promise<void> {
    const { hostileMs } = this.#profile;
    this.#world.tell("world", JSON.stringify(this.#profile));
    for (const node of this.#group.nodes) this.#world.after(0, () => void node.start());
    if (this.#profile.hasOldBuilds) upgradeUnderFaults(this.#setting, this.#group);
    if (this.#profile.hasEdges)
      for (const part of [this.#edges, new EdgeNemesis(this.#setting, this.#group, this.#edges)])
        part.start();
    await this.#world.runUntil(hostileMs);
    if (this.#mode === "safety") {
      for (const node of this.#group.nodes) await this.#inspected(node.life, node.inspect());
      for (const edge of this.#edges.all) edge.inspect();
      return;
    }
    await this.#goesOnWithAMajority();
    this.#nemesis.end();
    await this.#goesOnBesideACut();
    await this.#goesOnBesideABlackHole();
    await this.#comesRight();
    await this.#completesUpgrade();
    await this.#groups?.finish();
    await this.#lulls.play();
    await this.#edgeChangesMember();
    await this.#edgeIsForgotten();
    await this.#fleet?.raisesWhatIsPlanted();
    await this.#restartsAll();
    await this.#comesRight();
    await this.#groups?.recheck();
    await this.#fleet?.stir();
    await bootsWithWrongClocks({ setting: this.#setting, group: this.#group, edges: this.#edges });
  }

  result(options: RunOptions): RunResult {
    return resultOf(this.#setting, options);
  }

  #lifeEnded(life: Life): void {
    for (const publisher of this.#publishers) publisher.lost(life);
    for (const subscriber of this.#subscribers) subscriber.lost(life);
    for (const client of this.#clients) client.lost(life);
    this.#tabs?.lost(life);
    this.#groups?.lost(life);
  }

  async #until(what: string, isDone: () => boolean, patienceMs = RECOVERY_MS): Promise<void> {
    const reached = await this.#world.runUntil(this.#world.nowMs + patienceMs, isDone);
    if (!reached) this.#world.fail(`not within ${patienceMs} ms: ${what}`);
  }

  /** Checks liveness: a bare majority without faults must keep committing commands while the other nodes fail. */
  async #goesOnWithAMajority(): Promise<void> {
    const world = this.#world;
    const chance = world.chance.stream("majority");
    if (world.violation !== null || !chance.of(ALONE_CHANCE[this.#mode] ?? 0)) return;
    const majority = this.#nemesis.spareMajority();
    if (majority === null) return;
    const ticks = (ALONE_TICKS[this.#mode] ?? 0) * chance.between(1, 2);
    await this.#goOnFor(ticks, "a command to a majority that is left alone is committed", majority);
  }

  /** Checks for `ticks` ticks that these nodes keep committing commands. */
  async #goOnFor(ticks: number, what: string, nodes: readonly SimNode[]): Promise<void> {
    const world = this.#world;
    const { tickMs } = this.#profile;
    const chance = world.chance.stream(what);
    const endMs = world.nowMs + ticks * tickMs;
    while (world.nowMs < endMs && world.violation === null) {
      await this.#commits(what, nodes);
      await world.runUntil(world.nowMs + chance.around(10 * tickMs));
    }
  }

  /** Checks liveness while the traffic from one node to another is blocked. The remaining nodes must keep committing commands. */
  async #goesOnBesideACut(): Promise<void> {
    if (this.#world.violation !== null) return;
    const ends = this.#nemesis.cutForGood();
    if (ends === null) return;
    const others = this.#group.nodes.filter((node) => !ends.includes(node));
    await this.#goOnFor(BESIDE_A_CUT_TICKS, "a command beside a one-way cut is committed", others);
    const edges = this.#edges
      .serving()
      .filter(({ node, scope }) => node === null && scope.pausedUntilMs <= this.#world.nowMs)
      // Skip an edge that knows only the two partitioned nodes, because an edge dials only its configured addresses.
      .filter((life) => life.knowsOtherThan(ends.map(({ id }) => id)));
    for (const life of edges)
      await this.#commits("an edge finds a member that reaches the leader", [{ isServing: true, life }]);
    this.#nemesis.mendAll();
  }

  /** Checks liveness while one voter's links pass only small frames. The other clients are either still busy or quiet. */
  async #goesOnBesideABlackHole(): Promise<void> {
    if (!this.#profile.hasBlackHoles) return;
    const chance = this.#world.chance.stream("healthy majority");
    // Few fault phases leave a learner behind, and its writes differ from a voter's in that it has no say in elections.
    if (chance.stream("learner").of(LEARNER_CHANCE) && this.#profile.voters.length > 1 && this.#group.mayGrow)
      void this.#group.add("joins as learner").start();
    await (chance.of(0.5) ? this.#membersServe() : this.#comesRight());
    await commitsBesideBlackHole(this.#setting, this.#group, chance);
  }

  /**
   * Checks that a command commits through one of the nodes. After a failure or a timeout it tries the next node,
   * because the first may be cut off from the leader.
   */
  async #commits(what: string, nodes: readonly { isServing: boolean; life: Life | null }[]): Promise<void> {
    const world = this.#world;
    let isCommitted = false;
    let asked: Life | null = null;
    let askedMs = 0;
    let times = 0;
    await this.#until(what, () => {
      const isPatient = world.nowMs - askedMs < ASKED_MS;
      if (isCommitted || (asked?.scope.alive === true && isPatient)) return isCommitted;
      const serving = nodes.filter(({ isServing }) => isServing);
      const life = serving[times % Math.max(1, serving.length)]?.life ?? null;
      times += 1;
      [asked, askedMs] = [life, world.nowMs];
      life?.submit({ kind: "tick" }, ({ kind }) => {
        if (asked === life) asked = null;
        isCommitted ||= kind !== "failed";
      });
      return false;
    });
  }

  /** Checks that all membership changes complete, and that exactly the members serve. */
  async #membersServe(): Promise<void> {
    const { voters, learners } = this.#setting.history;
    const group = this.#group;
    const isQuorum = (): boolean =>
      group.nodes.filter(({ id, isServing }) => isServing && voters.has(id)).length > voters.size / 2;
    await this.#until("a majority serves", isQuorum);
    await this.#until("everybody has come or gone", () => this.#nemesis.membership.isSettled, SETTLING_MS);
    const isUp = (): boolean =>
      group.members.every(({ isServing }) => isServing) &&
      group.serving().length === voters.size + learners.size;
    await this.#until("every member serves, and nobody else", isUp);
  }

  /** Checks the recovery after the last fault: every node serves, responds, catches up and agrees with the history. */
  async #comesRight(): Promise<void> {
    const { history } = this.#setting;
    const group = this.#group;
    await this.#membersServe();
    await this.#edgesSettle();
    for (const publisher of this.#publishers) publisher.isQuiet = true;
    for (const subscriber of this.#subscribers) subscriber.isCalm = true;
    for (const client of this.#clients) client.isCalm = true;
    this.#retireMember();
    await this.#until("open commands are answered", () => this.#answered());
    await this.#until("a publish after the faults is answered", this.#probed());
    await this.#until("what was cut off is answered when it is asked again", () => this.#askedAgain());
    const [life] = group.serving();
    if (this.#delayer !== null && life !== undefined)
      await this.#until("a delayed publish comes by itself", this.#delayer.probed(life), DELAYS_MS);
    if (this.#tabs !== null) await this.#presencesFollow(this.#tabs);
    const reads = this.#readers.map(({ answered }) => answered);
    await this.#until("reads after the faults are answered", () =>
      this.#readers.every(({ answered }, nth) => answered > (reads[nth] ?? 0)),
    );
    await this.#until("every node has applied everything", () =>
      group.serving().every(({ replica }) => replica.appliedIndex === history.lastIndex),
    );
    await this.#until("every edge has applied everything", () =>
      this.#edges.serving().every(({ replica }) => replica.machine.appliedIndex === history.lastIndex),
    );
    for (const edge of this.#edges.all) edge.inspect();
    await this.#until("every subscriber has everything", () =>
      this.#subscribers.every(({ hasAll }) => hasAll),
    );
    await this.#everyClientHasEverything();
    await this.#tracer?.sweep(named("c", this.#profile.clients));
    if (this.#world.violation !== null) return;
    for (const { id, life } of group.members)
      if (life !== null) await this.#inspected(life, inspect(this.#setting, id, life));
  }

  /** Upgrades the remaining old builds, and checks that the newest version is adopted. All later phases may rely on it. */
  async #completesUpgrade(): Promise<void> {
    if (isUpgraded(this.#setting) || this.#world.violation !== null) return;
    for (const node of this.#group.members) node.upgrade();
    await this.#until("the upgrade is complete", () => isUpgraded(this.#setting), SETTLING_MS);
    await this.#comesRight();
  }

  /** Keeps the simulation running while it awaits an inspection, because a read may have to wait for a file to be renamed. */
  async #inspected(life: Life | null, inspection: Promise<void>): Promise<void> {
    let isOver = false;
    const end = (): void => {
      isOver = true;
    };
    await Promise.race([inspection.then(end, end), nextTurn()]);
    if (!isOver)
      await this.#until("a node's store can be read", () => isOver || !life?.scope.alive, CLIENTS_MS);
    if (isOver) await inspection;
  }

  /** Checks that the replicated state eventually lists exactly the running edges, and that each edge can commit a command. */
  async #edgesSettle(): Promise<void> {
    const world = this.#world;
    const edges = this.#edges;
    if (!(await world.runUntil(world.nowMs + SETTLING_MS, () => edges.difference === null)))
      world.fail(`after ${SETTLING_MS} ms, ${edges.difference}`);
    for (const life of edges.serving())
      await this.#commits(`a command of ${life.id} is committed`, [{ isServing: true, life }]);
  }

  async #edgeChangesMember(): Promise<void> {
    const edge = this.#edges.serving().find(({ node, isFed }) => node === null && isFed);
    if (edge === undefined || this.#world.violation !== null) return;
    await changesMember(this.#setting, this.#group, edge);
    await this.#until("every member serves again", () =>
      this.#group.members.every(({ isServing }) => isServing),
    );
  }

  /** Pauses an edge until the leader has dropped it. This rarely happens in the fault phase, because edges are killed sooner. */
  async #edgeIsForgotten(): Promise<void> {
    const world = this.#world;
    const chance = world.chance.stream("forgotten edge");
    const edges = this.#edges.serving();
    if (edges.length === 0 || world.violation !== null || chance.of(0.5)) return;
    const { id, scope } = chance.pick(edges);
    world.tell(id, "stands still until it is forgotten");
    scope.pausedUntilMs = world.nowMs + SETTLING_MS;
    await this.#until(
      `the leader forgets ${id}`,
      () => !this.#setting.history.edges.admitted.has(id),
      SETTLING_MS,
    );
    world.wake(scope);
  }

  /** Checks that the online topics eventually match the open tabs. It then opens and closes one more tab, and checks again. */
  async #presencesFollow(tabs: SimTabs): Promise<void> {
    const world = this.#world;
    const patienceMs = RECOVERY_MS + tabs.graceMsMax;
    const agree = async (): Promise<void> => {
      if (!(await world.runUntil(world.nowMs + patienceMs, () => tabs.difference === null)))
        world.fail(`presence: after ${patienceMs} ms, ${tabs.difference}`);
    };
    await agree();
    const [life] = this.#group.serving();
    if (life === undefined) return;
    const close = tabs.probe(life);
    await agree();
    close();
    await agree();
  }

  /** Disconnects a QoS 1 member of the shared subscription permanently. Its messages must go to the others (see MQTT-4.8.2-4). */
  #retireMember(): void {
    if (this.#members.some(({ isRetired }) => isRetired)) return;
    this.#members.find(({ qos }) => qos === 1)?.retire();
  }

  async #everyClientHasEverything(): Promise<void> {
    const { book, consumers, delays } = this.#setting.history;
    const lacking = (): string[] =>
      [...this.#clients, book, consumers, delays, this.#setting.otherBroker.book].flatMap(
        ({ name, lacks }) => (lacks === null ? [] : [`${name} lacks ${lacks}`]),
      );
    const isCompleteWithin = (ms: number) =>
      this.#world.runUntil(this.#world.nowMs + ms, () => lacking().length === 0);
    // A consumer that runs one job at a time and retries failures can take minutes, so keep waiting as long as its backlog shrinks.
    for (let before = Number.POSITIVE_INFINITY; consumers.unfinished < before;) {
      before = consumers.unfinished;
      if (await isCompleteWithin(CLIENTS_MS)) return;
      const { retryAfterJumpMs } = consumers;
      if (retryAfterJumpMs > 0 && (await isCompleteWithin(retryAfterJumpMs + CLIENTS_MS))) return;
    }
    this.#world.fail(`not within ${CLIENTS_MS} ms: ${lacking().join(", ")}`);
  }

  /** Returns a condition that is true once a publish is acknowledged. It keeps retrying, because a slow disk may still cause an election. */
  #probed(): () => boolean {
    const { ledger } = this.#setting;
    const seen = ledger.acknowledgedThrough;
    return () => {
      if (ledger.acknowledgedThrough > seen) return true;
      if (this.#answered()) this.#publishers[0]?.probe();
      return false;
    };
  }

  #askedAgain(): boolean {
    if (!this.#answered()) return false;
    if (this.#publishers.every(({ unknownKeys }) => unknownKeys === 0)) return true;
    for (const publisher of this.#publishers) publisher.askAgain();
    return false;
  }

  #answered(): boolean {
    return this.#publishers.every(({ waiting }) => waiting === 0);
  }

  /** Stops all nodes cleanly. They restart, and the caller checks that nothing has changed. */
  async #restartsAll(): Promise<void> {
    if (this.#world.violation !== null) return;
    const nodes = this.#group.standing;
    const lives = nodes.map(({ life }) => life);
    for (const node of nodes) void node.stop();
    await this.#until("every node stops", () => nodes.every(({ life }, i) => life !== lives[i]));
  }
}

export function createSetting(
  world: World,
  profile: Profile,
  seams: Seams = SOUND,
  leftOut: readonly string[] = [],
): Setting {
  const network = new SimNetwork(world, profile.encodeFrames, profile.tickMs);
  const history = new History(world, profile);
  const ledger = new Ledger(world);
  return {
    world,
    profile,
    seams,
    network,
    history,
    endpoint: new SimEndpoint(world, profile, history),
    otherBroker: new OtherBroker({ world, profile, history, ledger }),
    ledger,
    strokes: new Strokes(world.chance.stream("strokes"), new Set(leftOut)),
  };
}

function named(letter: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${letter}${i + 1}`);
}

function resultOf({ world, strokes }: Setting, { seed, nodes }: RunOptions): RunResult {
  const { violation, counts, faults, nowMs, trace } = world;
  return {
    seed,
    nodes,
    violation,
    digest: trace.digest(),
    simulatedMs: nowMs,
    counts,
    faults,
    strokes: strokes.made,
  };
}

async function runPowerCuts(options: RunOptions): Promise<RunResult> {
  const world = new World(options.seed, options.print ?? null);
  const setting = createSetting(world, powerCutProfile(world.chance.stream("profile")));
  await new PowerCuts(setting).run();
  return resultOf(setting, options);
}

export async function run(options: RunOptions): Promise<RunResult> {
  const { poolSize } = Buffer;
  // Disable buffer pooling. The pool's state depends on earlier runs and affects the memory counts, so runs would not be repeatable.
  Buffer.poolSize = 0;
  try {
    const { mode = "both" } = options;
    if (mode === "power-cuts") return await runPowerCuts(options);
    const simulation = new Simulation(mode, options);
    await simulation.run();
    return simulation.result(options);
  } finally {
    Buffer.poolSize = poolSize;
  }
}
