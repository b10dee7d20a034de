import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { ConsumerJob } from "../../../src/state-machine/consumers/consumer-view.ts";
import { letterOf } from "../../../src/state-machine/dead-letters/letter-format.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import {
  buildMessageProperties,
  EMPTY_PROPERTIES,
  readMessageProperties,
} from "../../../src/state-machine/message-properties.ts";
import { Calendar } from "../../../src/state-machine/stream/calendar.ts";

it("a message that is dead-lettered repeatedly keeps its publisher's properties, and does not keep growing", () => {
  const own = ["long", "x".repeat(limits.messagePropertiesBytesMax - 100)] as const;
  let properties = buildMessageProperties({ ...EMPTY_PROPERTIES, responseTopic: "r", userProperties: [own] });
  for (let round = 0; round < 20; round += 1) {
    const message = {
      topic: { name: "$dead/c" },
      offset: 0,
      timestampMs: 1,
      expiresAtMs: 0,
      properties,
    } as StoredMessage;
    ({ properties } = letterOf(
      { message, id: "1-0-abcd" },
      { attempt: 1, reason: "no" } as ConsumerJob,
      new Calendar(),
    )!);
    const { responseTopic, userProperties } = readMessageProperties(properties);
    expect([responseTopic, userProperties[0]?.[1].length, userProperties.length]).toEqual([
      "r",
      own[1].length,
      7,
    ]);
  }
});
