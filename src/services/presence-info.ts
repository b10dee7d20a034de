/**
 * Replaces the `info` of a presence's retained message once no open connection has that `info` any more, or if
 * a new connection asks for that.
 *
 * The state machine publishes only the first connection's `info`. A page that reconnects with other `info`
 * within the grace period would keep the old one for as long as it stays online. The correction is an ordinary
 * write by the process that serves the new connection, so it needs no new cluster version.
 */
import { createHash } from "node:crypto";
import type { Identity } from "../base/access/model.ts";
import type { Cancel, Clock } from "../base/runtime/clock.ts";
import type { NodeBroker } from "../replica/broker.ts";
import { immediateWrite } from "../state-machine/command.ts";
import { createMessage, type StoredMessage } from "../state-machine/message.ts";
import { NO_PROPERTIES, withUserProperty } from "../state-machine/message-properties.ts";

/** A connection that holds a presence, and has `info` or removes it. */
interface Connection {
  readonly topic: string;
  readonly info: string | null;
  readonly identity: Identity;
  readonly clientId: string;
  /** Whether its `info` has yet to replace that of the other connections. */
  replacesInfo: boolean;
}

interface Watch extends Connection {
  /** How many times the connection has been compared with its presence's message. */
  checks: number;
  /** The number of the check before which the message is not written again. */
  nextWrite: number;
}

export interface PresenceInfoOptions {
  readonly broker: Pick<NodeBroker, "submit" | "state" | "eventId" | "nowMs"> & {
    readonly messages: Pick<NodeBroker["messages"], "retained">;
  };
  readonly clock: Clock;
  /** Submits a connection's `hold-presence` command again. */
  readonly holdAgain: (hold: number) => void;
}

/** The interval between checks. It also limits how often a client can change its entry by reconnecting. */
const CHECK_MS = 250;
/** A connection counts as new during this many checks. */
const NEW_CHECKS = 12;
/** The number of checks between two writes for one connection, for example while the cluster refuses them. */
const WRITE_CHECKS = 8;
/** Larger messages are not parsed. An announcement is smaller, even if all of its `info` is escaped. */
const ANNOUNCEMENT_BYTES_MAX = 16 * 1_024;
const JSON_TYPE = "application/json";
const DECODER = new TextDecoder();
const SERIALS = 2 ** 32;
const DIGESTS = 2 ** 20;
/** The properties of a replaced message. A patch drops them, which tells the two kinds of write apart. */
const REPLACED = withUserProperty(NO_PROPERTIES, "jangada-announced", "true");

/**
 * Returns the id under which a process registers its `serial`th connection. The high bits are a digest of
 * `info`. The replicated state has the ids of all connections but not their `info`, and this lets every
 * process see whether any of them still has a given `info`.
 */
export function holdId(serial: number, info: string | null): number {
  return digestOf(info) * SERIALS + (serial % SERIALS);
}

/** Returns 0 if there is no `info`. */
function digestOf(info: string | null): number {
  return info === null ? 0 : 1 + (createHash("sha256").update(info).digest().readUInt32BE() % (DIGESTS - 1));
}

function digestIn(hold: number): number {
  return Math.floor(hold / SERIALS);
}

export class PresenceInfo {
  readonly #options: PresenceInfoOptions;
  /** The connections that are new, or whose `info` differs from that of their presence, by hold id. */
  readonly #watched = new Map<number, Watch>();
  #cancel: Cancel | null = null;

  constructor(options: PresenceInfoOptions) {
    this.#options = options;
  }

  /** Starts comparing a connection's `info` with its presence. Call this once its hold is committed. */
  watch(hold: number, connection: Connection): void {
    if (this.#watched.has(hold)) return;
    const watch = { ...connection, checks: 0, nextWrite: 0 };
    this.#watched.set(hold, watch);
    // A page may replace its connection before the next check, and only the first one asks for this.
    if (watch.replacesInfo) this.#check(hold, watch);
    this.#schedule();
  }

  forget(hold: number): void {
    this.#watched.delete(hold);
  }

  stop(): void {
    this.#watched.clear();
    this.#cancel?.();
  }

  #schedule(): void {
    if (this.#watched.size === 0) return;
    this.#cancel ??= this.#options.clock.after(CHECK_MS, () => {
      this.#cancel = null;
      for (const [hold, watch] of this.#watched) this.#check(hold, watch);
      this.#schedule();
    });
  }

