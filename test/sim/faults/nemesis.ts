/** The main fault injector. It crashes, stops and pauses nodes, deletes their data, sets their clocks wrong, and disturbs the network. */

import { BlackHoleNemesis } from "../black-holes/black-hole-nemesis.ts";
import type { History } from "../checkers/history.ts";
import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Loss, SimNode } from "../nodes/sim-node.ts";
import { isAlone, type Profile } from "../profile.ts";
import { breakClock } from "../time/bad-clock.ts";
import type { Chance } from "../world/chance.ts";
import type { SimNetwork } from "../world/sim-network.ts";
import type { World } from "../world/world.ts";
import { DiskNemesis } from "./disk-nemesis.ts";
import { LeaderNemesis } from "./leader-nemesis.ts";
import { MembershipNemesis } from "./membership-nemesis.ts";
import type { Strokes } from "./strokes.ts";

/** The longest election timeout, which is twice the configured election ticks. */
const ELECTION_TICKS_MAX = 20;

/** How many times a rolling restart checks whether all nodes serve again. The checks are 100 ms apart. */
const ROLL_PATIENCE = 50;
const CUTS = { "one way": "one-way cut", "both ways": "two-way cut", off: "isolated node" } as const;

export class Nemesis {
  isOver = false;
  readonly #world: World;
  readonly #profile: Profile;
  readonly membership: MembershipNemesis;
  readonly #disks: DiskNemesis;
  readonly #leaders: LeaderNemesis;
  readonly #group: Group;
  readonly #network: SimNetwork;
  readonly #history: History;
  readonly #strokes: Strokes;
  /** The random stream that decides when faults occur and when nodes restart. */
  readonly #chance: Chance;
  /** The random stream of the current fault. */
  #luck: Chance;
  /** The number of faults left in the current burst. */
  #flurry = 0;
  /** The nodes that get no more faults. */
  #spared: readonly SimNode[] = [];

  constructor(setting: Setting, group: Group) {
    const { world, profile, network, history, strokes } = setting;
    this.#strokes = strokes;
    this.#history = history;
    this.#world = world;
    this.#profile = profile;
    this.#group = group;
    this.#network = network;
    this.#chance = world.chance.stream("nemesis");
    this.#luck = this.#chance;
    this.membership = new MembershipNemesis(setting, group);
    this.#disks = new DiskNemesis(setting, group, this.membership);
    this.#leaders = new LeaderNemesis(setting, () => this.#nodes);
    if (profile.hasBlackHoles) new BlackHoleNemesis(setting, group, () => this.#nodes).start();
    group.onRetired = () => {
      if (profile.cutsAtFarewell && !this.isOver) this.#powerCut();
    };
    this.#next();
  }

  /** The nodes that a fault may target. */
  get #nodes(): readonly SimNode[] {
    return this.#group.standing.filter((node) => !this.#spared.includes(node));
  }

  /**
   * Stops injecting faults into the smallest majority of the voters, including their disks and the network between
   * them. The other nodes keep failing. Returns that majority, or `null` if no majority exists or it would include
   * every node.
   */
  spareMajority(): readonly SimNode[] | null {
    this.#disks.end();
    const { voters, machine } = this.#history;
    const { standing, votersToBe } = this.#group;
    const staying = standing.filter((node) => voters.has(node.id) && this.membership.stays(node));
    const size = Math.floor(Math.max(voters.size, votersToBe) / 2) + 1;
    if (staying.length < size || standing.length === size || machine.streamTag === "") return null;
    if (this.membership.isTakingOut) return null;
    while (staying.length > size) staying.splice(this.#chance.whole(0, staying.length - 1), 1);
    this.#spared = staying;
    this.#network.heal();
    this.#network.closeBlackHole();
    for (const node of staying) {
      node.armed = null;
      if (node.life !== null) this.#world.wake(node.life.scope);
    }
    this.#world.fault("minority in trouble for good");
    this.#world.tell("world", `left alone from here on: ${staying.map(({ id }) => id).join(" ")}`);
    return staying;
  }

  /**
   * Permanently blocks the traffic from one voter to another, and returns the two voters. The other nodes must keep
   * working. Returns `null` if they could not: either the cluster is still being founded, or it has no majority without
   * one of the two.
   */
  cutForGood(): readonly [SimNode, SimNode] | null {
    const { voters, machine } = this.#history;
    const staying = this.#nodes.filter((node) => voters.has(node.id) && this.membership.stays(node));
    const isEnough = staying.length > 2 && staying.length - 1 > voters.size / 2;
    if (!isEnough || machine.streamTag === "" || this.membership.isTakingOut) return null;
    // Either end may be the leader.
    const from = this.#chance.pick(staying);
    const to = this.#chance.pick(staying.filter((node) => node !== from));
    this.#network.cut(from.id, to.id);
    this.#world.fault("one-way cut for good");
    this.#world.tell("net", `nothing comes from ${from.id} to ${to.id} any more`);
    return [from, to];
  }

  /** Heals all partitions. */
  mendAll(): void {
    this.#network.heal();
  }

  /** Ends the fault phase, and restarts every node that is down. */
  end(): void {
    this.isOver = true;
    this.#spared = [];
    this.#world.isCalm = true;
    this.#world.tell("world", "calm");
    this.#network.heal();
    this.#network.closeBlackHole();
    this.#disks.end();
    for (const node of this.#nodes) {
      node.armed = null;
      if (node.isDown) this.#startLater(node, 0);
    }
  }

  /** Schedules the restart of a node that has ended. */
  ended(node: SimNode): void {
    const isSpared = this.isOver || this.#spared.includes(node);
    const delayMs = this.#chance.of(0.7) ? this.#chance.between(5, 100) : this.#chance.between(100, 600);
    this.#startLater(node, Math.max(isSpared ? 5 : delayMs, node.downUntilMs - this.#world.nowMs));
  }

  #startLater(node: SimNode, delayMs: number): void {
    this.#world.after(delayMs, () => void node.start(this.#loss(node)));
  }

