/**
 * Delayed publishes as the committed log has them, in a model that shares no code with the product. Each is published by the first
 * entry at or after its due time, unless it was replaced or cancelled before or its user has lost the right. No other is.
 * A schedule is published by the first command that names its present occurrence after that is due.
 */

import { isDeepStrictEqual } from "node:util";
import type { Command, DelayCommand, Envelope, Occurrence } from "../../../src/commands/command.js";
import type { Applied, CommandResult, StoredMessage } from "../../../src/state-machine/effects.js";
import type { AccessBook } from "../access-book.js";
import { identityOf, isDeadLetter } from "../ledger.js";
import type { TimeBook } from "../time/time-book.js";
import type { World } from "../world.js";

/** The identity of every delayed message begins with this. */
export const DELAYED = "later-";

interface Waiting {
  readonly command: DelayCommand;
  readonly user: string;
  readonly dueMs: number;
  readonly number: number;
  readonly occurrences: number;
}

export class DelayBook {
  readonly name = "the log";
  readonly #world: World;
  readonly #time: TimeBook;
  readonly #access: AccessBook;
  readonly #messagesMax: number;
  /** By topic and key, in the order of arrival. */
  readonly #waiting = new Map<string, Waiting>();
  /** The due time that each Idempotency-Key was first answered with. */
  readonly #answered = new Map<string, number>();
  #lastNumber = 0;
  #timeMs = 0;
  #behaviour = 1;

  constructor(world: World, time: TimeBook, access: AccessBook, messagesMax: number) {
    this.#world = world;
    this.#time = time;
    this.#access = access;
    this.#messagesMax = messagesMax;
  }

  /** What is still to happen by itself; `null` for nothing. */
  get lacks(): string | null {
    const [first] = this.#waiting;
    if (first === undefined) return null;
    return `the delayed publish ${first[0]}, due ${first[1].dueMs - this.#timeMs} ms after the last entry`;
  }

  /** `undefined` if nothing waits under the key. */
  occurrencesOf(topic: string, key: string): number | undefined {
    return this.#waiting.get(`${topic} ${key}`)?.occurrences;
  }