  #check(hold: number, watch: Watch): void {
    const { broker } = this.#options;
    watch.checks += 1;
    const isNew = watch.checks <= NEW_CHECKS;
    const [message] = broker.messages.retained(watch.topic);
    const shown = message && announcementIn(message, broker.state.calendar.dateOf(message.timestampMs));
    if (message === undefined || shown === undefined || shown.info === watch.info) {
      watch.replacesInfo = false;
      // Keep watching a new connection, because a write for its predecessor may still be in flight.
      if (!isNew) this.forget(hold);
      return;
    }
    const presence = broker.state.presences.byTopic(watch.topic);
    if (presence === undefined || watch.checks < watch.nextWrite) return;
    if (!watch.replacesInfo) {
      // An older connection waits for the grace period, since the one that closed may only be reconnecting.
      if (!isNew && broker.nowMs() < presence.endsAtMs) return;
      const withInfo = [...presence.holders].filter((holder) => digestIn(holder.hold) !== 0);
      // Only the oldest connection writes, so that several processes do not overwrite each other.
      if (withInfo[0]?.hold !== hold) return;
      const shownDigest = digestOf(shown.info);
      if (withInfo.some((holder) => digestIn(holder.hold) === shownDigest)) return;
    }
    watch.nextWrite = watch.checks + WRITE_CHECKS;
    this.#replace(hold, watch, message, shown.since);
  }

  /** Writes the connection's `info` as its user. The result is ignored, because a later check tries again. */
  #replace(hold: number, connection: Connection, { position }: StoredMessage, since: number): void {
    const { broker, holdAgain } = this.#options;
    const { topic, info, identity, clientId } = connection;
    const payload = Buffer.from(JSON.stringify({ user: identity.user, since, info }));
    const message = createMessage({ payload, contentType: JSON_TYPE, retain: true, properties: REPLACED });
    const write = immediateWrite(
      {
        kind: "publish",
        topic,
        messages: [message],
        autoCreate: false,
        idempotency: null,
        sessionNumber: 0,
        receipt: null,
      },
      null,
    );
    // The condition keeps the write from undoing a concurrent patch or the end of the presence, but it needs
    // permission to read. Without that, the hold is repeated first, so that the message cannot outlive it.
    const mayRead = broker.state.access.permissionsOf(identity, clientId).mayRead(topic);
    if (!mayRead) holdAgain(hold);
    const tag = broker.eventId(position).split("-").at(-1) ?? "";
    const conditions = mayRead ? [{ topic, versions: [{ position, tag }], isNegated: false }] : [];
    broker.submit(
      { kind: "transaction", conditions, writes: [write], done: [], idempotency: null, clientId },
      () => undefined,
      identity,
      "accept",
    );
  }
}

interface Announcement {
  readonly since: number;
  readonly info: string | null;
}

/**
 * Parses a message that was published for a connection, at the date `dateMs`. Returns `undefined` if the
 * application has patched or replaced it, because such a status must survive reconnects. The state machine's
 * own message is recognised by its `since`, which is the date of the message.
 */
function announcementIn({ payload, properties }: StoredMessage, dateMs: number): Announcement | undefined {
  if (payload.length > ANNOUNCEMENT_BYTES_MAX) return undefined;
  try {
    const { since, info }: Readonly<Record<string, unknown>> = JSON.parse(DECODER.decode(payload));
    if (typeof since !== "number" || (typeof info !== "string" && info !== null)) return undefined;
    return since === dateMs || Buffer.compare(properties, REPLACED) === 0 ? { since, info } : undefined;
  } catch {
    return undefined;
  }
}
