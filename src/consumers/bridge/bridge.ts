/** Runs one bridge, from a claim until another process or a change ends it: keeps one connection, and reports how it is doing. */
import type { ReportPushCommand } from "../../commands/command.js";
import { limits } from "../../limits/limits.js";
import type { Cancel } from "../../runtime/clock.js";
import type { Consumer } from "../../state-machine/consumers/consumer-view.js";
import type { Lease } from "../../state-machine/effects.js";
import { ackOf, beforeRetry, type ConsumerParts, printable, submit } from "../parts.js";
import type { Bridges, Running } from "../pusher.js";
import { Answers } from "./answers.js";
import { type BridgeSettings, isBridge, readBridge } from "./bridge-settings.js";
import { Inbound } from "./inbound.js";
import type { Dialer, Link, LinkEnd, LinkTerms } from "./link.js";
import { TopicMap } from "./mapping.js";
import { Outbound, type OutboundParts } from "./outbound.js";

/** A connection that has lasted so long was no failed try. */
const STEADY_MS = 10_000;

interface Connection {
  readonly link: Link;
  readonly beganMs: number;
  terms?: LinkTerms;
  inbound?: Inbound;
  outbound?: Outbound;
  /** Of its subscriptions. */
  problem: string;
  /**
   * Its report is committed, so no other process had claimed the bridge when it began. A deposed leader would otherwise take the
   * session over, and send old values after its successor's newer ones.
   */
  isAnnounced: boolean;
}

/** One lost connection says nothing about a message. */
function attemptsOf({ settings }: Consumer): number {
  return Math.max(2, settings.maxAttempts);
}

export function bridgesBy(dialer: Dialer): Bridges {
  return { isBridge, run: (parts, number) => new Bridge(parts, dialer, number) };
}

export class Bridge implements Running {
  readonly #parts: ConsumerParts;
  readonly #dialer: Dialer;
  readonly #number: number;
  readonly #answers: Answers;
  #revision = 0;
  #destination = "";
  #settings: BridgeSettings | null = null;
  #connection: Connection | null = null;
  /** The tries that have failed in a row. They choose the address and the pause. */
  #failures = 0;
  #cancelPause: Cancel | null = null;
  /** The job on which the last connections ended while it was sent alone, how many did, and how many began with a probe. */
  #suspect = { job: 0, ends: 0, probes: 0 };
  /** The settings have changed since the last subscription, so a new filter may bring retained messages. */
  #hasNewFilters = false;
  #isAnnouncing = false;
  #isStopped = false;

  constructor(parts: ConsumerParts, dialer: Dialer, number: number) {
    this.#parts = parts;
    this.#dialer = dialer;
    this.#number = number;
    this.#answers = new Answers(parts, number, () => this.look());
  }

  stop(): void {
    this.#isStopped = true;
    this.#answers.stop();
    this.#endPause();
    this.#disconnect(this.#parts.machine().consumers.byNumber(this.#number) === undefined);
  }

  /** Called after every change of the consumer. */
  look(): void {
    const consumer = this.#consumer();
    if (consumer === undefined) return;
    const { revision, settings, isPaused, isUnauthorized } = consumer;
    // An operator who has changed or resumed the bridge expects a try now.
    if (revision !== this.#revision) this.#endPause();
    this.#revision = revision;
    if (this.#settings === null || settings.destination !== this.#destination) {
      this.#disconnect();
      this.#hasNewFilters = this.#settings !== null;
      this.#destination = settings.destination;
      this.#settings = readBridge(settings.destination);
    }
    if (isPaused || isUnauthorized) {
      this.#disconnect();
      for (const job of consumer.open)
        if (!this.#answers.has(job.number)) this.#answers.add(ackOf(job, "release"));
    } else if (this.#connection !== null) this.#use(this.#connection, consumer);
    else if (this.#cancelPause === null) this.#connect(this.#settings);
  }

  #use(connection: Connection, { link }: Consumer): void {
    const { outbound, isAnnounced } = connection;
    // Jobs that a pause is still giving back must go out before the later ones.
    if (outbound === undefined || (!isAnnounced && !this.#answers.isEmpty)) return;
    if (!isAnnounced || link === null) void this.#announce(connection);
    if (isAnnounced) outbound.look();
  }

  #consumer(): Consumer | undefined {
    return this.#isStopped ? undefined : this.#parts.machine().consumers.byNumber(this.#number);
  }

  #connect(settings: BridgeSettings): void {
    const urls = [settings.url, ...settings.fallbacks];
    const fail = (end: LinkEnd): void => this.#ended(connection, end, urls.length);
    const link: Link = this.#dialer.open(settings, urls[this.#failures % urls.length] ?? settings.url, {
      connected: (terms) => {
        const consumer = this.#consumer();
        connection.terms = terms;
        const replay = terms.replay === "none" && this.#hasNewFilters ? "mixed" : terms.replay;
        if (consumer !== undefined) connection.inbound = new Inbound({ ...both, replay }, consumer);
      },
      subscribed: (problem) => {
        connection.problem = problem;
        this.#hasNewFilters = false;
        connection.outbound = new Outbound({
          ...both,
          answers: this.#answers,
          sendMax: connection.terms?.sendMax ?? 1,
          suspect: this.#toProbe(),
        });
        this.look();
      },
      received: (message, acknowledge) => connection.inbound?.take(message, acknowledge),
      ended: fail,
    });
    const both = {
      parts: this.#parts,
      consumer: () => this.#consumer(),
      link,
      topics: new TopicMap(settings),
      fail,
    };
    const connection: Connection = {
      link,
      beganMs: this.#parts.clock.monotonicMs(),
      problem: "",
      isAnnounced: false,
    };
    this.#connection = connection;
  }

  #disconnect(endsSession = false): void {
    const connection = this.#connection;
    this.#connection = null;
    connection?.inbound?.stop();
    connection?.outbound?.stop();
    connection?.link.close(endsSession);
  }

