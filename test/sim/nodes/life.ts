/** A `Life` is one process of a member, edge or worker, from its start to its exit. Anything that it does after its exit is ignored. */
import type { Duplex } from "node:stream";
import type { Identity } from "../../../src/base/access/model.ts";
import type { Serving } from "../../../src/node/serving.ts";
import type { Replica } from "../../../src/replica/applying/replica.ts";
import type { ClusterControl } from "../../../src/replica/cluster-control.ts";
import type { LocalBroker } from "../../../src/replica/local-broker.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import type { ConsumerPort } from "../../../src/services/consumers/consumers.ts";
import type { PresenceService } from "../../../src/services/presences.ts";
import type { Requests } from "../../../src/services/requests/requests.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { MessageStore } from "../../../src/store/message-store.ts";
import type { Scope } from "../world/event-queue.ts";
import { Crashed } from "../world/world.ts";
import type { Setting } from "./setting.ts";

export interface Life {
  readonly id: string;
  readonly scope: Scope;
  readonly replica: Pick<Replica, "machine">;
  readonly store: Pick<MessageStore, "lastPosition" | "trimmedThrough">;
  readonly cluster: Pick<ClusterControl, "readBarrier">;
  readonly broker: LocalBroker;
  readonly consumers: ConsumerPort;
  readonly presences: PresenceService;
  readonly requests: Requests;
  /** Whether clients may use the process. */
  readonly isServing: boolean;
  /** Whether it is the only member of its cluster, so that it never lags and is never partitioned. */
  readonly isAlone: boolean;
  /** Returns whether an injected fault explains the error. */
  explains(error: unknown): boolean;
  /** Accepts the connection of an MQTT client. */
  attach(stream: Duplex): void;
  submit(command: Command, done: Done, identity?: Identity): void;
}

/** Records every new message and every removed topic in the ledger, before any subscriber can learn of it. */
export function watchEffects(
  { ledger, profile, history }: Setting,
  { id, scope }: Life,
  { listener }: Serving,
): void {
  const who = `node ${id}`;
  intercept(listener, "onEffect", (onEffect) => (effect) => {
    if (!scope.alive) throw new Crashed();
    if (effect.kind === "append") for (const message of effect.messages) ledger.observe(who, message);
    else if (effect.kind === "topic-deleted") ledger.deleted(effect.topic);
    else if (effect.kind === "topic-ended")
      ledger.ended(
        effect.topic,
        history.losses.evictions.isEvicted(effect.topic.id) ? 0 : profile.topicEmptyMs,
      );
    onEffect(effect);
  });
}

type Method = (...args: never[]) => unknown;

/** Replaces an object's method with the result of `wrap`, so that the product needs no hooks for the simulator. */
export function intercept<Name extends string, Target extends Record<Name, Method>>(
  object: Target,
  name: Name,
  wrap: (original: Target[Name]) => Target[Name],
): void {
  Object.assign(object, { [name]: wrap(object[name].bind(object) as Target[Name]) });
}
