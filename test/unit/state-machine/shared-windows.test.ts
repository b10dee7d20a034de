/** Tests how a member of a shared subscription reports its capacity and returns unsent messages, and how both are stored. */

import { expect, test } from "vitest";
import { ByteWriter } from "../../../src/base/codec/byte-writer.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { BASE_FORMAT_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { SessionProgress } from "../../../src/state-machine/command.ts";
import {
  decodeMember,
  encodeMember,
  NO_TRIAL,
} from "../../../src/state-machine/shared-subscriptions/shared-records.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { progress } from "./session-script.ts";
import { ShareScript } from "./share-script.ts";

function scriptAt(clusterVersion: number): ShareScript {
  const script = new ShareScript();
  script.driver.apply({ kind: "adopt-behaviour", clusterVersion });
  script.join("a", { qos: 2 });
  return script;
}

function report(script: ShareScript, client: string, news: Partial<SessionProgress>): string {
  const { session, epoch } = script.of(client);
  const command = progress(session, epoch, { source: script.source(client), ...news });
  return script.told(script.driver.apply(command));
}

test("a shared subscription member gets one message until it reports its capacity, and gives back unsent ones at capacity 0", () => {
  const script = scriptAt(6);
  expect(script.publish(2, 5)).toBe("a 1q2");
  expect(report(script, "a", { window: 3 })).toBe("a 2q2 3q2");
  expect(script.join("b", { qos: 2 })).toBe("b 4q2");
  expect(report(script, "a", { window: 0, begun: [1] })).toBe("");
  script.driver.checkpoint();
  script.driver.restart();
  expect(report(script, "b", { window: 3 })).toBe("b 2q2 3q2");
  expect(script.held("a")).toBe("1q2");
});

test("cluster version 5 ignores a shared subscription member's reported capacity and the messages that it gives back", () => {
  const script = scriptAt(5);
  expect(script.publish(2, 3)).toBe("a 1q2 2q2 3q2");
  script.join("b", { qos: 2 });
  expect(report(script, "a", { window: 0, begun: [] })).toBe("");
  expect(script.publish(2, 2)).toBe("b 4q2; a 5q2");
});

test("a progress report that includes a shared subscription member's capacity matches the expected bytes", () => {
  const commands = [progress(1, 2, { source: 5, window: 0, begun: [7, 8] })];
  const envelope = { origin: "1", incarnation: 1, sequence: 1, timeMs: 1, commands };
  const bytes = Buffer.from(encodeEnvelope(envelope));
  expect([bytes[0], bytes.subarray(32).toString("hex")]).toEqual([
    BASE_FORMAT_VERSION,
    "3e01c101020500020708",
  ]);
  expect(decodeEnvelope(bytes)).toEqual(envelope);
});

test("the record of a member with a reported capacity has format version 6, and loads back even if it holds no messages", () => {
  const writer = new ByteWriter(16);
  encodeMember(writer, { window: 20, trial: NO_TRIAL, silentSinceMs: 0, items: [] });
  const bytes = writer.take();
  expect([...bytes]).toEqual([6, 20, 0]);
  expect(decodeMember(bytes, 1)).toEqual({ window: 20, trial: NO_TRIAL, silentSinceMs: 0, items: [] });
});
