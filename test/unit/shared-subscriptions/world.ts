/**
 * A shared subscription with its workers and a leader that reads from a list of messages. Each command runs on two
 * state machines, of which only the second ever restarts.
 */
import { expect } from "vitest";
import type { AccessChange } from "../../../src/base/access/model.ts";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import type { QueueParts } from "../../../src/services/queues/parts.ts";
import {
  readFromBookmarks,
  readFromCursor,
  readLetters,
} from "../../../src/services/shared-subscriptions/group-reads.ts";
import type { Command, SessionProgress } from "../../../src/state-machine/command.ts";
import { letterOf, originalOf } from "../../../src/state-machine/dead-letters/letter-format.ts";
import type { Applied, SharedItem } from "../../../src/state-machine/effects.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { ReadQuery } from "../../../src/store/message-store.ts";
import type { FilterSet } from "../../../src/topics/filter-set.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, type Driver } from "../state-machine/driver.ts";
import { close, open, progress, subscribe } from "../state-machine/session-script.ts";
import { loginOf, withUsers } from "../state-machine/user-script.ts";

export const GROUP = { share: "g", filter: "t/#" };
/** Each worker has a user of the same name. */
export const WORKERS = ["a", "b", "c"];

export class World {
  readonly steady: Driver;
  readonly restarting: Driver;
  /** The stored messages, in order. Retention can be played by removing some. */
  messages: StoredMessage[] = [];
  /** The payloads of the dead letters, in order. */
  readonly letters: string[] = [];
  onAssigned: (worker: string, item: SharedItem) => void = () => undefined;
  #published = 0;
  #trimmedThrough = 0;

  constructor(options: MachineOptions = {}, levels: number | null = null, clusterVersion?: number) {
    this.steady = withUsers(options, WORKERS, clusterVersion);
    this.restarting = withUsers(options, WORKERS, clusterVersion);
    if (levels !== null) this.apply({ kind: "set-share", name: GROUP.share, order: "topic", levels });
  }

  get group() {
    return this.steady.machine.shares.find(GROUP.share, GROUP.filter)!;
  }

  apply(...commands: Command[]): Applied {
    const applied = this.steady.apply(...commands);
    const twin = this.restarting.apply(...commands);
    const told = ({ results, effects }: Applied) =>
      JSON.stringify([results, effects.filter(({ kind }) => kind !== "append")]);
    if (told(twin) !== told(applied)) expect(told(twin)).toBe(told(applied));
    this.messages.push(...appended(applied));
    for (const effect of applied.effects) {
      if (effect.kind !== "shared-assigned") continue;
      const { clientId } = this.steady.machine.sessions.byNumber(effect.session)!;
      for (const item of effect.items) this.onAssigned(clientId, item);
    }
    return applied;
  }

  restart(): void {
    this.restarting.checkpoint();
    this.restarting.restart();
    const [one, other] = [this.restarting.machine, this.steady.machine];
    expect(one.stateHash()).toBe(other.stateHash());
    expect(one.shares.memoryBytes).toBe(other.shares.memoryBytes);
    expect(new Set(one.shares.cursors())).toEqual(new Set(other.shares.cursors()));
  }

  wait(ms: number): void {
    this.steady.timeMs += ms;
    this.restarting.timeMs += ms;
    this.apply({ kind: "tick" });
  }

  /** Publishes one message for each topic below `t/`. A payload is `TOPIC:NUMBER`. Returns the payloads. */
  publish(topics: readonly string[], qos: 0 | 1 | 2 = 1): string[] {
    const payloads = topics.map((topic) => `${topic}:${this.#published++}`);
    this.apply(...payloads.map((payload, at) => publishOf(`t/${topics[at]}`, payload, {}, { qos })));
    return payloads;
  }

  access(op: "deny" | "undeny", to: string, filter: string): void {
    const change: AccessChange = { op, to, right: "read", filter };
    this.apply({ kind: "change-access", changes: [change] });
  }

  session(worker: string) {
    return this.steady.machine.sessions.byClientId(worker);
  }

