/** Runs one bridge, from a claim until another process or a change ends it: keeps one connection, and reports how it is doing. */

import type { Cancel } from "../../../base/runtime/clock.js";
import type { ReportPushCommand } from "../../../state-machine/command.js";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.js";
import { ackOf, beforeRetry, type ConsumerParts, printable, reportOf, submit } from "../parts.js";
import type { RunBridge, Running } from "../pusher.js";
import { Answers } from "./answers.js";
import { type BridgeSettings, readBridge } from "./bridge-settings.js";
import { Inbound } from "./inbound.js";
import type { BridgeLink, Dialer, LinkEnd, LinkTerms } from "./link.js";
import { remoteFiltersOf, TopicMap } from "./mapping.js";
import { Notifier } from "./notifier.js";
import { Outbound, pauseMs } from "./outbound.js";
import { Resend } from "./resend.js";
import { type HangUp, Suspects } from "./suspects.js";

/** A connection that has lasted so long was no failed try. */
const STEADY_MS = 10_000;
/** Between the tries of the first address, while a bridge without round robin is on a fallback. */
const RETURN_MS = 5_000;
/** The share of the observed rate that a bridge keeps to, and for how long: the cause may have been a passing one. */
const RATE_SHARE = 0.8;
const RATE_KEPT_MS = 600_000;
/** A retained message on which the other broker hangs up must not end every connection. */
const RESEND_TRIES = 3;
/** The other broker's own retained messages come first, since they may be newer. */
const RESEND_AFTER_MS = 500;
const SESSION_GONE =
  "the other broker no longer had the bridge's session, so what was published there meanwhile has not come in; raise its session expiry, or turn on its persistence";

interface Connection {
  readonly link: BridgeLink;
  readonly beganMs: number;
  terms?: LinkTerms;
  inbound?: Inbound;
  outbound?: Outbound;
  /** The position of the newest message when it was made. */
  head: number;
  /** Ends the tries of the first address. */
  cancelReturn?: Cancel;
  /** Set until the retained messages begin to go again. */
  cancelResend?: Cancel | undefined;
  /** What went wrong with its subscriptions, or "". */
  problem: string;
  /**
   * Its report is committed, so no other process had claimed the bridge when it began. A deposed leader would otherwise take the
   * session over, and send old values after its successor's newer ones.
   */
  isAnnounced: boolean;
}

export function bridgesBy(dialer: Dialer): RunBridge {
  return (parts, number) => new Bridge(parts, dialer, number);
}

class Bridge implements Running {
  readonly #parts: ConsumerParts;
  readonly #dialer: Dialer;
  readonly #number: number;
  readonly #answers: Answers;
  readonly #notifier: Notifier;
  readonly #suspects = new Suspects();
  /** The rate at which the other broker was found to discard nothing. */
  #found = { rate: 0, untilMs: 0 };
  /** An earlier connection has subscribed with the present client id. */
  #hadSession = false;
  /** The connections that have tried to send the retained messages again; `null` while that is not needed. */
  #resendTries: number | null = null;
  /** The other broker has brought none of the retained messages that are known here, so it is given back its own too. */
  #hasLostRetained = false;
  #revision = 0;
  #destination = "";
  #settings: BridgeSettings | null = null;
  #connection: Connection | null = null;
  /** The tries that have failed in a row. They choose the address and the pause. */
  #failures = 0;
  #cancelPause: Cancel | null = null;
  /** The settings have changed since the last subscription, so a new filter may bring retained messages. */
  #hasNewFilters = false;
  #isAnnouncing = false;
  #isStopped = false;

  constructor(parts: ConsumerParts, dialer: Dialer, number: number) {
    this.#parts = parts;
    this.#dialer = dialer;
    this.#number = number;
    this.#answers = new Answers(parts, number, () => this.look());
    this.#notifier = new Notifier(parts, number);
  }

