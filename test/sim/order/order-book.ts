/**
 * Checks that a delayed command does not take effect after its sender has given up and sent newer ones. The simulated
 * clients report what they send, and this class compares that with the committed log. Each publisher's messages must
 * stay in order across reconnections, no write may be applied after its deadline, and an old CONNECT must not take over
 * a session from a newer one.
 */
import type { Envelope } from "../../../src/state-machine/command.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { identityOf, isDeadLetter, isFromBridge } from "../checkers/ledger.ts";
import type { MqttConnection } from "../clients/mqtt-client.ts";
import type { World } from "../world/world.ts";
import type { Proposal } from "./proposals.ts";

/** Two CONNECTs that arrive at least this far apart must be applied in that order. Closer ones may be applied in either order. */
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

  /** Records that a publisher sends a message. If `isPromised` is true, the message must not be stored after the publisher's later ones. */
  sends(publisher: string, id: string, isPromised: boolean): void {
    this.#sendings += 1;
    const sent = this.#sent.getOrInsert(id, {
      id,
      publisher,
      first: isPromised ? this.#sendings : 0,
      last: 0,
    });
    sent.last = Math.max(sent.last, isPromised ? this.#sendings : Number.POSITIVE_INFINITY);
  }

  connects(will: string, connection: MqttConnection): void {
    this.#connections.set(will, connection);
  }

  /** Checks a session takeover. The CONNECT that wins must not have arrived much earlier than the CONNECT that it replaces. */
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

  applied(envelope: Envelope, { results, effects }: Applied, { atMs }: Proposal): void {
    for (const effect of effects)
      if (effect.kind === "append") for (const message of effect.messages) this.#stored(message);
    this.#latestMs = Math.max(this.#latestMs, atMs);
    const lateMs = Math.round(this.#latestMs - atMs);
    if (lateMs <= this.#patienceMs + CLEARLY_FROZEN_MS) return;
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
