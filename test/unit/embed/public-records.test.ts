/** Tests which fields of a message record an application's event stream passes on to browsers. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { publicRecords } from "../../../src/embed/streams/events.ts";
import { envelopeJson } from "../../../src/protocols/http/message/envelope.ts";
import { copyMessage, createMessage, transientMessage } from "../../../src/state-machine/message.ts";
import { buildMessageProperties, EMPTY_PROPERTIES } from "../../../src/state-machine/message-properties.ts";
import { clientPublisher } from "../../../src/state-machine/publisher.ts";

const DATES = { dateOf: (timeMs: number) => timeMs };
const HEAD = '{"id":"1-a","topic":"t","offset":0,"timestamp":5,"payload":"x"';

it.each([
  ["a number", ',"hops":3'],
  ["a string", ',"origin":"a}"'],
  ["an object with a public field's name", ',"publisher":{"user":"ana","topic":"t"}'],
])("an unknown field that holds %s is removed from a record before it reaches a browser", (_kind, field) => {
  expect(publicRecords(`data: ${HEAD}${field}}\n\ndata: ${HEAD}}\n\n`)).toBe(`data: ${HEAD}}\n\n`.repeat(2));
});

it("a record sent to a browser has exactly its public fields, whatever text they contain", async () => {
  const pieces = [',"expiresAt":1', ',"a":', '"', "\\", "}", ",", "\n", "\u2028", "é", "x"];
  const text = fc.array(fc.constantFrom(...pieces), { maxLength: 4 }).map((parts) => parts.join(""));
  const pair = fc.oneof(
    fc.tuple(text, text),
    fc.constantFrom<[string, string]>(["jangada-event", "e"], ["jangada-end", "true"]),
  );
  const messages = fc.record({
    payload: fc.oneof(
      text.map((value) => Buffer.from(value)),
      fc.constant(Buffer.of(255)),
    ),
    contentType: text,
    retain: fc.boolean(),
    expiresAtMs: fc.nat(9),
    properties: fc
      .record({
        userProperties: fc.array(pair),
        responseTopic: text,
        correlationData: fc.option(fc.uint8Array()),
      })
      .map((given) => buildMessageProperties({ ...EMPTY_PROPERTIES, ...given })),
  });
  const property = fc.property(text, messages, fc.boolean(), text, (topic, message, withPublisher, name) => {
    const stored = copyMessage(transientMessage(topic, 5, createMessage(message)), {
      publisher: clientPublisher(name, topic),
    });
    const record = envelopeJson(stored, "1-a", DATES, withPublisher);
    const { expiresAt, userProperties, responseTopic, correlationData, ...expected } = JSON.parse(record);
    const lines = publicRecords(`${record}\n`.repeat(2), withPublisher).split("\n");
    expect(lines.map((line) => line && JSON.parse(line))).toEqual([expected, expected, ""]);
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});
