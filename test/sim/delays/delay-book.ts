/**
 * Checks delayed publishes and schedules against the committed log, with a model that shares no code with the product.
 *
 * A delayed message must be published by the first log entry at or after its due time. It must not be published if it
 * was replaced or cancelled, or if its user has lost the permission. Nothing is published while the leader's disk is
 * full.
 *
 * A schedule publishes through `recur` commands. The first such command that names a due schedule must publish it,
 * unless the message would already have expired.
 *
 * Schedules also affect one-off messages. If any schedule exists, a one-off message that is a
 * second late waits for the next `recur` command. That command publishes all late messages, ordered by due time.
 *
 * When the clock is set back by up to three hours, a schedule must not repeat the times that it has already published.
 * That holds only for schedules with fixed times of day.
 */

import { isDeepStrictEqual } from "node:util";
import type {
  Command,
  DelayCommand,
  Envelope,
  Occurrence,
  RecurCommand,
} from "../../../src/state-machine/command.ts";
import type { DelayedView } from "../../../src/state-machine/delays/delay-view.ts";
import type { Applied, CommandResult } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { readMessageProperties } from "../../../src/state-machine/message-properties.ts";
import type { AccessBook } from "../access/access-book.ts";
import { identityOf, isDeadLetter } from "../checkers/ledger.ts";
import { Downtime } from "../time/downtime.ts";
import type { TimeBook } from "../time/time-book.ts";
import type { World } from "../world/world.ts";

/** The prefix of every delayed message's id. */
export const DELAYED = "later-";

/** A cron expression with fixed times of day (no wildcards) that still fires every second, so that a short run sees it. */
export const EVERY_FIXED_SECOND = "0-59 0-59 0-23 * * *";

/** Returns the period of a simulated cron expression. Each expression except EVERY_FIXED_SECOND has the form "every N seconds". */
function periodMsOf(cron: string): number {
  return cron === EVERY_FIXED_SECOND ? 1_000 : 1_000 * Number.parseInt(cron.slice(2), 10);
}

interface Waiting {
  readonly command: DelayCommand & Pick<Command, "actor">;
  readonly user: string;
  readonly dueMs: number;
  readonly number: number;
  readonly occurrences: number;
  readonly isDated: boolean;
  /** When the present wait began. */
  readonly beganMs: number;
  readonly lastDateMs: number;
}

/** A placeholder for the due time of a schedule whose next occurrence is not known yet. */
const UNTIMED = 1;
const PUT_OFF_MS = 1_800_000;

interface Owed {
  readonly key: string;
  readonly waiting: Waiting;
  readonly lastMs: number;
  readonly followingMs: number;
}

export class DelayBook {
  readonly name = "the log";
  readonly #world: World;
  readonly #downtime = new Downtime();
  readonly #time: TimeBook;
  readonly #access: AccessBook;
  readonly #messagesMax: number;
  /** The pending delayed publishes, by topic and key, in the order of arrival. */
  readonly #waiting = new Map<string, Waiting>();
  /** The due time in the first response for each Idempotency-Key. */
  readonly #answered = new Map<string, number>();
  /** The due times of the wills that wait for disk space. They share a queue with the one-off delayed messages. */
  #willsDueMs: readonly number[] = [];
  #timeMs = 0;
  #offsetMs = 0;

  constructor(world: World, time: TimeBook, access: AccessBook, messagesMax: number) {
    this.#world = world;
    this.#time = time;
    this.#access = access;
    this.#messagesMax = messagesMax;
  }

  /** Describes a delayed publish that is still outstanding, or is `null` if there is none. */
  get lacks(): string | null {
    // Ignore a publish that a clock correction has postponed by an hour, because the run ends before it is due.
    const first = [...this.#waiting].find(
      ([, { command, isDated, dueMs }]) =>
        !isDated || command.schedule !== undefined || dueMs - this.#timeMs < PUT_OFF_MS,
    );
    if (first === undefined) return null;
    return `the delayed publish ${first[0]}, due ${first[1].dueMs - this.#timeMs} ms after the last entry`;
  }

  /** Returns how often the schedule has occurred, or `undefined` if nothing is pending under the key. */
  occurrencesOf(topic: string, key: string): number | undefined {
    return this.#waiting.get(`${topic} ${key}`)?.occurrences;
  }

