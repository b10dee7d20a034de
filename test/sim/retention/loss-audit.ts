/**
 * Checks that a committed message disappears from a member only for a documented reason. There are six:
 *
 * - The member's own retention was allowed to remove it (see removal-rules.ts).
 * - It is a dead letter that was discarded, or whose redrive has ended (see handled-letters.ts).
 * - The member installed a snapshot from another member that was allowed to remove it.
 * - Its topic was idle, and was evicted (see eviction-audit.ts).
 * - Its topic was deleted, or it was damaged beyond repair (see ../checkers/inspect.ts).
 * - Its topic was empty on the other members, and this one did not respond while half of `--max-topics` was in use.
 *
 * Otherwise the cleanup of empty topics is not a valid reason, because a topic counts as empty only when no member has
 * its messages.
 */
import type { EmptyTopic, Envelope } from "../../../src/state-machine/command.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { World } from "../world/world.ts";
import { spaceLimit } from "./default-limits.ts";
import { EvictionAudit } from "./eviction-audit.ts";
import { HandledLetters } from "./handled-letters.ts";
import { LogModel, type Message, messagesBetween, type Topic } from "./log-model.ts";
import { type Floors, isAhead, isKeptJob, RemovalRules, type Round, type Verdict } from "./removal-rules.ts";
import type { SharedDisk } from "./shared-disks.ts";

/** The removals from one member's disk, or from the files in a snapshot. */
interface Removals {
  /** By topic id, the highest position up to which a rule explains the removal of messages. */
  readonly floors: Map<number, number>;
  /** The retention rounds that are running or were interrupted. Their removals may become visible later. */
  readonly rounds: Set<Round>;
  /** The finished retention rounds that may have marked QoS 0 messages in a backlog for removal. A later compaction removes those. */
  readonly backlogRounds: Set<Round>;
  /** The newest position at the time when the simulator last damaged a message file. */
  damagedThrough: number;
}

export class LossAudit {
  readonly log: LogModel;
  /** By member, its disk. Only runs with the default size limits have them. */
  readonly disks = new Map<string, SharedDisk>();
  /** The most that any member's topics without a rule were ever allowed to keep. A snapshot can pass that on. */
  #allowedBytes = 0;
  readonly evictions: EvictionAudit;
  readonly letters: HandledLetters;
  readonly #world: World;
  readonly #disks = new Map<string, Removals>();
  /** The removals in each snapshot, by the snapshot's index. */
  readonly #snapshots = new Map<number, Removals>();
  /** By member, the newest position at the time when it joined. */
  readonly #members: Map<string, number>;
  /** The members whose response a leader did not need to remove a topic. The keys are from `keyOf`. */
  readonly #passedOver = new Set<string>();

  constructor(world: World, machine: Machine, founders: readonly string[], topicsMax: number) {
    this.#world = world;
    this.log = new LogModel(world);
    this.letters = new HandledLetters(machine);
    this.evictions = new EvictionAudit(world, this.log, topicsMax);
    this.#members = new Map(founders.map((id) => [id, 0]));
  }

  applied(envelope: Envelope, applied: Applied, index: number, proposedAtMs: number): void {
    this.log.apply(envelope, applied, index, proposedAtMs);
    this.letters.applied(applied);
    for (const effect of applied.effects) {
      if (effect.kind !== "topic-ended") continue;
      if (this.evictions.isEvicted(effect.topic.id)) this.evictions.evicted(effect.topic.id, envelope, index);
      else this.#checkEnd(effect.topic.id);
    }
  }

  memberAdded(node: string): void {
    this.#members.set(node, this.log.head);
  }

  memberRemoved(node: string): void {
    this.#members.delete(node);
  }

  /** Records that a leader may remove an empty topic although `node` has not responded. */
  passedOver(node: string, { id, newestPosition }: EmptyTopic): void {
    this.#passedOver.add(keyOf(node, id, newestPosition));
  }

