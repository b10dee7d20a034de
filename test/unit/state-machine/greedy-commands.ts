/** Generates valid commands of each kind that make the state grow as much as possible, to test the admission estimates. */

import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import { importedTopicOf } from "../../../src/base/topic-names/imported-topic.ts";
import {
  type Command,
  type DelayCommand,
  immediateWrite,
  type PublishCommand,
  type TransactionCommand,
  type Write,
} from "../../../src/state-machine/command.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import type { Chance } from "../../sim/world/chance.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { put } from "../consumers/script.ts";
import { delayOf } from "./delay-script.ts";
import { close, open, subscribe, willOf } from "./session-script.ts";

const many = <Item>(count: number, make: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => make(n));

/** A user of a login service with 250 grants. */
export const GRANTED: Identity = {
  ...ANONYMOUS_IDENTITY,
  by: "service",
  user: "greedy",
  grants: {
    read: many(125, (n) => `t/${n}/${"r".repeat(40)}/#`),
    write: ["t/#", ...many(124, (n) => `w/${n}/${"w".repeat(40)}/#`)],
  },
};
export const GROUPED: Identity = {
  ...ANONYMOUS_IDENTITY,
  by: "certificate",
  user: "grouped",
  groups: many(200, (n) => `@group-${n}`),
};
export const PLAIN: Identity = { ...ANONYMOUS_IDENTITY, by: "password", user: "plain", revision: 1 };

export const RULES: Command = {
  kind: "change-access",
  changes: [
    { op: "set-user", name: "plain", password: "hash" },
    { op: "use-login-service" },
    ...["plain", "grouped"].flatMap((to) =>
      (["read", "write"] as const).map((right) => ({ op: "grant", to, right, filter: "#" }) as const),
    ),
  ],
};

export function transactionOf(writes: readonly Write[]): TransactionCommand {
  return { kind: "transaction", conditions: [], writes, done: [], idempotency: null, clientId: "" };
}

export class Greedy {
  readonly #chance: Chance;
  readonly #machine: Machine;
  #made = 0;

  constructor(chance: Chance, machine: Machine) {
    this.#chance = chance;
    this.#machine = machine;
  }