  /** Checks a committed batch. `AccessBook` must not have applied it yet, because due publishes precede the batch's commands. */
  applied(
    { timeMs, commands, lacksCapacity }: Envelope,
    { results, effects }: Applied,
    left: Iterable<DelayedView>,
  ): void {
    this.#timeMs = Math.max(this.#timeMs, timeMs);
    const due = lacksCapacity || this.#holdsSingles() ? [] : this.#takeDue(this.#timeMs);
    for (const [at, command] of commands.entries()) {
      if (command.kind === "correct-dates" && results[at]?.kind === "done") this.#correct(command.offsetMs);
      else if (command.kind === "count-downtime") this.#countDowntime(command, results[at]!);
      else if (command.kind === "recur") due.push(...(lacksCapacity ? [] : this.#recur(command)));
      else this.#command(command, results[at]!);
    }
    const expected = due.join(", ");
    const published = effects
      .flatMap((effect) => (effect.kind === "append" ? effect.messages : []))
      .filter((message) => !isDeadLetter(message) && identityOf(message).startsWith(DELAYED))
      .map((message) =>
        describe(message, message.topic.name, message.timestampMs, message.expiresAtMs, dueIn(message)),
      )
      .join(", ");
    this.#world.check(
      published === expected,
      () => `delayed: [${published}] appear where [${expected}] are due`,
    );
    this.#learn([...left]);
  }

  /** Copies each delayed publish's number from the state machine. The model cannot predict it, because wills use the same counter. */
  #learn(left: readonly DelayedView[]): void {
    this.#willsDueMs = left.filter(({ key }) => key.startsWith("will\t")).map(({ dueMs }) => dueMs);
    for (const { topic, key, number } of left) {
      const waiting = this.#waiting.get(`${topic} ${key}`);
      if (waiting?.number === 0) this.#waiting.set(`${topic} ${key}`, { ...waiting, number });
    }
  }

