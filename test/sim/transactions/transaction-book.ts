/**
 * Checks transactions against the committed log, with a model that shares no code with the product. Nothing but
 * transactions writes to the topics whose names start with `VALUES`, so the model can predict every message there.
 * `ConsumerBook` checks the jobs that a transaction marks as done, and `PresenceBook` the writes to presence topics.
 */
import type {
  Command,
  Envelope,
  ImmediateWrite,
  TransactionCommand,
  VersionCondition,
} from "../../../src/state-machine/command.ts";
import {
  type Applied,
  type CommandResult,
  DONE,
  type Published,
} from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { ONLINE } from "../presence/presence-book.ts";
import { Downtime } from "../time/downtime.ts";
import type { World } from "../world/world.ts";

export const VALUES = "values/";

type Step = readonly [Command, CommandResult];

export class TransactionBook {
  readonly #world: World;
  readonly #downtime = new Downtime();
  readonly #retained = new Map<string, StoredMessage>();
  readonly #answers = new Map<string, Published>();
  /** The current batch's messages that have not been matched with a write yet. */
  #messages: StoredMessage[] = [];
  #timeMs = 0;
  #tag = "";

  constructor(world: World) {
    this.#world = world;
  }

  /** Checks a batch. Returns a copy for the other checkers, in which each transaction is followed by the equivalent plain commands. */
  applied(envelope: Envelope, applied: Applied): [Envelope, Applied] {
    this.#timeMs = Math.max(this.#timeMs, envelope.timeMs);
    this.#messages = applied.effects
      .flatMap((effect) => (effect.kind === "append" ? effect.messages : []))
      .filter(({ topic }) => topic.name.startsWith(VALUES));
    const steps = envelope.commands.flatMap((command, at): Step[] => {
      const result = applied.results[at]!;
      this.#downtime.applied(command, result);
      if (command.kind === "genesis") this.#tag ||= command.streamTag;
      if (command.kind === "delete-topic" && result.kind === "done") this.#retained.delete(command.topic);
      if (command.kind !== "transaction") return [[command, result]];
      const [write] = command.writes;
      return write?.topic.startsWith(ONLINE) ? [[command, result]] : this.#judge(command, result);
    });
    this.#check(this.#messages.length === 0, "a message appears that no committed transaction has");
    return [
      { ...envelope, commands: steps.map(([command]) => command) },
      { ...applied, results: steps.map(([, result]) => result) },
    ];
  }

  #judge(command: TransactionCommand, result: CommandResult): Step[] {
    const { conditions, writes, done, idempotency } = command;
    const { counts } = this.#world;
    const first = this.#answers.get(idempotency?.key ?? "");
    if (first !== undefined) {
      counts["transactions repeated"] += 1;
      this.#check(
        JSON.stringify(result) === JSON.stringify({ ...first, replayed: true }),
        "a repeat gets another answer",
      );
      return [];
    }
    const unmet = conditions.findIndex((it) => "topic" in it && !this.#holds(it));
    const said = result.kind === "failed" && result.code === "precondition_failed" ? result.unmet?.index : -1;
    this.#check(said === unmet, `the first unmet condition is ${unmet}, and the machine says ${said}`);
    if (unmet !== -1) counts["unmet conditions"] += 1;
    if (result.kind !== "published") {
      const codes = ["precondition_failed", "lease_lost", "delayed_full"];
      this.#check(
        result.kind === "failed" && codes.includes(result.code),
        `one gets ${JSON.stringify(result)}`,
      );
      return [[command, result]];
    }
    counts.transactions += 1;
    if (idempotency !== null) this.#answers.set(idempotency.key, result);
    let position = result.firstPosition;
    const written = writes.map((write, nth): Step => {
      const { topic } = write;
      const place = result.places![nth]!;
      if (write.kind === "delay")
        return [write, { kind: "delayed", topic, key: write.key, dueMs: place, count: 1, replayed: false }];
      this.#written(write as ImmediateWrite, position, place);
      return [write, { ...result, topic, count: 1, firstPosition: position, lastPosition: position++ }];
    });
    const acked = done.map(
      ({ consumer, job, lease }): Step => [
        { kind: "ack", consumer, acks: [{ job, lease, outcome: "done", afterMs: null, reason: "" }] },
        { kind: "acked", stale: [] },
      ],
    );
    return [[command, DONE], ...written, ...acked];
  }

  #written(
    { topic, messages, expirySeconds, patchedBytesMax }: ImmediateWrite,
    position: number,
    offset: number,
  ): void {
    const stored = this.#messages.shift();
    this.#check(
      stored?.position === position && stored.offset === offset && stored.topic.name === topic,
      `the write to ${topic} is not at ${position}`,
    );
    if (stored === undefined) return;
    const text = textOf(messages[0]!);
    const expected = patchedBytesMax === 0 ? text : patched(this.#present(topic), text);
    this.#check(textOf(stored) === expected, `${topic} has ${textOf(stored)} in place of ${expected}`);
    if (expirySeconds !== null)
      this.#check(stored.expiresAtMs >= this.#timeMs + 1_000 * expirySeconds, `${topic} expires early`);
    if (stored.retain) this.#retained.set(topic, stored);
  }

  #present(topic: string): StoredMessage | undefined {
    const message = this.#retained.get(topic);
    const isThere =
      message?.payload.length &&
      (this.#downtime.expiriesOf(message).at(-1) || Number.POSITIVE_INFINITY) > this.#timeMs;
    return isThere ? message : undefined;
  }

  #holds({ topic, versions, isNegated }: VersionCondition): boolean {
    const present = this.#present(topic);
    if (present === undefined) return isNegated;
    const isNamed =
      versions === null || versions.some((it) => it.position === present.position && it.tag === this.#tag);
    return isNamed !== isNegated;
  }

  #check(isTrue: boolean, otherwise: string): void {
    this.#world.check(isTrue, () => `transactions: ${otherwise}`);
  }
}

function textOf({ payload }: Pick<StoredMessage, "payload">): string {
  return Buffer.from(payload).toString();
}

/** Applies a JSON merge patch. The simulated patches have no nested objects. */
function patched(present: StoredMessage | undefined, patch: string): string {
  const fields = { ...(present && JSON.parse(textOf(present))), ...JSON.parse(patch) };
  return JSON.stringify(fields, (_, value) => value ?? undefined);
}
