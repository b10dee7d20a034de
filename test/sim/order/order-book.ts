/**
 * Checks that a command whose sender has given up does not take effect after later ones. Clients report what they send.
 * This class then checks three things in the committed log: each publisher's order across connections, the deadlines of
 * writes, and the order of session takeovers.
 */
import type { Envelope } from "../../../src/state-machine/command.js";
import type { Applied } from "../../../src/state-machine/effects.js";
import type { StoredMessage } from "../../../src/state-machine/message.js";
import { identityOf, isDeadLetter, isFromBridge } from "../checkers/ledger.js";
import type { MqttConnection } from "../clients/mqtt-client.js";
import type { World } from "../world/world.js";
import type { Proposal } from "./proposals.js";

/** Nodes must order two events correctly if they are this far apart. The margin is needed because a frozen node misjudges arrival times. */
const CLEARLY_MS = 900;
const CLEARLY_FROZEN_MS = 2_500;
/** The kinds of command that, if applied late, could overwrite a client's own later writes. */
const WRITES: ReadonlySet<string> = new Set([
  "publish",
  "delay",
  "cancel-delay",
  "open-session",
  "delete-topic",
  "update-topic",
  "change-access",
]);

/** A message, with the sequence numbers of its first and last transmission. At QoS 2, any of its transmissions may be the stored one. */
interface Sent {
  readonly id: string;
  readonly publisher: string;
  readonly first: number;
  last: number;
}

export class OrderBook {
  readonly #world: World;
  readonly #patienceMs: number;
  readonly #sent = new Map<string, Sent>();
  /** Each publisher's most recently sent message that is in the log. */
  readonly #latest = new Map<string, Sent>();
  /** The connections, keyed by the id of their will. */
  readonly #connections = new Map<string, MqttConnection>();
  #sendings = 0;
  /** When the latest batch in the log was proposed. */
  #latestMs = 0;

  constructor(world: World, patienceMs: number) {
    this.#world = world;
    this.#patienceMs = patienceMs;
  }

  /** Records a transmission. If `isPromised` (order is guaranteed), it must not be stored after the publisher's later messages. */
  sends(publisher: string, id: string, isPromised: boolean): void {
    this.#sendings += 1;
    const sent = this.#sent.get(id) ?? { id, publisher, first: isPromised ? this.#sendings : 0, last: 0 };
    sent.last = Math.max(sent.last, isPromised ? this.#sendings : Number.POSITIVE_INFINITY);
    this.#sent.set(id, sent);
  }

  connects(will: string, connection: MqttConnection): void {
    if (connection.isPromised) this.#connections.set(will, connection);
  }

  /** Checks that a committed takeover does not let a clearly earlier CONNECT displace a later one. */
  takesOver(will: string | null, presentWill: string | null): void {
    const [taker, present] = [will, presentWill].map((it) => this.#connections.get(it ?? ""));
    if (taker?.arrivedMs === undefined || present?.arrivedMs === undefined) return;
    const earlierMs = Math.round(present.arrivedMs - taker.arrivedMs);
    const frozenUntilMs = Math.max(taker.life.scope.pausedUntilMs, present.life.scope.pausedUntilMs);
    const wasFrozen = frozenUntilMs > taker.arrivedMs - CLEARLY_MS;
    this.#world.check(
      earlierMs < (wasFrozen ? CLEARLY_FROZEN_MS : CLEARLY_MS),
      () =>
        `order: the CONNECT of ${will} takes over that of ${presentWill}, which came ${earlierMs} ms later`,
    );
  }

  applied(envelope: Envelope, { results, effects }: Applied, { atMs, isPromised }: Proposal): void {
    for (const effect of effects)
      if (effect.kind === "append") for (const message of effect.messages) this.#stored(message);
    this.#latestMs = Math.max(this.#latestMs, atMs);
    const lateMs = Math.round(this.#latestMs - atMs);
    if (!isPromised || lateMs <= this.#patienceMs + CLEARLY_FROZEN_MS) return;
    for (const [at, { kind }] of envelope.commands.entries()) {
      this.#world.check(
        !WRITES.has(kind) || results[at]?.kind === "failed",
        () => `order: the ${kind} of ${envelope.origin} takes effect ${lateMs} ms after it was proposed`,
      );
    }
  }

  #stored(message: StoredMessage): void {
    const sent = this.#sent.get(identityOf(message));
    if (sent === undefined || isDeadLetter(message) || isFromBridge(message)) return;
    const latest = this.#latest.get(sent.publisher) ?? sent;
    this.#world.check(
      sent.last >= latest.first,
      () => `order: ${sent.id} is stored behind ${latest.id}, which was sent after it`,
    );
    if (sent.first >= latest.first) this.#latest.set(sent.publisher, sent);
  }
}
