/** One life of a member, an edge or a worker, as its clients see it. Nothing that a life does after its end is observed. */
import type { Duplex } from "node:stream";
import type { Identity } from "../../src/base/access/model.js";
import type { Serving } from "../../src/node/serving.js";
import type { ClusterControl } from "../../src/replica/cluster-control.js";
import type { LocalBroker } from "../../src/replica/local-broker.js";
import type { Replica } from "../../src/replica/replica.js";
import type { Done } from "../../src/replica/submitter.js";
import type { ConsumerPort } from "../../src/services/consumers/consumers.js";
import type { PresenceService } from "../../src/services/presences.js";
import type { Requests } from "../../src/services/requests/requests.js";
import type { Command } from "../../src/state-machine/command.js";
import type { MessageStore } from "../../src/store/message-store.js";
import type { Scope } from "./event-queue.js";
import type { Setting } from "./setting.js";
import { Crashed } from "./world.js";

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
  /** Its clients may use it. */
  readonly isServing: boolean;
  /** It is the only member of its group, so it is never behind and never cut off. */
  readonly isAlone: boolean;
  /** Whether a fault that was done to it explains the error. */
  explains(error: unknown): boolean;
  /** A client of MQTT connects. */
  attach(stream: Duplex): void;
  submit(command: Command, done: Done, identity?: Identity): void;
}

/** Every message and every end of a topic goes into the ledger before a subscriber can get it. */
export function watchEffects({ ledger, profile }: Setting, { id, scope }: Life, { listener }: Serving): void {
  const who = `node ${id}`;
  intercept(listener, "onEffect", (onEffect) => (effect) => {
    if (!scope.alive) throw new Crashed();
    if (effect.kind === "append") for (const message of effect.messages) ledger.observe(who, message);
    else if (effect.kind === "topic-deleted") ledger.deleted(effect.topic);
    else if (effect.kind === "topic-ended") ledger.ended(effect.topic, profile.topicEmptyMs);
    onEffect(effect);
  });
}

type Method = (...args: never[]) => unknown;

/** Replaces one object's method by what `wrap` makes of it, so that the product needs no hooks for the simulator. */
export function intercept<Name extends string, Target extends Record<Name, Method>>(
  object: Target,
  name: Name,
  wrap: (original: Target[Name]) => Target[Name],
): void {
  Object.assign(object, { [name]: wrap(object[name].bind(object) as Target[Name]) });
}