  #ended(connection: Connection, { reason, mayBeRefusal }: LinkEnd, addresses: number): void {
    const { clock, logger } = this.#parts;
    const consumer = this.#consumer();
    if (connection !== this.#connection || consumer === undefined) return;
    this.#disconnect();
    const { outbound, beganMs } = connection;
    const alone = outbound?.alone;
    const delivered = outbound?.delivered ?? 0;
    const isNewSuspect =
      mayBeRefusal && alone !== undefined && this.#blame(consumer, alone, delivered > 0, reason);
    const wasSteady = alone === undefined && clock.monotonicMs() - beganMs >= STEADY_MS;
    const hasWorked = outbound !== undefined && (delivered > 0 || wasSteady);
    this.#failures = hasWorked || (isNewSuspect && addresses === 1) ? 0 : this.#failures + 1;
    const rounds = Math.floor(this.#failures / addresses);
    this.#cancelPause = clock.after(
      Math.min(limits.bridgePauseFirstMs * 2 ** rounds, limits.bridgePauseMsMax),
      () => {
        this.#cancelPause = null;
        this.look();
      },
    );
    if (consumer.downSinceMs === 0)
      logger.warn(
        { consumer: consumer.name, reason: printable(reason) },
        "a bridge has no connection: its messages wait",
      );
    void this.#report("down", reason);
  }

  /**
   * In MQTT 3.1.1 a broker refuses a message by hanging up, and that message would hold up the bridge for ever. But a broker with a
   * full disk hangs up on all messages. So one is a dead letter only if its last connection has delivered another. Returns whether
   * the message has attempts left.
   */
  #blame(consumer: Consumer, lease: Lease, hasDelivered: boolean, reason: string): boolean {
    if (this.#suspect.job !== lease.number) this.#suspect = { job: lease.number, ends: 0, probes: 0 };
    this.#suspect.ends += 1;
    const { ends } = this.#suspect;
    if (ends < attemptsOf(consumer)) return true;
    if (hasDelivered)
      this.#answers.add(ackOf(lease, "dead", `${ends} connections ended on this message: ${reason}`));
    return false;
  }

  /** For a suspect's last attempt. After a probe that failed, the suspect has a connection to itself, in case the outage is over. */
  #toProbe(): OutboundParts["suspect"] {
    const consumer = this.#consumer();
    const { job, ends, probes } = this.#suspect;
    if (consumer === undefined || ends < attemptsOf(consumer) - 1 + probes) return null;
    this.#suspect.probes += 1;
    return { job, probes };
  }

  #endPause(): void {
    this.#cancelPause?.();
    this.#cancelPause = null;
    this.#failures = 0;
  }

  async #announce(connection: Connection): Promise<void> {
    const { terms, problem } = connection;
    if (this.#isAnnouncing || terms === undefined) return;
    this.#isAnnouncing = true;
    const { logger } = this.#parts;
    const fields = { consumer: this.#consumer()?.name, protocol: terms.protocol };
    const linked = this.#report("linked", terms.protocol);
    if (problem !== "") void this.#report("note", problem);
    if (await linked) {
      connection.isAnnounced = true;
      logger.info(fields, "a bridge is connected");
    } else await beforeRetry(this.#parts);
    this.#isAnnouncing = false;
    this.look();
  }

  /** Resolves with whether the report counts. */
  async #report(endpoint: ReportPushCommand["endpoint"], reason: string): Promise<boolean> {
    const command = { consumer: this.#number, revision: this.#revision, endpoint, reason: printable(reason) };
    return (await submit(this.#parts, { kind: "report-push", ...command })).kind !== "failed";
  }
}