  /** Returns the log time at which a delayed publish is due. A wrong clock can extend a delay by only about 100 ms. */
  #dueMs(key: string, { delayMs, atMs, schedule }: DelayCommand): number {
    if (schedule !== undefined && "cron" in schedule) return Math.max(UNTIMED + 1, atMs - this.#offsetMs);
    const endsMs = this.#time.begins(`the delay of ${key}`, delayMs);
    return Math.max(endsMs, delayMs > 0 ? Math.min(atMs, endsMs + 101) : atMs && atMs - this.#offsetMs);
  }

  /** Moves the date-based due times after a clock correction. If the clock went back a minute or more, schedules get a new next occurrence. */
  #correct(offsetMs: number): void {
    const stepMs = offsetMs - this.#offsetMs;
    for (const [key, waiting] of this.#waiting) {
      const { schedule } = waiting.command;
      const everyMs = schedule !== undefined && "everyMs" in schedule ? schedule.everyMs : 0;
      const catchesUp = everyMs > 0 && stepMs > 0 && stepMs <= 1_000;
      if (!(catchesUp || this.#isDated(waiting)) || waiting.dueMs === UNTIMED) continue;
      let dueMs = waiting.dueMs - stepMs;
      if (schedule !== undefined && stepMs <= -60_000 && dueMs > this.#timeMs)
        dueMs = everyMs === 0 ? UNTIMED : this.#timeMs + 1 + ((dueMs - this.#timeMs - 1) % everyMs);
      this.#waiting.set(key, { ...waiting, dueMs });
    }
    this.#offsetMs = offsetMs;
  }

  #isDated({ command: { schedule }, isDated, dueMs }: Waiting): boolean {
    if (schedule === undefined) return isDated;
    return "cron" in schedule || (dueMs + this.#offsetMs - schedule.startMs) % schedule.everyMs === 0;
  }

  #countDowntime(command: Command, result: CommandResult): void {
    const shorten = this.#downtime.applied(command, result);
    if (shorten === null) return;
    for (const [key, it] of this.#waiting)
      if (!this.#isDated(it)) this.#waiting.set(key, { ...it, dueMs: shorten(it.beganMs, it.dueMs) });
  }

  #holdsSingles(): boolean {
    const all = [...this.#waiting.values()];
    const singles = all.filter(({ command }) => command.schedule === undefined);
    const timesMs = [...singles.map(({ dueMs }) => dueMs), ...this.#willsDueMs];
    const holds = singles.length < all.length && timesMs.some((dueMs) => this.#isLate(dueMs));
    if (holds) this.#world.counts["delays that waited for schedules"] += 1;
    return holds;
  }

  #isLate(dueMs: number): boolean {
    return this.#timeMs - dueMs >= 1_000;
  }

  #takeDue(throughMs: number): string[] {
    return [...this.#waiting]
      .filter(
        ([, { command, dueMs }]) =>
          command.schedule === undefined && dueMs <= Math.min(throughMs, this.#timeMs),
      )
      .sort(([, a], [, b]) => a.dueMs - b.dueMs)
      .flatMap(([key, waiting]) => {
        this.#waiting.delete(key);
        return this.#publish(key, waiting, waiting.dueMs);
      });
  }

  #publish(
    key: string,
    { command: { topic, messages, expirySeconds, actor }, user }: Waiting,
    dueMs: number,
  ): string[] {
    // A delayed publish from before the cluster had users gets the permissions of `@anonymous`, which cover every topic.
    const hasRight =
      user === "" ||
      actor?.identity?.grants?.write.includes("#") ||
      this.#access.permitsAt(this.#access.version, user, "write", topic);
    this.#world.counts[hasRight ? "delayed publishes" : "delayed without the right"] += 1;
    const expiresAtMs =
      expirySeconds === null ? 0 : this.#time.begins(`the life of ${key}`, 1_000 * expirySeconds);
    const said = this.#isLate(dueMs) ? String(dueMs + this.#offsetMs) : "";
    return hasRight
      ? messages.map((message) => describe(message, topic, this.#timeMs, expiresAtMs, said))
      : [];
  }

  #recur({ occurrences, delaysThroughMs = 0 }: RecurCommand): string[] {
    const owed = occurrences.flatMap((it) => this.#owed(it));
    owed.sort((a, b) => a.lastMs - b.lastMs || a.waiting.number - b.waiting.number);
    const published = owed.flatMap((it) => [...this.#takeDue(it.lastMs), ...this.#occur(it)]);
    return [...published, ...this.#takeDue(delaysThroughMs)];
  }

  #occur({ key, waiting, lastMs, followingMs }: Owed): string[] {
    if (this.#waiting.get(key) !== waiting) return [];
    const next = { ...waiting, dueMs: followingMs, beganMs: lastMs, occurrences: waiting.occurrences + 1 };
    this.#waiting.set(key, next);
    if (waiting.dueMs === UNTIMED) return [];
    const schedule = waiting.command.schedule!;
    const isFixed = "cron" in schedule && schedule.cron === EVERY_FIXED_SECOND;
    if (isFixed && schedule.startMs === 0 && this.#isDated(waiting)) {
      const dateMs = lastMs + this.#offsetMs;
      if (dateMs <= waiting.lastDateMs && dateMs > waiting.lastDateMs - 3 * 3_600_000) return [];
      this.#waiting.set(key, { ...next, lastDateMs: dateMs });
    }
    const lifeMs = 1_000 * (waiting.command.expirySeconds ?? Number.POSITIVE_INFINITY);
    const isExpired = this.#isLate(lastMs) && this.#timeMs - lastMs > lifeMs;
    if (this.#isLate(lastMs)) this.#world.counts[isExpired ? "expired occurrences" : "late occurrences"] += 1;
    return isExpired ? [] : this.#publish(key, waiting, lastMs);
  }

  #owed({ number, dueMs, nextMs }: Occurrence): Owed[] {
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
    const periodMs = isCron ? periodMsOf(schedule.cron) : schedule.everyMs;
    // Count cron periods from a fixed origin.
    const originMs = isCron ? -this.#offsetMs : dueMs;
    const followingMs = originMs + periodMs * (1 + Math.floor((this.#timeMs - originMs) / periodMs));
    world.check(
      !isCron || nextMs === followingMs,
      () => `delayed: ${key} goes on at ${nextMs}, and not at ${followingMs}`,
    );
    world.counts[isCron ? "occurrences of cron" : "occurrences of periods"] += 1;
    return [
      { key, waiting, lastMs: dueMs === UNTIMED ? 0 : Math.max(dueMs, followingMs - periodMs), followingMs },
    ];
  }

  /** Returns the existing schedule if the command registers an identical schedule. */
  #sameSchedule(key: string, { schedule }: DelayCommand): Waiting | undefined {
    const old = this.#waiting.get(key);
    if (old?.dueMs === UNTIMED) return undefined;
    return schedule !== undefined && isDeepStrictEqual(old?.command.schedule, schedule) ? old : undefined;
  }

  #command(command: Command, result: CommandResult): void {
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
    // Skip a publish from a connection that has ended, because `OrderBook` checks those.
    if (said === "session_displaced" && command.sessionNumber !== 0) return;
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
    const old = this.#waiting.get(key);
    const keepsRule = isDeepStrictEqual(old?.command.schedule, command.schedule);
    if (this.#waiting.delete(key)) world.counts["delays replaced"] += 1;
    else world.check(!isFull, () => `delayed: ${key} is taken beyond the quota`);
    if (same !== undefined) world.counts["schedules registered again"] += 1;
    const { number = 0, occurrences = 0, beganMs = this.#timeMs } = same ?? {};
    const isDated = command.delayMs === 0 && command.atMs > 0;
    this.#waiting.set(key, {
      command,
      isDated,
      user: command.actor?.identity?.user ?? "",
      dueMs,
      number,
      occurrences,
      beganMs,
      lastDateMs: keepsRule ? (old?.lastDateMs ?? 0) : 0,
    });
  }
}

type Body = Pick<StoredMessage, "contentType" | "payload" | "qos" | "retain">;

function dueIn({ properties }: StoredMessage): string {
  return new Map(readMessageProperties(properties).userProperties).get("jangada-due") ?? "";
}

function describe(message: Body, topic: string, atMs: number, expiresAtMs: number, due: string): string {
  const { qos, retain, payload } = message;
  return [identityOf(message), topic, atMs, expiresAtMs, due, qos, retain, payload.byteLength].join(" ");
}