  #loss(node: SimNode): Loss {
    const isLost = !this.isOver && !this.#spared.includes(node) && this.#chance.of(0.12);
    const luck = isLost ? this.#strokes.next("l") : null;
    if (luck === null) return "nothing";
    return luck.of(0.5) ? "state" : "state and messages";
  }

  #next(): void {
    const { strokeMs } = this.#profile;
    const pauseMs = this.#flurry > 0 ? this.#chance.between(5, 300) : this.#chance.around(strokeMs);
    this.#world.after(pauseMs, () => {
      if (this.isOver) return;
      if (this.#flurry > 0) this.#flurry -= 1;
      else if (this.#chance.of(this.#profile.flurryChance)) this.#flurry = this.#chance.whole(1, 5);
      this.#strike();
      this.#next();
    });
  }

  #strike(): void {
    const luck = this.#strokes.next("n");
    if (luck === null || this.#leaders.isStriking) return;
    this.#luck = luck;
    if (this.#nodes.length === 0) return;
    if (isAlone(this.#profile)) this.#strikeOne();
    else if (this.#spared.length > 0) this.#strikeMany();
    else if (this.#profile.fellsLeadersOnly) this.#leaders.strike(luck);
    else if (luck.of(this.#profile.membershipChance)) this.membership.strike(luck);
    else if (this.#group.standing.length === 1) this.#strikeOne();
    else this.#strikeMany();
  }

  #strikeOne(): void {
    const node = this.#luck.pick(this.#nodes);
    const what = this.#luck.unit();
    if (what < 0.4) node.crash("at some moment");
    else if (what < 0.8) node.arm(this.#luck);
    else if (what < 0.88) void node.stop();
    else this.#setClock(node);
  }

  #setClock(node: SimNode): void {
    if (this.#profile.wrongClocks === "any" || this.#history.time.canSpare(node.id))
      breakClock(this.#world, this.#history.time, node, this.#luck);
  }

  #strikeMany(): void {
    const chance = this.#luck;
    const node = chance.pick(this.#nodes);
    const what = chance.unit();
    if (what < 0.2) node.crash("at some moment");
    else if (what < 0.35) node.arm(chance);
    else if (what < 0.38) this.#powerCut();
    else if (what < 0.4) this.#powerCutAmongPauses();
    else if (what < 0.42) this.#crashLoop(node);
    else if (what < 0.45) void node.stop();
    else if (what < 0.5) this.#setClock(node);
    else if (what < 0.58) this.#pause(node);
    else if (what < 0.77) this.#cutLinks(node);
    else if (what < 0.8) this.#flap(node);
    else if (what < 0.82) this.#roll();
    else if (what < 0.84 && this.#spared.length === 0) this.#leaders.strike(chance);
    // Packet loss and delay affect all links, so skip them while a majority is spared.
    else if (what < 0.9 && this.#spared.length === 0) this.#weather();
    else this.#network.heal();
  }

  #powerCut(): void {
    for (const node of this.#nodes) node.crash("in a power cut", "power cut of all nodes", true);
  }

  /** Cuts the power while some nodes are paused. Some nodes are paused again just after the restart, so that their timers fire late. */
  #powerCutAmongPauses(): void {
    this.#world.fault("power cut among pauses");
    const luck = this.#luck;
    const electionMs = ELECTION_TICKS_MAX * this.#profile.tickMs;
    const pauseSome = (): void => {
      if (this.isOver) return;
      for (const node of this.#nodes)
        if (luck.of(0.5)) this.#standStill(node, luck.between(20, 2 * electionMs));
    };
    pauseSome();
    this.#world.after(luck.between(0, electionMs), () => {
      if (this.isOver) return;
      this.#powerCut();
      for (let pauses = 0; pauses < 2; pauses += 1)
        this.#world.after(luck.between(20, electionMs), pauseSome);
    });
  }

  /** Crashes a node several times in a row, each time soon after its restart. */
  #crashLoop(node: SimNode): void {
    this.#world.fault("crash loop");
    const luck = this.#luck;
    const turn = (left: number): void => {
      if (this.isOver || left === 0) return;
      node.crash("in a loop");
      this.#world.after(luck.between(5, 300), () => turn(left - 1));
    };
    turn(luck.whole(2, 5));
  }

  #standStill(node: SimNode, ms: number): void {
    const { life } = node;
    if (life === null) return;
    // Never shorten an earlier pause, or its deferred events would be overtaken.
    life.scope.pausedUntilMs = Math.max(life.scope.pausedUntilMs, this.#world.nowMs + ms);
    this.#world.tell(`n${node.id}`, `stands still for ${Math.round(ms)} ms`);
  }

  #pause(node: SimNode): void {
    if (node.life === null) return;
    const { tickMs } = this.#profile;
    const electionMs = ELECTION_TICKS_MAX * tickMs;
    const isLong = this.#luck.of(0.4);
    const ms = this.#luck.between(2 * tickMs, isLong ? 3 * electionMs : electionMs);
    this.#world.fault(ms > electionMs ? "pause beyond an election timeout" : "pause");
    this.#standStill(node, ms);
  }

  #cutLinks(node: SimNode): void {
    const other = this.#luck.pick(this.#group.standing.filter((each) => each !== node));
    const how = this.#luck.pick(["one way", "both ways", "off"] as const);
    this.#world.tell("net", `cuts ${how}: ${node.id} ${other.id}`);
    this.#world.fault(CUTS[how]);
    if (how === "one way") this.#network.cut(node.id, other.id);
    else this.#network.isolate(node.id, how === "off" ? this.#group.standing : [other]);
    const isHealed = this.#luck.of(0.7);
    this.#world.after(this.#luck.between(20, 60 * this.#profile.tickMs), () => {
      if (isHealed) this.#network.heal();
    });
  }

  /** Cuts and heals a link repeatedly, faster than the nodes can adapt. */
  #flap(node: SimNode): void {
    const other = this.#luck.pick(this.#group.standing.filter((each) => each !== node));
    this.#world.tell("net", `flaps: ${node.id} ${other.id}`);
    this.#world.fault("flapping link");
    const luck = this.#luck;
    const turns = luck.whole(4, 20);
    const turn = (left: number): void => {
      if (this.isOver) return;
      this.#network.mend(node.id, other.id);
      this.#network.mend(other.id, node.id);
      if (left === 0) return;
      if (left % 2 === 0) this.#network.cut(node.id, other.id);
      if (left % 2 === 0 && luck.of(0.5)) this.#network.cut(other.id, node.id);
      this.#world.after(luck.between(20, 320), () => turn(left - 1));
    };
    turn(turns);
  }

  /** Performs a rolling restart: each node stops once the previous one serves again. */
  #roll(): void {
    this.#world.fault("restart of every node in turn");
    const next = (waiting: readonly SimNode[], wait: number): void => {
      const [node, ...rest] = waiting;
      if (this.isOver || node === undefined || wait > ROLL_PATIENCE) return;
      const areUp = this.#nodes.every(({ isServing }) => isServing);
      if (areUp) void node.stop();
      this.#world.after(100, () => next(areUp ? rest : waiting, areUp ? 0 : wait + 1));
    };
    next(this.#nodes, 0);
  }

  #weather(): void {
    this.#network.lossChance = this.#luck.pick([0, 0.05, 0.3]);
    this.#network.twiceChance = this.#luck.pick([0, 0.2]);
    this.#network.overtakenChance = this.#luck.pick([0, 0.1]);
    this.#network.delayMs = this.#luck.pick([0.3, 2, 15]);
    const { lossChance, twiceChance, overtakenChance, delayMs } = this.#network;
    this.#world.tell(
      "net",
      `loses ${lossChance}, doubles ${twiceChance}, turns round ${overtakenChance}, delays ${delayMs} ms`,
    );
  }
}
