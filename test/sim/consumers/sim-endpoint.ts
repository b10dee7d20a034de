/** A simulated webhook endpoint that consumers push jobs to. It may accept a job, refuse it, respond slowly, go down, or return 410 Gone. */
import type { Push, PushOutcome, PushSender } from "../../../src/services/consumers/sender.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { History } from "../checkers/history.ts";
import type { Life } from "../nodes/life.ts";
import type { Profile } from "../profile.ts";
import type { Chance } from "../world/chance.ts";
import type { World } from "../world/world.ts";

/** Returns whether every worker and endpoint fails on this message. The offset decides, so a retried dead letter fails again. */
export function alwaysFails({ offset }: StoredMessage): boolean {
  return offset % 11 === 3;
}

export class SimEndpoint {
  readonly #world: World;
  readonly #profile: Profile;
  readonly #history: History;
  readonly #chance: Chance;
  /** When the current outage ends, by consumer name. */
  readonly #downUntilMs = new Map<string, number>();

  constructor(world: World, profile: Profile, history: History) {
    this.#world = world;
    this.#profile = profile;
    this.#history = history;
    this.#chance = world.chance.stream("endpoint");
  }

  senderOf(life: Life): PushSender {
    const world = this.#world;
    /** The pushes that are in flight. Each is identified by the set of responses that `ConsumerBook.pushed` returned for its lease. */
    const underWay = new Set<Set<string>>();
    const send: PushSender["send"] = (push, done) => {
      if (!life.scope.alive) return () => undefined;
      const heard = this.#check(life, push);
      const what = `push of ${push.message.position}#${push.attempt} for ${push.consumer}`;
      world.check(!underWay.has(heard), () => `node ${life.id} has the ${what} under way twice`);
      underWay.add(heard);
      const receipt = world.receipts.ofConsumer(
        life.consumers.byName(push.consumer)!.number,
        push.message.position,
      );
      receipt.isReceived = true;
      const isBlamed = life.consumers.byName(push.consumer)?.settings.giveUpMs !== undefined;
      const isSlow = !world.isCalm && this.#chance.of(0.05);
      const tookMs = Math.min(push.timeoutMs, this.#chance.around(isSlow ? 5 * this.#profile.whimMs : 2));
      const answer = (): void => {
        const outcome = this.#outcomeOf(push, isBlamed);
        underWay.delete(heard);
        heard.add(outcome.kind);
        receipt.isAcknowledged ||= outcome.kind === "done";
        world.counts[outcome.kind === "down" ? "pushes into an outage" : "pushes"] += 1;
        world.tell(`n${life.id}`, `${what} -> ${outcome.kind}`);
        done(outcome);
      };
      const cancel = world.after(tookMs, answer, life.scope);
      return () => {
        underWay.delete(heard);
        cancel();
      };
    };
    return { send, close: () => undefined };
  }

  /** Checks that a push agrees with the state of the node that sends it. That state may be outdated if the node is partitioned. */
  #check(life: Life, push: Push): Set<string> {
    const { appliedIndex, access, consumers } = life.replica.machine;
    const { number, isPaused, owner, settings } = consumers.byName(push.consumer)!;
    const isItsTurn = !isPaused && owner?.node === life.id && settings.destination === push.destination;
    this.#world.check(
      isItsTurn,
      () => `node ${life.id} pushes ${push.consumer}, which is paused or not its own`,
    );
    return this.#history.consumers.pushed(number, push, appliedIndex, access.revision);
  }

  /** Picks the endpoint's response to a push. If `isBlamed` is set, an endpoint that is down may also report the job as "refused". */
  #outcomeOf({ consumer, message }: Push, isBlamed: boolean): PushOutcome {
    const { nowMs, isCalm } = this.#world;
    const chance = this.#chance;
    const { whimMs } = this.#profile;
    if (!isCalm && chance.of(0.02)) this.#downUntilMs.set(consumer, nowMs + chance.around(5 * whimMs));
    if (!isCalm && nowMs <= (this.#downUntilMs.get(consumer) ?? -1))
      return {
        kind: isBlamed && chance.of(0.7) ? "refused" : "down",
        reason: "503",
        retryAfterMs: chance.of(0.5) ? undefined : chance.pick([0, 1_500]),
      };
    if (!isCalm && chance.of(0.01)) return { kind: "gone", reason: "410" };
    const fails = alwaysFails(message) || (!isCalm && chance.of(0.15));
    return fails
      ? { kind: isBlamed ? "refused" : "failed", reason: `an error for ${message.position}` }
      : { kind: "done" };
  }
}