  /** The access book must not have seen the envelope yet: what is due comes before its commands. */
  applied({ timeMs, commands }: Envelope, { results, effects }: Applied): void {
    this.#timeMs = Math.max(this.#timeMs, timeMs);
    const due = this.#takeDue();
    for (const [at, command] of commands.entries()) {
      if (command.kind === "recur") due.push(...command.occurrences.flatMap((it) => this.#recur(it)));
      else this.#command(command, results[at]!);
    }
    const expected = due.join(", ");
    const published = effects
      .flatMap((effect) => (effect.kind === "append" ? effect.messages : []))
      .filter((message) => !isDeadLetter(message) && identityOf(message).startsWith(DELAYED))
      .map((message) => describe(message, message.topic.name, message.timestampMs, message.expiresAtMs))
      .join(", ");
    this.#world.check(
      published === expected,
      () => `delayed: [${published}] appear where [${expected}] are due`,
    );
  }

  /** From behaviour 7 on, no node's clock makes a delay more than about 100 ms longer. */
  #dueMs(key: string, { delayMs, atMs }: DelayCommand): number {
    const endsMs = this.#time.begins(`the delay of ${key}`, delayMs);
    return Math.max(endsMs, delayMs > 0 && this.#behaviour >= 7 ? Math.min(atMs, endsMs + 101) : atMs);
  }

  #takeDue(): string[] {
    return [...this.#waiting]
      .filter(([, { command, dueMs }]) => command.schedule === undefined && dueMs <= this.#timeMs)
      .sort(([, a], [, b]) => a.dueMs - b.dueMs)
      .flatMap(([key, waiting]) => {
        this.#waiting.delete(key);
        return this.#publish(key, waiting);
      });
  }

  #publish(key: string, { command: { topic, messages, expirySeconds }, user }: Waiting): string[] {
    // What was delayed while the cluster was open goes by the grants of `@anonymous`, which cover everything.
    const hasRight = user === "" || this.#access.permitsAt(this.#access.version, user, "write", topic);
    this.#world.counts[hasRight ? "delayed publishes" : "delayed without the right"] += 1;
    const expiresAtMs =
      expirySeconds === null ? 0 : this.#time.begins(`the life of ${key}`, 1_000 * expirySeconds);
    return hasRight ? messages.map((message) => describe(message, topic, this.#timeMs, expiresAtMs)) : [];
  }

  #recur({ number, dueMs, nextMs }: Occurrence): string[] {
    const world = this.#world;
    const found = [...this.#waiting].find(([, it]) => it.number === number && it.dueMs === dueMs);
    const schedule = found?.[1].command.schedule;
    if (
      found === undefined ||
      schedule === undefined ||
      dueMs > this.#timeMs ||
      ("cron" in schedule && nextMs <= this.#timeMs)
    ) {
      world.counts["stale occurrences"] += 1;
      return [];
    }
    const [key, waiting] = found;
    const isCron = "cron" in schedule;
    // The simulator's expressions are steps of seconds.
    const periodMs = isCron ? 1_000 * Number.parseInt(schedule.cron.slice(2), 10) : schedule.everyMs;
    // A first occurrence that had passed before its commit is due at that commit, between two steps.
    let followingMs = isCron ? dueMs - (dueMs % periodMs) : dueMs;
    while (followingMs <= this.#timeMs) followingMs += periodMs;
    world.check(
      !isCron || nextMs === followingMs,
      () => `delayed: ${key} goes on at ${nextMs}, and not at ${followingMs}`,
    );
    world.counts[isCron ? "occurrences of cron" : "occurrences of periods"] += 1;
    this.#waiting.set(key, {
      ...waiting,
      dueMs: followingMs,
      occurrences: waiting.occurrences + 1,
    });
    return this.#publish(key, waiting);
  }

  /** The schedule that the command registers again. */
  #sameSchedule(key: string, { schedule }: DelayCommand): Waiting | undefined {
    const old = this.#waiting.get(key);
    return schedule !== undefined && isDeepStrictEqual(old?.command.schedule, schedule) ? old : undefined;
  }

  #command(command: Command, result: CommandResult): void {
    if (command.kind === "adopt-behaviour" && result.kind === "done")
      this.#behaviour = Math.max(this.#behaviour, command.behaviour);
    if (command.kind !== "delay" && command.kind !== "cancel-delay") return;
    const world = this.#world;
    const key = `${command.topic} ${command.key}`;
    const said = result.kind === "failed" ? result.code : result.kind;
    if (command.kind === "cancel-delay") {
      const waits = this.#waiting.delete(key);
      if (waits) world.counts["delays cancelled"] += 1;
      world.check(
        said === (waits ? "done" : "delayed_not_found"),
        () => `delayed: cancelling ${key} gives ${said}`,
      );
      return;
    }
    const others = [...this.#waiting].filter(([other]) => other !== key);
    const count = others.reduce((sum, [, it]) => sum + it.command.messages.length, command.messages.length);
    const isFull = count > this.#messagesMax;
    // The order book judges which publishes of an ended connection count.
    if (said === "session_displaced" && command.publisher !== 0) return;
    if (result.kind !== "delayed") {
      const isTrue =
        said === "delayed_full" ? isFull : said === "not_authorized" && command.actor !== undefined;
      world.check(isTrue, () => `delayed: ${key} is refused with ${said}`);
      return;
    }
    const firstMs = this.#answered.get(command.idempotency?.key ?? "");
    const same = this.#sameSchedule(key, command);
    const dueMs = firstMs ?? same?.dueMs ?? this.#dueMs(key, command);
    world.check(result.dueMs === dueMs, () => `delayed: ${key} is due at ${result.dueMs}, not at ${dueMs}`);
    if (firstMs !== undefined) return;
    if (command.idempotency !== null) this.#answered.set(command.idempotency.key, dueMs);
    if (this.#waiting.delete(key)) world.counts["delays replaced"] += 1;
    else world.check(!isFull, () => `delayed: ${key} is taken beyond the quota`);
    if (same === undefined) this.#lastNumber += 1;
    else world.counts["schedules registered again"] += 1;
    const { number = this.#lastNumber, occurrences = 0 } = same ?? {};
    this.#waiting.set(key, { command, user: command.actor?.login?.user ?? "", dueMs, number, occurrences });
  }
}

type Body = Pick<StoredMessage, "contentType" | "payload" | "qos" | "retain">;

function describe(message: Body, topic: string, atMs: number, expiresAtMs: number): string {
  const { qos, retain, payload } = message;
  return [identityOf(message), topic, atMs, expiresAtMs, qos, retain, payload.byteLength].join(" ");
}
