/**
 * Runs one MQTT bridge: maintains its connection and reports its status. The bridge runs from when this
 * process claims it until another process takes over or a configuration change stops it.
 */

import type { Cancel } from "../../../base/runtime/clock.ts";
import type { ReportPushCommand } from "../../../state-machine/command.ts";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.ts";
import { submit } from "../../queues/parts.ts";
import { ackOf, beforeRetry, type ConsumerParts, pushReportOf, sanitizeReason } from "../parts.ts";
import type { RunBridge, Running } from "../pusher.ts";
import { SentMessages } from "../sent-messages.ts";
import { AckBatcher } from "./ack-batcher.ts";
import { type BridgeSettings, readBridge } from "./bridge-settings.ts";
import { Inbound } from "./inbound.ts";
import type { BridgeLink, Dialer, LinkEnd, LinkTerms } from "./link.ts";
import { remoteFiltersOf, TopicMap } from "./mapping.ts";
import { Notifier } from "./notifier.ts";
import { Outbound, pauseMs } from "./outbound.ts";
import { type HangUp, PoisonMessageDetector } from "./poison-message-detector.ts";
import { Resend } from "./resend.ts";

/** How long a connection must last to count as successful, which resets the reconnect backoff. */
const STEADY_MS = 10_000;
/**
 * The interval between attempts to reach the primary address while a bridge without round robin is connected
 * to a fallback address.
 */
const RETURN_MS = 5_000;
/**
 * The fraction of its peak send rate to which a bridge slows down when the remote broker seems to limit the
 * rate. The slowdown expires after `SLOWDOWN_MS`, because the cause may be temporary.
 */
const SLOWDOWN_RATIO = 0.8;
const SLOWDOWN_MS = 600_000;
/**
 * The maximum number of connections that try to resend the retained messages. Without a limit, a retained
 * message that makes the remote broker disconnect would break every connection.
 */
const RESEND_TRIES = 3;
/**
 * The delay before retained messages are resent. It lets the remote broker's own retained messages arrive
 * first, since they may be newer.
 */
const RESEND_AFTER_MS = 500;
const SESSION_GONE =
  "the other broker no longer had the bridge's session, so what was published there meanwhile has not come in; raise its session expiry, or turn on its persistence";

interface Connection {
  readonly link: BridgeLink;
  readonly beganMs: number;
  terms?: LinkTerms;
  inbound?: Inbound;
  outbound?: Outbound;
  /** The position of the newest local message when the connection was established. */
  head: number;
  /** Cancels the attempts to switch back to the primary address. */
  cancelReturn?: Cancel;
  /** Cancels the scheduled resend of retained messages. Cleared when the resend starts. */
  cancelResend?: Cancel | undefined;
  /** A description of any problem with the connection's subscriptions, or "" if there is none. */
  problem: string;
  /**
   * Whether the bridge has committed a Raft entry that announces this connection. It forwards no messages
   * until then, because the commit proves that no other node has taken over the bridge. Without that proof, a
   * deposed leader could send old messages after the new leader has sent newer ones.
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
  readonly #acks: AckBatcher;
  readonly #notifier: Notifier;
  readonly #sent: SentMessages;
  readonly #suspects = new PoisonMessageDetector();
  /**
   * The estimated rate, in messages per second, that the remote broker accepts without discarding messages,
   * and when that estimate expires. A rate of 0 means no estimate.
   */
  #rateEstimate = { rate: 0, untilMs: 0 };
  /**
   * Whether the bridge has subscribed at the remote broker since its connection settings last changed. This
   * is used to detect that the broker has lost the bridge's session.
   */
  #hadSession = false;
  /**
   * When the remote broker may have lost its retained messages, the bridge sends them again. This counts the
   * attempts to do so, one per connection. It is `null` if nothing needs to be sent again.
   */
  #resendTries: number | null = null;
  /**
   * Whether the remote broker seems to have lost its retained messages: when the bridge subscribed, that
   * broker sent none of the ones that this cluster has. The bridge then restores even those that it
   * originally received from there.
   */
  #hasLostRetained = false;
  #revision = 0;
  #destination = "";
  #settings: BridgeSettings | null = null;
  #connection: Connection | null = null;
  /**
   * The number of consecutive failed connection attempts, which determines the next address and the backoff.
   */
  #failures = 0;
  #cancelPause: Cancel | null = null;
  /**
   * Whether the bridge's settings have changed since it last subscribed at the remote broker. If so, it may
   * have a new topic filter, and must expect that broker to send retained messages for it.
   */
  #hasNewFilters = false;
  #isAnnouncing = false;
  #isStopped = false;

