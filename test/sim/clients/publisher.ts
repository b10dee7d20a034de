/**
 * A simulated publisher that submits commands one at a time or in bursts. Some publishes have an idempotency key, and
 * are retried if their outcome is unknown. Every result is checked against the list of observed messages (`Ledger`).
 */

import type { Command } from "../../../src/state-machine/command.ts";
import type { CommandResult, Published } from "../../../src/state-machine/effects.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import { calmly, type Setting } from "../nodes/setting.ts";
import { hasShortAge } from "../profile.ts";
import type { Chance } from "../world/chance.ts";

const KEPT_TOPICS = ["keep/a", "keep/b", "keep/b/c"];
const PASSING_TOPICS = ["temp/a", "temp/b"];
/** Topics that the broker removes once they are empty, because they have no retained message or key and nobody created them explicitly. */
const REPLY_TOPICS = ["keep/reply/a", "keep/reply/b", "temp/reply"];
/** The timeout for a result in a cluster of several voters, whose leader may be partitioned. */
const PATIENCE_MS = 1_500;
/** On a single node, a command without a result for this long is a violation. */
const STUCK_MS = 10_000;
const BURST_MAX = 4;
/** The error codes that leave a command's outcome unknown. */
const UNKNOWN: ReadonlySet<string> = new Set(["shutting_down", "outcome_unknown"]);

/** A publish with an idempotency key, which can be repeated. */
interface Keyed {
  readonly key: string;
  readonly topic: string;
  readonly ids: readonly string[];
  readonly messages: readonly OutgoingMessage[];
  answer: Published | null;
  /** Whether a result has reported the publish as new rather than as a duplicate. That may happen only once. */
  isTold: boolean;
}

interface Op {
  readonly life: Life;
  readonly command: Command;
  readonly ids: readonly string[];
  readonly keyed: Keyed | null;
  /** Whether the idempotency key was used with a different request before. */
  readonly conflicts: boolean;
  readonly sentMs: number;
  /** The highest acknowledged position when the publish was sent. A new message must get a higher position. */
  readonly after: number;
}

export class Publisher {
  readonly name: string;
  /** When set, the publisher starts no new publishes. */
  isQuiet = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  /** A separate random stream for retention choices, so that the other draws do not depend on them. */
  readonly #whims: Chance;
  readonly #door: () => Life | null;
  readonly #open = new Set<Op>();
  readonly #keys: Keyed[] = [];
  /** The keyed publishes whose outcome is unknown. */
  #unknown: Keyed[] = [];
  #number = 0;

