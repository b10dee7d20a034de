/**
 * Checks presence ("who is online") against the committed log and the simulated browser tabs, with a model that shares
 * no code with the product.
 *
 * Each open tab has a "hold", a record that keeps the tab's topic online. A hold ends only when the tab closes or its
 * node is declared dead. The topic gets a message (an "arrival") when it comes online, and an empty message when it
 * goes offline. A node may replace the arrival's `info` with that of one of the topic's tabs. The first log entry
 * after the topic's grace period must publish the empty message, unless the disks are full.
 */

import type { Command, Envelope, HoldPresenceCommand } from "../../../src/state-machine/command.ts";
import type { Applied, CommandResult } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { TimeBook } from "../time/time-book.ts";
import type { World } from "../world/world.ts";

/** Every presence topic begins with this. */
export const ONLINE = "online/";

/** A browser tab that keeps a presence topic online. Its name is sent as the `info` field of its presence command. */
export interface Tab {
  readonly name: string;
  readonly topic: string;
  readonly user: string;
  readonly graceMs: number;
}

interface Holder {
  readonly node: string;
  readonly incarnation: number;
  readonly tab: Tab;
}

/** Returns whether the command registers its node's current incarnation, which is how the state machine learns of a restart. */
export function provesStart(command: Command, result: CommandResult | undefined): boolean {
  if (command.kind === "hold-presence") return result?.kind !== "failed";
  return command.kind === "node-up" || command.kind === "open-session";
}

export class PresenceBook {
  readonly #world: World;
  readonly #time: TimeBook;
  /** All tabs, by name. */
  readonly #tabs = new Map<string, Tab>();
  readonly #open = new Set<Tab>();
  /** The records ("holds") that keep topics online, one for each open tab. The key is the node, its incarnation and the hold's number. */
  readonly #holders = new Map<string, Holder>();
  /** The topics that are online, each with the time at which its last grace period ends. */
  readonly #graceEndsMs = new Map<string, number>();
  /** The topics whose newest message is an arrival. */
  readonly #arrived = new Set<string>();
  /** The tabs that were open while their node was declared dead. */
  readonly #dropped = new Set<Tab>();
  /** The messages that the current batch must publish. */
  #due: string[] = [];
  /** The messages of the current batch that replace the `info` of an arrival. */
  #replacements: string[] = [];
  #timeMs = 0;
  /** The difference between the date and log time at the current command. A clock correction can change it within a batch. */
  #offsetMs = 0;

  constructor(world: World, time: TimeBook) {
    this.#world = world;
    this.#time = time;
  }

  opens(tab: Tab): void {
    this.#tabs.set(tab.name, tab);
    this.#open.add(tab);
  }

  closes(tab: Tab): void {
    this.#open.delete(tab);
  }

