/** Tests that MQTT subscribers who ask for publishers share their encoded bytes only with each other. */
import { expect, it, vi } from "vitest";
import { NO_LIMITS } from "../../../../src/base/access/model.ts";
import { Permissions } from "../../../../src/base/access/permissions.ts";
import { PublishEncoder } from "../../../../src/protocols/mqtt/delivery/publish-encoder.ts";
import { PublisherStamps } from "../../../../src/protocols/mqtt/delivery/publisher-stamps.ts";
import { copyMessage, createMessage, transientMessage } from "../../../../src/state-machine/message.ts";
import { clientPublisher } from "../../../../src/state-machine/publisher.ts";
import { FilterSet } from "../../../../src/topics/filter-set.ts";
import { DeliveryBatch } from "../../../../src/topics/subscriber.ts";
import { optionsOf } from "../../state-machine/session-script.ts";

const FILTERS = new FilterSet(["a", "b"].map((filter) => ({ filter, qos: 0 })));
const seeing = (...filters: string[]) => new Permissions(["#"], [], NO_LIMITS, false, filters);
const asking = (...filters: string[]) =>
  new PublisherStamps(filters.map((filter) => ({ ...optionsOf({ filter }), withPublisher: true })));

function batchOf(...topics: string[]): DeliveryBatch {
  const messages = topics.map((topic, at) =>
    copyMessage(transientMessage(topic, 0, createMessage({ payload: Buffer.from("x") })), {
      position: at + 1,
      publisher: clientPublisher("ana", "phone"),
    }),
  );
  return new DeliveryBatch(FILTERS, messages, 0, messages.length);
}

it("a batch is encoded once for all subscribers that ask for publishers, and once for all others", () => {
  const ordinary = new PublishEncoder(5, () => 0);
  const encode = vi.spyOn(ordinary, "encode");
  const batch = batchOf("a", "b");
  for (let subscriber = 0; subscriber < 100; subscriber += 1) {
    const encoder = asking("a", "b").encoderFor(batch, seeing("#"), ordinary)!;
    expect(String(batch.encodedBy(encoder).bytes)).toContain('{"user":"ana","clientId":"phone"}');
    expect(String(batch.encodedBy(ordinary).bytes)).not.toContain("ana");
  }
  expect(encode).toHaveBeenCalledTimes(2);
});

it("a subscriber that gets only some publishers shares the bytes of a batch whose messages are all alike", () => {
  const ordinary = new PublishEncoder(5, () => 0);
  const shared = asking("a", "b").encoderFor(batchOf("a"), seeing("#"), ordinary);
  const stamps = asking("a");
  expect(stamps.encoderFor(batchOf("a", "a"), seeing("a"), ordinary)).toBe(shared);
  expect(stamps.encoderFor(batchOf("b"), seeing("a"), ordinary)).toBe(ordinary);
  expect(stamps.encoderFor(batchOf("a", "b"), seeing("a"), ordinary)).toBeNull();
});

it("a subscriber that has lost the permission stops sharing the bytes with publishers", () => {
  const ordinary = new PublishEncoder(5, () => 0);
  const stamps = asking("a", "b");
  expect(stamps.encoderFor(batchOf("a"), seeing("#"), ordinary)).not.toBeNull();
  expect(stamps.encoderFor(batchOf("a"), seeing("b"), ordinary)).toBeNull();
});
