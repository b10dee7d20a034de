/** The contents of the golden samples in publishers-v10.txt. */
import type { Command, Envelope } from "../../../src/state-machine/command.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { clientPublisher } from "../../../src/state-machine/publisher.ts";
import { change, loginOf, user } from "../access/changes.ts";
import { envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { LETTER, started } from "../consumers/script.ts";
import { PUBLISHERS, Stream } from "../contracts/message-store.stream.ts";
import type { Driver } from "../state-machine/driver.ts";
import { open } from "../state-machine/session-script.ts";

export const ANA = clientPublisher("ana", "phone-1");
const publish = publishOf("t", "x");

export const ENVELOPES: Readonly<Record<string, Envelope>> = {
  "records-publishers": { ...envelopeOf(publish), recordsPublishers: true },
  "dead-letter": envelopeOf({ kind: "bury", consumer: 1, job: 2, letter: { ...LETTER, publisher: ANA } }),
  "bridge-state": envelopeOf({
    kind: "receive",
    consumer: 1,
    topic: "t",
    autoCreate: true,
    message: publish.messages[0]!,
    isStateReport: true,
  }),
};

/** Returns a state with a retained message and a closed connection, both of which have a publisher. */
export function stateWithPublishers(): Driver {
  const driver = started({}, 10);
  driver.recordsPublishers = true;
  const connect: Command = open("phone-1", { identity: loginOf("ana") });
  driver.apply(
    change(user("ana")),
    connect,
    publishOf("t", "x", { sessionNumber: 1 }, { retain: true }),
    connect,
  );
  driver.checkpoint();
  return driver;
}

/** Messages of two topics. Each publisher has two consecutive messages in each topic, with different QoS. */
export const MESSAGES: readonly StoredMessage[] = (() => {
  const stream = new Stream();
  for (let at = 0; at < 36; at += 1)
    stream.message(1 + (at % 2), { publisher: PUBLISHERS[at >> 2]!, qos: ([0, 1, 2] as const)[at % 3]! });
  return stream.all;
})();