  /** Describes how the stream differs from the open tabs, or is `null` if they agree. */
  get difference(): string | null {
    const open = [...this.#open];
    for (const topic of this.#arrived)
      if (!open.some((tab) => tab.topic === topic)) return `${topic} outlives its connections`;
    const held = [...this.#holders.values()].map(({ tab }) => tab);
    for (const tab of held)
      if (!this.#open.has(tab)) return `the hold of ${tab.name} outlives its connection`;
    for (const tab of open)
      if (!held.includes(tab)) return `${tab.name} is open, and not present at ${tab.topic}`;
    return null;
  }

  applied(envelope: Envelope, { results, effects }: Applied): void {
    this.#timeMs = Math.max(this.#timeMs, envelope.timeMs);
    this.#due = [];
    this.#replacements = [];
    if (envelope.lacksCapacity !== true) this.#endGraces();
    for (const [at, command] of envelope.commands.entries()) this.#command(command, results[at]!, envelope);
    const messages = effects
      .flatMap((effect) => (effect.kind === "append" ? effect.messages : []))
      .filter(({ topic }) => topic.name.startsWith(ONLINE));
    for (const message of messages) this.#alternates(message);
    const published = messages.map(({ topic, payload }) => `${topic.name} ${Buffer.from(payload)}`);
    const [said, due] = [published, this.#due].map((some) => some.sort().join(", "));
    this.#world.check(said === due, () => `presence: [${said}] appear where [${due}] are due`);
  }

  #alternates({ topic: { name }, payload, retain }: StoredMessage): void {
    const isArrival = payload.byteLength > 0;
    if (this.#arrived.has(name) && this.#replacements.includes(`${name} ${Buffer.from(payload)}`)) return;
    this.#world.check(retain, () => `presence: a message of ${name} is not retained`);
    this.#world.check(
      isArrival !== this.#arrived.has(name),
      () => `presence: ${name} ${isArrival ? "arrives" : "ends"} twice in a row`,
    );
    if (isArrival) this.#arrived.add(name);
    else this.#arrived.delete(name);
  }

  #isHeld(topic: string): boolean {
    return [...this.#holders.values()].some(({ tab }) => tab.topic === topic);
  }

  #endGraces(): void {
    for (const [topic, endsMs] of this.#graceEndsMs) {
      if (endsMs > this.#timeMs || this.#isHeld(topic)) continue;
      this.#graceEndsMs.delete(topic);
      this.#due.push(`${topic} `);
      this.#world.counts["presences ended"] += 1;
    }
  }

  #command(command: Command, result: CommandResult, { origin: node, incarnation }: Envelope): void {
    if (command.kind === "correct-dates" && result.kind === "done") this.#offsetMs = command.offsetMs;
    if (provesStart(command, result)) this.#lose((it) => it.node === node && it.incarnation < incarnation);
    if (command.kind === "node-down")
      this.#lose((it) => it.node === command.node && it.incarnation === command.incarnation);
    if (command.kind === "transaction" && result.kind !== "failed")
      for (const { topic, messages } of command.writes)
        if (topic.startsWith(ONLINE)) this.#replaced(topic, `${Buffer.from(messages[0]!.payload)}`);
    if (command.kind !== "hold-presence" && command.kind !== "release-presence") return;
    const key = `${node} ${incarnation} ${command.hold}`;
    const known = this.#holders.get(key);
    if (command.kind === "hold-presence") {
      if (result.kind === "failed") this.#refused(command, result.code);
      else if (known === undefined)
        this.#hold(key, { node, incarnation, tab: this.#tabs.get(command.info ?? "")! });
    } else if (known !== undefined) {
      this.#world.check(
        !this.#open.has(known.tab),
        () => `presence: ${known.tab.name} is released while open`,
      );
      this.#release(key, known);
    }
  }

  /** Checks a write that replaces the `info` of a topic's arrival. */
  #replaced(topic: string, payload: string): void {
    const { user, info } = JSON.parse(payload);
    const tab = this.#tabs.get(info);
    this.#world.check(
      this.#graceEndsMs.has(topic) && tab?.topic === topic && tab.user === user,
      () => `presence: ${topic} is replaced with ${payload}`,
    );
    this.#world.counts["infos replaced"] += 1;
    this.#replacements.push(`${topic} ${payload}`);
    this.#due.push(`${topic} ${payload}`);
  }

  /** Checks a refused presence command. The only valid reason is a permission change, because these runs reach no limit. */
  #refused({ info, actor }: HoldPresenceCommand & Pick<Command, "actor">, code: string): void {
    const isOfRights = actor !== undefined && /^(not_authorized|login_)/.test(code);
    this.#world.check(isOfRights, () => `presence: the hold of ${info} is refused with ${code}`);
  }

  #hold(key: string, holder: Holder): void {
    const { counts } = this.#world;
    const { name, topic, user } = holder.tab;
    if (this.#dropped.delete(holder.tab)) counts["held again by a node taken for dead"] += 1;
    if (this.#isHeld(topic)) counts["further holders"] += 1;
    else if (this.#graceEndsMs.has(topic)) counts["back within the grace"] += 1;
    else {
      this.#graceEndsMs.set(topic, 0);
      this.#due.push(
        `${topic} ${JSON.stringify({ user, since: this.#timeMs + this.#offsetMs, info: name })}`,
      );
    }
    this.#holders.set(key, holder);
  }

  #lose(isLost: (holder: Holder) => boolean): void {
    for (const [key, holder] of this.#holders) {
      if (!isLost(holder)) continue;
      this.#world.counts["holds lost with their node"] += 1;
      if (this.#open.has(holder.tab)) this.#dropped.add(holder.tab);
      this.#release(key, holder);
    }
  }

  #release(key: string, { tab: { topic, graceMs } }: Holder): void {
    this.#holders.delete(key);
    const endsMs = this.#time.begins(`the grace of ${topic}`, graceMs);
    this.#graceEndsMs.set(topic, Math.max(this.#graceEndsMs.get(topic) ?? 0, endsMs));
  }
}