  constructor(parts: ConsumerParts, dialer: Dialer, number: number) {
    this.#parts = parts;
    this.#dialer = dialer;
    this.#number = number;
    this.#acks = new AckBatcher(parts, number, () => this.look());
    this.#sent = new SentMessages(parts);
    this.#notifier = new Notifier(parts, number);
  }

  stop(): void {
    this.#isStopped = true;
    this.#acks.stop();
    this.#endPause();
    const isDeleted = this.#parts.machine().consumers.byNumber(this.#number) === undefined;
    this.#notifier.stop(isDeleted);
    this.#disconnect(isDeleted);
  }

  /**
   * Makes the MQTT bridge connect, disconnect or send messages, as its settings and delivery queue require.
   * Both are part of the replicated state, and this is called whenever they change.
   */
  look(): void {
    const consumer = this.#consumer();
    if (consumer === undefined) return;
    const { revision, settings, isPaused, isUnauthorized } = consumer;
    // Cancel the backoff: an operator who has changed or resumed the bridge expects an immediate attempt.
    if (revision !== this.#revision) this.#endPause();
    this.#revision = revision;
    if (this.#settings === null || settings.destination !== this.#destination) {
      this.#disconnect();
      this.#hasNewFilters = this.#settings !== null;
      // A new leader does not know whether the bridge had a session at the remote broker. Assume that it did
      // if the bridge has ever received a message.
      this.#hadSession = this.#settings === null && consumer.counts.received > 0;
      this.#rateEstimate = { rate: 0, untilMs: 0 };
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
    for (const job of open) if (!this.#acks.has(job.number)) this.#acks.add(ackOf(job, "release"));
  }

  #use(connection: Connection, consumer: Consumer): void {
    const { outbound, isAnnounced } = connection;
    // Send nothing until the bridge is connected. On a new connection (`!isAnnounced`), also wait until the
    // results of earlier deliveries (`#acks`) are committed. Some of those may put a message back in the
    // queue, and newer messages must not overtake it.
    if (outbound === undefined || (!isAnnounced && !this.#acks.isEmpty)) return;
    // Before a new connection starts sending, check whether the bridge holds a message that would overtake an
    // older one. For example, it may have taken message 2 from its delivery queue just as it was putting
    // message 1 back. If so, put all its messages back, to get them again in order.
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
          acks: this.#acks,
          sent: this.#sent,
          isQos0: connection.terms?.isQos0 === true,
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

  /**
   * Periodically probes the primary address and switches back when it works. Only a CONNACK counts as
   * success, because a proxy accepts TCP connections even when the broker behind it is down.
   */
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
    const { rate, untilMs } = this.#rateEstimate;
    if (rate === 0 || this.#parts.clock.monotonicMs() > untilMs) return maxRate;
    return maxRate === 0 ? rate : Math.min(rate, maxRate);
  }

  /**
   * Temporarily slows the bridge to a fraction of `peak`, the most messages that the remote broker accepted
   * in one second. Returns an explanation for the operator.
   */
  #slowDown(peak: number): string {
    const rate = Math.max(1, Math.floor(SLOWDOWN_RATIO * peak));
    this.#rateEstimate = { rate, untilMs: this.#parts.clock.monotonicMs() + SLOWDOWN_MS };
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
    // Stop throttling the bridge if the remote broker disconnected on the very first message. The throttle
    // rests on a guess that this broker enforces a rate limit, but a single message cannot have exceeded one.
    if (mayBeRefusal && alone !== undefined && delivered === 0) this.#rateEstimate = { rate: 0, untilMs: 0 };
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
        { consumer: consumer.name, reason: sanitizeReason(reason) },
        "a bridge has no connection: its messages wait",
      );
    void this.#report("down", reason);
  }

  /**
   * Records that the remote broker disconnected while only one message was in flight, so that message may be
   * the cause.
   *
   * Returns true if the bridge should reconnect without a longer backoff. That is worthwhile if the message
   * has delivery attempts left, or if it has now been postponed or made a dead letter.
   */
  #blame(consumer: Consumer, hangUp: HangUp): boolean {
    const ack = this.#suspects.endedOn(consumer, hangUp);
    if (ack !== null) this.#acks.add(ack);
    return ack !== null || this.#suspects.hasAttempts(consumer);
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

  /** Submits a status report for the bridge to the cluster, and returns whether it was accepted. */
  async #report(endpoint: ReportPushCommand["endpoint"], reason: string): Promise<boolean> {
    const report = pushReportOf({ number: this.#number, revision: this.#revision }, endpoint, reason);
    return (await submit(this.#parts, report)).kind !== "failed";
  }
}