  /** Creates a publisher. `door` returns a node that currently accepts commands, or `null` if there is none. */
  constructor(name: string, setting: Setting, door: () => Life | null) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`publisher ${name}`);
    this.#whims = this.#chance.stream("whims");
    this.#door = door;
    this.#think();
  }

  get waiting(): number {
    return this.#open.size;
  }

  get unknownKeys(): number {
    return this.#unknown.length;
  }

  /** Gives up on the commands pending at a dead process. */
  lost(life: Life): void {
    for (const op of [...this.#open]) if (op.life === life) this.#giveUp(op);
  }

  /** Publishes one more message, to check that a node responds. */
  probe(): void {
    const life = this.#door();
    if (life !== null) this.#publish(life, this.#chance.pick(KEPT_TOPICS), 1);
  }

  /** Retries one keyed publish whose outcome is unknown. */
  askAgain(): void {
    const life = this.#door();
    const keyed = this.#unknown.shift();
    if (life !== null && keyed !== undefined) this.#repeat(life, keyed);
    else if (keyed !== undefined) this.#unknown.push(keyed);
  }

  #think(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(calmly(this.#setting, profile.thinkMs)), () => {
      if (!this.isQuiet) this.#act();
      this.#expire();
      this.#think();
    });
  }

  #act(): void {
    const life = this.#door();
    if (life === null || this.#open.size >= BURST_MAX * 2) return;
    if (this.#setting.profile.topicRetention && this.#whims.of(0.15)) this.#setRetention(life);
    const times = this.#chance.of(0.2) ? this.#chance.whole(2, BURST_MAX) : 1;
    for (let i = 0; i < times && life.scope.alive; i += 1) this.#one(life);
  }

  #one(life: Life): void {
    const chance = this.#chance;
    const what = chance.unit();
    if (this.#unknown.length > 0 && what < 0.4) this.askAgain();
    else if (what < 0.55) this.#publish(life, chance.pick([...KEPT_TOPICS, ...PASSING_TOPICS]), 1);
    else if (what < 0.65) this.#publish(life, chance.pick(KEPT_TOPICS), chance.whole(2, 5));
    else if (what < 0.8) this.#publishWithKey(life);
    else if (what < 0.88 && this.#keys.length > 0) this.#repeat(life, chance.pick(this.#keys.slice(-8)));
    else if (what < 0.91) this.#conflict(life);
    else if (what < 0.95) this.#send(life, { kind: "delete-topic", topic: chance.pick(PASSING_TOPICS) });
    else this.#create(life);
  }

  #create(life: Life): void {
    const topic = this.#chance.pick(PASSING_TOPICS);
    this.#send(life, { kind: "create-topic", topic, retention: {}, ifMissing: this.#chance.of(0.5) });
  }

  /** Sets a random topic's retention by size, by age, by both, or to the node's default. */
  #setRetention(life: Life): void {
    const chance = this.#whims;
    const bytes = chance.pick([null, chance.whole(100, 2_000)]);
    const ageMs = chance.pick([null, null, chance.whole(50, 5_000)]);
    const topic = chance.pick([...KEPT_TOPICS, ...PASSING_TOPICS]);
    this.#send(life, { kind: "update-topic", topic, retention: { bytes, ageMs } });
  }

  #messages(life: Life, count: number): { ids: string[]; messages: OutgoingMessage[] } {
    const chance = this.#chance;
    const ids: string[] = [];
    const messages: OutgoingMessage[] = [];
    for (let i = 0; i < count; i += 1) {
      this.#number += 1;
      const id = `${this.name}-${this.#number}`;
      const bytes = chance.of(0.05) ? 0 : chance.of(0.03) ? 900 : chance.whole(1, 40);
      ids.push(id);
      messages.push({
        payload: payloadOf(id, bytes),
        contentType: contentTypeOf(id),
        qos: chance.pick([0, 1]),
        retain: chance.of(0.2),
        expiresAtMs: chance.of(0.05) ? life.broker.nowMs() + chance.whole(1, 1_500) : 0,
        properties: new Uint8Array(0),
      });
    }
    return { ids, messages };
  }

  #publish(life: Life, asked: string, count: number): void {
    const isReply = hasShortAge(this.#setting.profile) && this.#whims.of(0.4);
    const topic = isReply ? this.#whims.pick(REPLY_TOPICS) : asked;
    const { ids, messages: made } = this.#messages(life, count);
    const messages = isReply ? made.map((message) => ({ ...message, retain: false })) : made;
    this.#send(
      life,
      {
        kind: "publish",
        topic,
        messages,
        autoCreate: true,
        idempotency: null,
        sessionNumber: 0,
        receipt: null,
      },
      ids,
    );
  }

  #publishWithKey(life: Life): void {
    const { ids, messages } = this.#messages(life, this.#chance.whole(1, 3));
    const topic = this.#chance.pick(KEPT_TOPICS);
    this.#repeat(life, { key: `key of ${ids[0]}`, topic, ids, messages, answer: null, isTold: false });
  }

  #repeat(life: Life, keyed: Keyed): void {
    const { topic, messages, key, ids } = keyed;
    const idempotency = { key, digest: `digest of ${ids[0]}` };
    this.#send(
      life,
      { kind: "publish", topic, messages, autoCreate: true, idempotency, sessionNumber: 0, receipt: null },
      ids,
      keyed,
    );
  }

  #conflict(life: Life): void {
    const answered = this.#keys.slice(-8);
    if (answered.length === 0) return;
    const { key, topic } = this.#chance.pick(answered);
    const { ids, messages } = this.#messages(life, 1);
    const idempotency = { key, digest: `digest of ${ids[0]}` };
    this.#send(
      life,
      { kind: "publish", topic, messages, autoCreate: true, idempotency, sessionNumber: 0, receipt: null },
      ids,
      null,
      true,
    );
  }

  #send(
    life: Life,
    command: Command,
    ids: readonly string[] = [],
    keyed: Keyed | null = null,
    conflicts = false,
  ): void {
    const { world, ledger } = this.#setting;
    const op: Op = {
      life,
      command,
      ids,
      keyed,
      conflicts,
      sentMs: world.nowMs,
      after: ledger.acknowledgedThrough,
    };
    this.#open.add(op);
    if (ids.length > 0) world.counts.publishes += 1;
    world.tell(this.name, `${command.kind} ${ids.join(" ")}${keyed === null ? "" : " with its key"}`);
    life.submit(command, (result) => {
      this.#open.delete(op);
      this.#answered(op, result);
    });
  }

  #answered(op: Op, result: CommandResult): void {
    const { world, ledger } = this.#setting;
    world.tell(this.name, `${op.ids.join(" ")} ${tellOf(result)}`);
    if (result.kind === "published") this.#published(op, result);
    else if (op.command.kind === "publish" && result.kind === "failed") {
      world.check(
        op.conflicts === (result.code === "idempotency_conflict") || result.code !== "idempotency_conflict",
        () => `${op.ids.join(" ")} conflicts with nothing`,
      );
      if (UNKNOWN.has(result.code)) this.#giveUp(op);
      else if (op.keyed === null) ledger.refused(op.ids);
      // Retry later: this attempt was refused, but an earlier attempt with the same idempotency key may be in the log.
      else if (op.keyed.answer === null) this.#unknown.push(op.keyed);
    } else world.check(op.ids.length === 0, () => `a publish was answered ${result.kind}`);
  }

  #published(op: Op, answer: Published): void {
    const { world, ledger } = this.#setting;
    const { ids, keyed } = op;
    world.check(!op.conflicts, () => `${ids.join(" ")} was taken under the key of another`);
    ledger.acknowledged(ids, answer);
    if (!answer.replayed) {
      const isAfter = answer.firstPosition > op.after;
      world.check(isAfter, () => `${ids[0]} is at ${answer.firstPosition}, sent after ${op.after} was known`);
    }
    world.check(keyed !== null || !answer.replayed, () => `${ids[0]} has no key and is a repeat`);
    if (keyed === null) return;
    const first = keyed.answer;
    const isStable = first === null || sameAnswer(first, answer);
    world.check(isStable, () => `${keyed.key} was answered otherwise before`);
    world.check(answer.replayed || !keyed.isTold, () => `${keyed.key} was done for the first time twice`);
    if (!answer.replayed) keyed.isTold = true;
    if (first !== null) return;
    keyed.answer = answer;
    this.#keys.push(keyed);
    this.#unknown = this.#unknown.filter((other) => other !== keyed);
  }

  #giveUp(op: Op): void {
    this.#open.delete(op);
    const { keyed } = op;
    if (keyed !== null && keyed.answer === null && !this.#unknown.includes(keyed)) this.#unknown.push(keyed);
  }

  #expire(): void {
    const { world } = this.#setting;
    for (const op of [...this.#open]) {
      const ageMs = world.nowMs - op.sentMs;
      if (!op.life.isAlone && ageMs > PATIENCE_MS) this.#giveUp(op);
      if (op.life.isAlone && ageMs > STUCK_MS) world.fail(`${op.ids.join(" ")} is never answered`);
    }
  }
}

function sameAnswer(a: Published, b: Published): boolean {
  return (
    a.firstPosition === b.firstPosition &&
    a.firstOffset === b.firstOffset &&
    a.count === b.count &&
    a.timestampMs === b.timestampMs
  );
}

function tellOf(result: CommandResult): string {
  if (result.kind === "published") return `-> ${result.firstPosition}${result.replayed ? " again" : ""}`;
  return result.kind === "failed" ? `-> ${result.code}` : `-> ${result.kind}`;
}