  /** Every kind must be listed, or this does not compile. `null` marks a command that stores only its own fields. */
  readonly kinds: Record<Command["kind"], (() => Command) | null> = {
    "revoke-tokens": () => ({
      kind: "revoke-tokens",
      revocation: {
        ...{ issuer: "i".repeat(256), by: "id", key: "k".repeat(16), name: "n".repeat(1_024) },
        ...{ revokedAtMs: 1, untilMs: 2 ** 50 },
      },
    }),
    "revoke-certificates": () => ({
      kind: "revoke-certificates",
      certificates: Array.from({ length: 20 }, () => ({
        issuer: "i".repeat(256),
        serial: String(this.#next()).padStart(128, "A"),
      })),
    }),
    "set-share": () => ({
      kind: "set-share",
      name: "g0",
      order: this.#chance.pick(["none", "topic"] as const),
      levels: 0,
    }),
    "put-group": () => ({
      kind: "put-group",
      share: `kept${this.#chance.whole(0, 3)}`,
      filter: "kept/#",
      workers: Array.from({ length: this.#chance.pick([0, 50]) }, (_, at) => `${"w".repeat(200)}${at}`),
      seek: null,
    }),
    "delete-group": null,
    "fill-group": null,
    "fill-group-letters": null,
    "bury-group": null,
    "steer-group": null,
    publish: () => this.#acted(this.#publish()),
    delay: () => this.#acted(this.#delay(this.#chance.pick([1, 40]))),
    transaction: () => this.#acted({ ...transactionOf(this.#writes()), idempotency: this.#key() }),
    "create-topic": () => ({ kind: "create-topic", topic: this.#topic(), retention: {}, ifMissing: true }),
    "delete-topic": () => ({ kind: "delete-topic", topic: this.#topic() }),
    import: () => {
      const topic = this.#topic();
      const after = this.#machine.topics.byName(importedTopicOf(topic))?.newestPosition ?? 0;
      const messages = [{ ...this.#message(), retain: false }];
      return this.#acted({ kind: "import", topic, autoCreate: true, after, messages });
    },
    "open-session": () =>
      open(`c${this.#chance.whole(0, 5)}`, {
        identity: this.#login(),
        cleanStart: this.#chance.of(0.2),
        expirySeconds: this.#chance.pick([0, 1e6, 1e6]),
        will: this.#chance.of(0.3) ? null : willOf(this.#topic(), this.#message()),
      }),
    reauthenticate: () => {
      const [session, epoch] = this.#connection();
      return { kind: "reauthenticate", session, epoch, identity: this.#login() };
    },
    "close-session": () => close(...this.#connection(), { withWill: true }),
    "displace-session": () => ({
      kind: "displace-session",
      clientId: `c${this.#chance.whole(0, 5)}`,
      forget: true,
    }),
    subscribe: () => {
      const share = this.#chance.of(0.2) ? `g${this.#chance.whole(0, 1)}` : "";
      const qos = this.#chance.pick([1, 2] as const);
      const filters = this.#chance.of(0.5)
        ? ["#", "t/#", "+/#"]
        : many(share === "" ? 200 : 3, (n) => `t/${n}/#`);
      return subscribe(...this.#connection(), ...filters.map((filter) => ({ filter, share, qos })));
    },
    "hold-presence": () =>
      this.#acted({
        kind: "hold-presence",
        hold: this.#next(),
        topic: this.#topic(),
        graceMs: 0,
        clientId: "",
        autoCreate: true,
        info: this.#chance.pick([null, "\u0001".repeat(1_000)]),
      }),
    "announce-clients": () => ({ kind: "announce-clients", isOn: this.#chance.of(0.5) }),
    recur: () => ({
      kind: "recur",
      occurrences: [...this.#machine.delayed()]
        .filter(({ schedule }) => schedule)
        .map(({ number, dueMs }) => ({ number, dueMs, nextMs: 0 })),
    }),
    "put-consumer": () =>
      put(this.#machine, `c${this.#chance.whole(0, 1)}`, {
        filters: ["t/0", ...many(this.#chance.pick([0, 30]), (n) => `jobs/${n}`)],
        maxAttempts: 1,
      }),
    pull: () => ({ kind: "pull", consumer: this.#consumer(), pull: this.#next(), max: 5, waitMs: 0 }),
    ack: () => {
      const consumer = this.#consumer();
      const jobs = [...(this.#machine.consumers.byNumber(consumer)?.open ?? [])];
      return {
        kind: "ack",
        consumer,
        acks: jobs.map(({ number: job, lease }) => ({
          job,
          lease,
          outcome: "dead",
          afterMs: null,
          reason: "",
        })),
      };
    },
    bury: () => {
      const consumer = this.#consumer();
      const [job] = this.#machine.consumers.byNumber(consumer)?.dying ?? [];
      return { kind: "bury", consumer, job: job?.number ?? 0, letter: this.#message() };
    },
    "mark-backlog": null,
    "claim-push": () => ({
      kind: "claim-push",
      consumer: this.#machine.consumers.byName("bridge")?.number ?? 0,
    }),
    receive: () => ({
      kind: "receive",
      consumer: this.#machine.consumers.byName("bridge")?.number ?? 0,
      topic: this.#topic(),
      autoCreate: true,
      message: this.#message(),
    }),
    "change-access": () => ({
      kind: "change-access",
      changes: many(20, () => ({ op: "grant", to: "other", right: "read", filter: `x/${this.#next()}` })),
    }),
    // These need a stored dead letter, and then grow the state like a publish.
    "redrive-refused": null,
    "discard-refused": null,
    "mark-refusals": null,
    "change-schemas": () => ({
      kind: "change-schemas",
      set: [{ filter: `checked/${this.#next()}`, text: JSON.stringify({ title: "x".repeat(100) }) }],
      remove: [],
    }),
    "set-retention": () => ({
      kind: "set-retention",
      rule: { filter: `r/${this.#next()}`, bytes: 1e9, whenFull: "refuse" },
    }),
    // The duration is so long that no alarm is raised. An alarm's memory is reserved earlier, when its topic is first watched.
    "set-alarm": () => ({
      kind: "set-alarm",
      name: "quiet",
      settings: { filter: "t/new/#", where: [], when: "", until: "", forMs: 1e9 + this.#next() },
    }),
    "watch-topics": () => ({
      kind: "watch-topics",
      name: "quiet",
      revision: this.#machine.alarms.get("quiet")?.revision ?? 0,
      troubleMs: 0,
      readings: Array.from(this.#machine.topics.all(), ({ name: topic }) => ({
        topic,
        position: 0,
        sinceMs: this.#machine.timeMs,
        countedFromMs: this.#machine.timeMs,
        verdict: "none",
        value: "",
      })),
      isLast: false,
    }),
    "forget-topic": null,
    "restart-silences": null,
    "mute-alarm": null,
    "remove-alarm": null,
    "adopt-behaviour": null,
    "admit-edge": null,
    "cancel-delay": null,
    "correct-dates": null,
    "count-downtime": null,
    "delete-consumer": null,
    "end-topics": null,
    "evict-topics": null,
    "erase-letters": null,
    fill: null,
    "fill-lanes": null,
    genesis: null,
    "log-out": null,
    "measure-budgets": null,
    "node-down": null,
    "node-up": null,
    progress: null,
    release: null,
    "release-presence": null,
    "end-presence": null,
    "restore-tokens": null,
    "observe-token": null,
    "remove-retention": null,
    reply: null,
    "report-push": null,
    "steer-job": null,
    tick: null,
    unsubscribe: null,
    "update-topic": null,
  };

  #next(): number {
    this.#made += 1;
    return this.#made;
  }

  #topic(): string {
    return this.#chance.of(0.7) ? `t/${this.#chance.whole(0, 3)}` : `t/new/${this.#next()}`;
  }

  #login(): Identity {
    return this.#chance.pick([GRANTED, GROUPED, PLAIN]);
  }

  #acted(command: Command): Command {
    return { ...command, actor: { revision: this.#machine.access.revision, identity: this.#login() } };
  }

  #connection(): [session: number, epoch: number] {
    const connected = this.#machine.sessions.page(0, 100).filter(({ owner }) => owner !== null);
    const session = connected.length === 0 ? undefined : this.#chance.pick(connected);
    return [session?.number ?? 0, session?.epoch ?? 0];
  }

  #consumer(): number {
    return this.#machine.consumers.byName(`c${this.#chance.whole(0, 1)}`)?.number ?? 0;
  }

  #key(): PublishCommand["idempotency"] {
    return this.#chance.of(0.7)
      ? null
      : { key: `\n${this.#chance.whole(0, 30)}`.padEnd(200, "k"), digest: "0" };
  }

  #message(bytes = this.#chance.pick([10, 600, 30_000])): OutgoingMessage {
    const [message] = publishOf("", JSON.stringify({ a: "x".repeat(bytes) })).messages as [OutgoingMessage];
    const properties = this.#chance.of(0.2) ? new Uint8Array(bytes) : message.properties;
    return { ...message, properties, retain: this.#chance.of(0.6) };
  }

  #publish(): PublishCommand {
    const messages = this.#chance.of(0.8) ? [this.#message()] : many(100, () => this.#message(1));
    return publishOf(this.#topic(), "", { messages, idempotency: this.#key() });
  }

  #delay(count: number, bytes?: number): DelayCommand {
    const schedule = this.#chance.of(0.3) ? { schedule: { everyMs: 1_000, startMs: 1_000 } } : {};
    const messages = many(count, () => this.#message(count > 1 ? 1 : bytes));
    return delayOf(this.#topic(), `${this.#chance.of(0.3) ? 0 : this.#next()}`, { messages, ...schedule });
  }

  #writes(): Write[] {
    const kind = this.#chance.whole(0, 2);
    if (kind === 0) return many(20, () => ({ ...this.#delay(1, 1), key: `${this.#next()}` }));
    if (kind === 1)
      return many(3, () => (this.#chance.of(0.7) ? immediateWrite(this.#publish(), null) : this.#delay(1)));
    const patch = publishOf(this.#topic(), `{"b${this.#next()}":1}`, {}, { retain: true });
    return [immediateWrite(patch, null, 1e6)];
  }
}