  stop(): void {
    this.#isStopped = true;
    this.#answers.stop();
    this.#endPause();
    const isDeleted = this.#parts.machine().consumers.byNumber(this.#number) === undefined;
    this.#notifier.stop(isDeleted);
    this.#disconnect(isDeleted);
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
      // After a change of leader, only the count shows that there was a session.
      this.#hadSession = this.#settings === null && consumer.counts.received > 0;
      this.#found = { rate: 0, untilMs: 0 };
      this.#destination = settings.destination;
      this.#settings = readBridge(settings.destination);
      this.#notifier.tell(this.#settings, false);
    }
    if (isPaused || isUnauthorized) {
      this.#disconnect();
      this.#giveBack(consumer);
    } else if (this.#connection !== null) this.#use(this.#connection, consumer);
    else if (this.#cancelPause === null) this.#connect(this.#settings);
  }

  #giveBack({ open }: Consumer): void {
    for (const job of open) if (!this.#answers.has(job.number)) this.#answers.add(ackOf(job, "release"));
  }

  #use(connection: Connection, consumer: Consumer): void {
    const { outbound, isAnnounced } = connection;
    // Jobs that a pause is still giving back must go out before the later ones.
    if (outbound === undefined || (!isAnnounced && !this.#answers.isEmpty)) return;
    // Later jobs that were leased meanwhile may have taken their places.
    if (!isAnnounced && consumer.hasJobOutOfTurn()) this.#giveBack(consumer);
    else if (!isAnnounced || consumer.link === null) void this.#announce(connection);
    if (isAnnounced) outbound.look();
  }

  #consumer(): Consumer | undefined {
    return this.#isStopped ? undefined : this.#parts.machine().consumers.byNumber(this.#number);
  }

  #connect(settings: BridgeSettings): void {
    const urls = [settings.url, ...settings.fallbacks];
    const fail = (end: LinkEnd): void => this.#ended(connection, end, urls.length);
    const address = this.#failures % urls.length;
    const link: BridgeLink = this.#dialer.open(settings, urls[address] ?? settings.url, {
      connected: (terms) => {
        const consumer = this.#consumer();
        connection.terms = terms;
        connection.head = this.#parts.broker.head;
        const replay = terms.replay === "none" && this.#hasNewFilters ? "mixed" : terms.replay;
        if (consumer !== undefined) connection.inbound = new Inbound({ ...both, replay }, consumer);
      },
      subscribed: (problem) => {
        const isGone =
          this.#hadSession && connection.terms?.isSessionNew === true && remoteFiltersOf(settings).length > 0;
        if (isGone) this.#parts.logger.warn({ consumer: this.#consumer()?.name }, SESSION_GONE);
        connection.problem = [isGone ? SESSION_GONE : "", problem].filter((text) => text !== "").join("; ");
        const hasSent = this.#hadSession || (this.#consumer()?.counts.done ?? 0) > 0;
        if (settings.cleanSession || (hasSent && connection.terms?.isSessionNew)) this.#resendTries ??= 0;
        this.#hadSession = true;
        if (address > 0 && !settings.roundRobin) this.#returnLater(connection, settings);
        this.#hasNewFilters = false;
        connection.inbound?.subscribed();
        connection.outbound = new Outbound({
          ...both,
          answers: this.#answers,
          sendMax: connection.terms?.sendMax ?? 1,
          suspect: this.#suspects.toProbe(),
          rate: () => this.#rate(settings),
          outageThrough: connection.head,
          note: (text) => void this.#report("note", text),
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
      head: 0,
      problem: "",
      isAnnounced: false,
    };
    this.#connection = connection;
  }

  /** Only a CONNACK counts: a proxy in front of a broker that is down accepts connections too. */
  #returnLater(connection: Connection, settings: BridgeSettings): void {
    connection.cancelReturn = this.#parts.clock.after(RETURN_MS, () => {
      const trial = this.#dialer.open(settings, settings.url, {
        connected: () => {
          this.#disconnect();
          this.#endPause();
          this.look();
        },
        subscribed: () => undefined,
        received: () => undefined,
        ended: () => this.#returnLater(connection, settings),
      });
      connection.cancelReturn = () => trial.close(false);
    });
  }

  #resendSoon(connection: Connection, settings: BridgeSettings): void {
    const consumer = this.#consumer();
    if (consumer === undefined || this.#resendTries === null || this.#resendTries >= RESEND_TRIES) return;
    this.#resendTries += 1;
    const resend = new Resend(this.#parts, consumer, new TopicMap(settings), connection.head);
    const waitMs = remoteFiltersOf(settings).length > 0 ? RESEND_AFTER_MS : 0;
    connection.cancelResend = this.#parts.clock.after(waitMs, () => {
      connection.cancelResend = undefined;
      this.#hasLostRetained ||= connection.inbound?.hasKnownCopy === false;
      if (!this.#hasLostRetained) resend.leaveOutIncoming();
      connection.outbound?.resend(resend);
    });
  }

  #rate({ maxRate }: BridgeSettings): number {
    const { rate, untilMs } = this.#found;
    if (rate === 0 || this.#parts.clock.monotonicMs() > untilMs) return maxRate;
    return maxRate === 0 ? rate : Math.min(rate, maxRate);
  }

  /** Returns the words for the operator. */
  #slowDown(peak: number): string {
    const rate = Math.max(1, Math.floor(RATE_SHARE * peak));
    this.#found = { rate, untilMs: this.#parts.clock.monotonicMs() + RATE_KEPT_MS };
    return `; it seems to limit the rate, so the bridge sends ${rate} messages a second for a while; --max-rate sets a rate for good`;
  }

  #disconnect(endsSession = false): void {
    const connection = this.#connection;
    this.#connection = null;
    if (this.#settings !== null) this.#notifier.tell(this.#settings, false);
    if (
      connection?.isAnnounced &&
      connection.cancelResend === undefined &&
      !connection.outbound?.isResending
    ) {
      this.#resendTries = null;
      this.#hasLostRetained = false;
    }
    connection?.cancelResend?.();
    connection?.cancelReturn?.();
    connection?.inbound?.stop();
    connection?.outbound?.stop();
    connection?.link.close(endsSession);
  }

  #ended(connection: Connection, end: LinkEnd, addresses: number): void {
    const { clock, logger } = this.#parts;
    const consumer = this.#consumer();
    if (connection !== this.#connection || consumer === undefined) return;
    this.#disconnect();
    const { outbound, beganMs } = connection;
    const alone = outbound?.alone;
    const { delivered = 0, peak = 0 } = outbound?.inFlight ?? {};
    const { mayBeRefusal, wasTooFast = false } = end;
    const reason = end.reason + (wasTooFast && delivered > 0 ? this.#slowDown(peak) : "");
    // One message that gets no answer was the cause, and not the rate.
    if (mayBeRefusal && alone !== undefined && delivered === 0) this.#found = { rate: 0, untilMs: 0 };
    const hasHope =
      mayBeRefusal &&
      alone !== undefined &&
      this.#blame(consumer, { ...alone, reason, hasDelivered: delivered > 0 });
    const wasSteady = alone === undefined && clock.monotonicMs() - beganMs >= STEADY_MS;
    const hasWorked = outbound !== undefined && (delivered > 0 || wasSteady);
    this.#failures = hasWorked || (hasHope && addresses === 1) ? 0 : this.#failures + 1;
    const rounds = Math.floor(this.#failures / addresses);
    this.#cancelPause = clock.after(pauseMs(rounds), () => {
      this.#cancelPause = null;
      this.look();
    });
    if (consumer.downSinceMs === 0)
      logger.warn(
        { consumer: consumer.name, reason: printable(reason) },
        "a bridge has no connection: its messages wait",
      );
    void this.#report("down", reason);
  }

  /** Returns whether the next connection may fare better: the message is out of the way, or has attempts left. */
  #blame(consumer: Consumer, hangUp: HangUp): boolean {
    const answer = this.#suspects.endedOn(consumer, hangUp);
    if (answer !== null) this.#answers.add(answer);
    return answer !== null || this.#suspects.hasAttempts(consumer);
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
      if (connection === this.#connection && this.#settings !== null) {
        this.#notifier.tell(this.#settings, true);
        if (!connection.isAnnounced) this.#resendSoon(connection, this.#settings);
      }
      connection.isAnnounced = true;
      logger.info(fields, "a bridge is connected");
    } else await beforeRetry(this.#parts);
    this.#isAnnouncing = false;
    this.look();
  }

  /** Resolves with whether the report counts. */
  async #report(endpoint: ReportPushCommand["endpoint"], reason: string): Promise<boolean> {
    const report = reportOf({ number: this.#number, revision: this.#revision }, endpoint, reason);
    return (await submit(this.#parts, report)).kind !== "failed";
  }
}
