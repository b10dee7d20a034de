/** Compares a bridge's PUBLISH encoder with the mqtt-packet library. */
import { generate } from "mqtt-packet";
import { expect, it } from "vitest";
import { encodeClientPublish } from "../../../src/protocols/mqtt-client/publish.ts";
import type { LinkMessage } from "../../../src/services/consumers/bridge/link.ts";
import { NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import { buildMessageProperties, EMPTY_PROPERTIES } from "../../../src/state-machine/message-properties.ts";

const PLAIN: LinkMessage = {
  topic: "site/café",
  payload: Buffer.from("on"),
  qos: 1,
  retain: false,
  contentType: "",
  properties: NO_PROPERTIES,
  expirySeconds: 0,
};
const PACKET = { cmd: "publish", topic: PLAIN.topic, dup: false } as const;

it.for([4, 5])(
  "at protocol level %i, a bridge encodes PUBLISH exactly as the mqtt-packet library does",
  (protocolVersion) => {
    const around = (edge: number): number[] => Array.from({ length: 6 }, (_, n) => edge - 17 + n);
    for (const bytes of [0, ...around(2 ** 7), ...around(2 ** 14), 2 ** 21]) {
      const payload = Buffer.alloc(bytes, "x");
      for (const [messageId, qos, retain] of [
        [0, 0, true],
        [65_535, 1, false],
      ] as const) {
        const expected = generate({ ...PACKET, payload, messageId, qos, retain }, { protocolVersion });
        expect(
          encodeClientPublish({ ...PLAIN, payload }, messageId, retain, protocolVersion === 5).equals(
            expected,
          ),
        ).toBe(true);
      }
    }
  },
);

it.for([4, 5])(
  "at protocol level %i, a bridge's PUBLISH has properties only if that level supports them",
  (protocolVersion) => {
    const [contentType, value] = ["text/plain; é", "v".repeat(200)];
    const wire = buildMessageProperties({ ...EMPTY_PROPERTIES, userProperties: [["name", value]] });
    const message = { ...PLAIN, contentType, expirySeconds: 70_000, properties: wire };
    const properties = { messageExpiryInterval: 70_000, contentType, userProperties: { name: value } };
    const packet = { ...PACKET, payload: "on", messageId: 258, qos: 1, retain: true, properties } as const;
    expect(encodeClientPublish(message, 258, true, protocolVersion === 5)).toEqual(
      generate(packet, { protocolVersion }),
    );
  },
);