  messageFileDamaged(node: string): void {
    removalsOf(this.#disks, node).damagedThrough = this.log.head;
  }

  roundBegan(node: string, round: Round): void {
    this.check(node, round.before);
    removalsOf(this.#disks, node).rounds.add(round);
  }

  roundEnded(node: string, round: Round, floors: Floors): void {
    this.check(node, floors);
    const disk = removalsOf(this.#disks, node);
    disk.rounds.delete(round);
    if (round.hasFiles && round.cursors.length > 0) disk.backlogRounds.add(round);
  }

  /** Checks a round that found a consumer's backlog full, for which the leader refuses publishes. */
  backlogRefuses(node: string, round: Round): void {
    const verdict = new RemovalRules(this.log, round).judgeBacklog();
    if ("reason" in verdict) this.#world.counts["backlogs that refuse"] += 1;
    else this.#world.fail(`retention: node ${node} finds a backlog full, but ${verdict.objection}`);
  }

  /**
   * Checks that a finished round has kept the history within the default limits. `isFirst` marks a member's first
   * round on its disk, which accepts the history that it finds.
   */
  checkGrowth(node: string, round: Round, isFirst: boolean): void {
    const { profile, fileBytes, totalBytes } = round.disk!;
    const keptBytes = new RemovalRules(this.log, round).ordinaryBytesKept();
    const space = spaceLimit(totalBytes, this.disks.get(node)!.mostAvailableBytes);
    const limit = Math.max(2 * profile.limitBytesMin, Math.min(totalBytes / 5, space));
    this.#allowedBytes = Math.max(this.#allowedBytes, limit, isFirst ? this.log.diskBytesMax : 0);
    this.#world.check(
      keptBytes <= this.#allowedBytes + 2 * fileBytes,
      () =>
        `retention: node ${node} keeps ${keptBytes} bytes, beyond its default limit of ${this.#allowedBytes}`,
    );
  }

  snapshotTaken(node: string, index: number): void {
    merge(removalsOf(this.#snapshots, index), removalsOf(this.#disks, node));
  }

  snapshotInstalled(node: string, index: number): void {
    const hasRisen = merge(removalsOf(this.#disks, node), removalsOf(this.#snapshots, index));
    if (hasRisen) this.#world.counts["snapshots with less history"] += 1;
  }

  /** Checks that a rule explains each message that the member has removed since the last check. */
  check(node: string, floors: Floors): void {
    const disk = removalsOf(this.#disks, node);
    for (const [id, floor] of floors) {
      const topic = this.log.topics.get(id);
      const accounted = disk.floors.get(id) ?? 0;
      if (topic === undefined || floor <= accounted) continue;
      for (const message of messagesBetween(topic, accounted, floor)) {
        if (this.#isHandled(message)) continue;
        const verdict = this.#judge(disk.rounds, topic, message);
        const removal = `node ${node} removes ${message.position} of ${topic.name}`;
        if ("reason" in verdict) this.#world.counts[`removed by ${verdict.reason}`] += 1;
        else this.#world.fail(`retention: ${removal}, which its rule keeps: ${verdict.objection}`);
      }
      disk.floors.set(id, floor);
    }
  }

  /**
   * Returns whether a member may lack a message although it has an older one of the same topic. Returns `undefined` if
   * the message is neither a handled or refused publish's dead letter, nor a job of the consumer that no worker pulls from.
   */
  mayOmit(node: string, topicId: number, position: number): boolean | undefined {
    const topic = this.log.topics.get(topicId);
    const message = topic?.messages.find((it) => it.position === position);
    if (topic === undefined || message === undefined) return undefined;
    if (this.#isHandled(message)) return true;
    const isJob = isAhead(this.log.queueCursors, topic, message);
    if (!isJob && message.refusedFor === undefined) return undefined;
    if (isKeptJob(this.log, topic, message)) return false;
    const { rounds, backlogRounds } = removalsOf(this.#disks, node);
    const isAllowed = "reason" in this.#judge([...rounds, ...backlogRounds], topic, message);
    if (isAllowed && isJob) this.#world.counts["later jobs removed"] += 1;
    return isAllowed;
  }

  #isHandled({ position }: Message): boolean {
    const isHandled = this.letters.handled.has(position);
    if (isHandled) this.#world.counts["handled letters removed"] += 1;
    return isHandled;
  }

  #judge(rounds: Iterable<Round>, topic: Topic, message: Message): Verdict {
    let verdict: Verdict = { objection: "no round of retention has run" };
    for (const round of rounds) {
      verdict = new RemovalRules(this.log, round).judge(topic, message);
      if ("reason" in verdict) break;
    }
    return verdict;
  }

  #checkEnd(topicId: number): void {
    const topic = this.log.topics.get(topicId);
    const newest = topic?.messages.at(-1);
    if (topic === undefined || newest === undefined) return;
    this.#world.counts["topics ended"] += 1;
    const isRemovedSomewhere = [...this.#disks.values()].some(
      ({ floors }) => (floors.get(topicId) ?? 0) >= newest.position,
    );
    for (const [node, joinedAt] of this.#members) {
      if (this.#passedOver.has(keyOf(node, topicId, newest.position))) continue;
      const disk = removalsOf(this.#disks, node);
      // A repair cannot restore a damaged message that retention has removed on the other members.
      if (isRemovedSomewhere && disk.damagedThrough >= newest.position) continue;
      // Skip a member that has removed the newest message. Also skip one that joined later, because the leader may not have asked that member.
      if (Math.max(joinedAt, disk.floors.get(topicId) ?? 0) >= newest.position) continue;
      if (this.#isHandled(newest)) continue;
      const rounds =
        newest.qos === 0 || newest.refusedFor !== undefined
          ? [...disk.rounds, ...disk.backlogRounds]
          : disk.rounds;
      this.#world.check(
        "reason" in this.#judge(rounds, topic, newest),
        () => `retention: ${topic.name} ends while node ${node} keeps its message ${newest.position}`,
      );
    }
  }
}

/** Identifies a member's copy of a topic, for as long as the topic gets no further message. */
function keyOf(node: string, topicId: number, newestPosition: number): string {
  return `${node} ${topicId} ${newestPosition}`;
}

function removalsOf<Key>(all: Map<Key, Removals>, key: Key): Removals {
  const removals = all.get(key) ?? {
    floors: new Map(),
    rounds: new Set(),
    backlogRounds: new Set(),
    damagedThrough: 0,
  };
  all.set(key, removals);
  return removals;
}

/** Merges the removals of `from` into `into`, and returns whether any topic has lost more messages as a result. */
function merge(into: Removals, from: Removals): boolean {
  const higher = [...from.floors].filter(([id, floor]) => floor > (into.floors.get(id) ?? 0));
  for (const [id, floor] of higher) into.floors.set(id, floor);
  for (const round of from.rounds) into.rounds.add(round);
  for (const round of from.backlogRounds) into.backlogRounds.add(round);
  into.damagedThrough = Math.max(into.damagedThrough, from.damagedThrough);
  return higher.length > 0;
}