  /** Connects a worker, subscribes it, and reports its window. */
  connect(worker: string, { window = 256, qos = 1, isClean = false, shares = [GROUP] } = {}): void {
    this.apply(
      open(worker, { identity: loginOf(worker), ...(isClean && { cleanStart: true, expirySeconds: 0 }) }),
    );
    const { number, epoch } = this.session(worker)!;
    this.apply(subscribe(number, epoch, ...shares.map((it) => ({ ...it, qos: qos as 0 | 1 | 2 }))));
    for (const { source } of this.session(worker)!.memberships) this.report(worker, { source, window });
  }

  disconnect(worker: string): void {
    const { number, epoch } = this.session(worker)!;
    this.apply(close(number, epoch));
  }

  report(worker: string, news: Partial<SessionProgress>): void {
    const { number, epoch } = this.session(worker)!;
    this.apply(progress(number, epoch, { source: this.group.number, ...news }));
  }

  /** Returns a message as its worker gets it. */
  messageOf({ position }: { position: number }): StoredMessage {
    const message = this.messages.find((it) => it.position === position)!;
    return message.topic.name.startsWith("$dead/")
      ? originalOf(message, this.steady.machine.calendar).message
      : message;
  }

  payloadOf(item: { position: number }): string {
    return Buffer.from(this.messageOf(item).payload).toString();
  }

  /** The payloads of a worker's unacknowledged messages. */
  held(worker: string): string[] {
    return (this.session(worker)?.shared ?? []).map((item) => this.payloadOf(item));
  }

  /** Acknowledges a worker's messages with these payloads, or all of them. Returns the payloads. */
  ack(worker: string, payloads = this.held(worker)): string[] {
    for (const item of this.session(worker)!.shared.filter((it) => payloads.includes(this.payloadOf(it))))
      this.report(worker, { source: item.source, done: [item.position] });
    return payloads;
  }

  /** Removes the stored messages up to a position, as retention would. */
  trim(through: number): void {
    this.messages = this.messages.filter(({ position }) => position > through);
    this.#trimmedThrough = through;
  }

  /** Returns the commands that the leader would submit now. */
  async leaderCommands(): Promise<Command[]> {
    const { group } = this;
    if (group?.needsLeader !== true) return [];
    const parts = this.#parts;
    const commands: (Command | null)[] = [await readLetters(parts, group)];
    const [hungry] = group.stored.bookmarks.hungry();
    commands.push(
      await (hungry
        ? readFromBookmarks(parts, group, hungry.bookmarks(), hungry.wanted)
        : readFromCursor(parts, group)),
    );
    for (const failed of group.outcomes.dead?.dying.values() ?? []) {
      const letter = letterOf(
        { message: this.messageOf(failed), id: "1-a" },
        failed,
        this.steady.machine.calendar,
      );
      commands.push({ kind: "bury-group", group: group.number, position: failed.position, letter });
    }
    return commands.filter((command) => command !== null);
  }

  submit(commands: readonly Command[]): void {
    for (const command of commands)
      this.letters.push(
        ...appended(this.apply(command)).map(({ payload }) => Buffer.from(payload).toString()),
      );
  }

  /** Lets the leader work until it has nothing to do. */
  async lead(): Promise<void> {
    for (let rounds = 0; this.group?.needsLeader; rounds += 1) {
      if (rounds === 1_000) throw new Error("the leader never finishes");
      this.submit(await this.leaderCommands());
    }
  }

  get #parts(): QueueParts {
    const { machine } = this.steady;
    const readRecent = ({ topics, after, through, messagesMax }: ReadQuery) => {
      const accepts = "ids" in topics ? (id: number) => topics.ids.includes(id) : topics.accepts;
      const all = this.messages.filter(
        ({ position, topic }) => position > after && position <= through && accepts(topic.id),
      );
      const messages = all.slice(0, messagesMax);
      return {
        messages,
        next: all.length > messagesMax ? messages.at(-1)!.position : through,
        trimmedThrough: 0,
      };
    };
    const trimmedThrough = () => this.#trimmedThrough;
    return {
      broker: { state: machine, messages: { trimmedThrough } },
      machine: () => machine,
      store: { readRecent, lastPosition: machine.head, trimmedThrough },
      selection: ({ filters }: FilterSet) => ({
        accepts: (id: number) => filterMatches(filters[0]!.filter, machine.topics.byId(id)?.name ?? ""),
      }),
      hasMessages: () => true,
      clock: { nowMs: () => machine.timeMs },
    } as unknown as QueueParts;
  }
}
