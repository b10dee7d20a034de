/** Builds the states stored in test/unit/golden: every kind of record, with and without its optional fields. */

import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver, START_MS } from "./driver.ts";
import { close, open, progress, subscribe, willOf } from "./session-script.ts";

/** test/unit/golden/state-v1.txt: before there were sessions. */
export function firstGoldenDriver(): Driver {
  const driver = new Driver();
  driver.apply({ kind: "genesis", streamTag: "k3x9" });
  driver.apply({ kind: "create-topic", topic: "praça/1", retention: {}, ifMissing: false });
  driver.apply({
    kind: "create-topic",
    topic: "set",
    retention: { ageMs: 86_400_000, bytes: 1_073_741_824 },
    ifMissing: false,
  });
  driver.apply({ kind: "delete-topic", topic: "set" });
  driver.apply({ kind: "create-topic", topic: "set", retention: { bytes: 1024 }, ifMissing: false });
  const keyed = { idempotency: { key: "key-1", digest: "00ff" } };
  const retained = {
    retain: true,
    qos: 2,
    contentType: "text/plain",
    expiresAtMs: START_MS + 60_000,
  } as const;
  driver.apply(publishOf("praça/1", "oi", keyed, retained), publishOf("set", "x"));
  return driver;
}

/** test/unit/golden/state-v2.txt: the same state, plus nodes and sessions. */
export function goldenDriver(): Driver {
  const driver = firstGoldenDriver();
  driver.apply({ kind: "node-up", mqtt: "10.0.0.1:1883" });
  driver.applyFrom("2", { kind: "node-up", mqtt: "" });
  driver.applyFrom("3", { kind: "node-up", mqtt: "10.0.0.3:1883" });
  driver.apply({ kind: "node-down", node: "3", incarnation: 1 });
  // Session 1 is persistent and connected. It has unacknowledged messages, and is still receiving retained ones.
  driver.apply(open("sensor", { will: willOf("gone", { qos: 2, retain: true, contentType: "text/plain" }) }));
  driver.apply(
    subscribe(
      1,
      1,
      { filter: "praça/#", qos: 1, subscriptionId: 300 },
      { filter: "set", qos: 0, retainHandling: 1 },
    ),
  );
  const properties = Buffer.from([0x26, 0, 1, 97, 0, 1, 98]);
  driver.apply(publishOf("set", "kept", { sessionNumber: 1 }, { retain: true, properties }));
  driver.apply(publishOf("set", "a", { sessionNumber: 1, receipt: { epoch: 1, packetId: 700 } }));
  driver.apply(publishOf("set", "b", { sessionNumber: 1, receipt: { epoch: 1, packetId: 9 } }));
  driver.apply(subscribe(1, 1, { filter: "set", qos: 2, noLocal: true, retainAsPublished: true }));
  driver.apply(progress(1, 1, { through: 2, done: [5], received: [4, 3], sentThrough: 5 }));
  driver.apply(progress(1, 1, { source: 1, received: [1] }));
  // Session 2: persistent and disconnected, with a pending will.
  driver.timeMs += 1000;
  const waiting = willOf("later", { delaySeconds: 30, expirySeconds: 60, properties });
  driver.applyFrom("2", open("asleep", { expirySeconds: 120, will: waiting }));
  driver.applyFrom("2", close(2, 1, { withWill: true }));
  // Session 3: not persistent.
  driver.applyFrom("2", open("guest", { expirySeconds: 0 }));
  return driver;
}

/** Builds test/unit/golden/state-v3.txt: a session whose retained messages were deleted while it was receiving them. */
export function goneDriver(): Driver {
  const driver = new Driver();
  driver.apply(open("a"));
  for (const topic of ["r/1", "r/2", "r/3", "s"]) {
    driver.apply(publishOf(topic, "x", {}, { retain: true, qos: 2 }));
  }
  driver.apply(subscribe(1, 1, { filter: "s", qos: 2 }));
  driver.apply(subscribe(1, 1, { filter: "r/+", qos: 2, subscriptionId: 7 }));
  driver.apply(progress(1, 1, { source: 2, through: 1 }));
  for (const topic of ["r/3", "r/2"]) driver.apply(publishOf(topic, "", {}, { retain: true, qos: 2 }));
  return driver;
}

/** test/unit/golden/state-v4.txt: cluster version 2, with an explicitly created topic and two removed ones. */
export function upkeptDriver(): Driver {
  const driver = new Driver();
  driver.apply({ kind: "genesis", streamTag: "k3x9" }, { kind: "adopt-behaviour", clusterVersion: 2 });
  driver.apply({ kind: "create-topic", topic: "made", retention: { bytes: 1024 }, ifMissing: false });
  driver.apply(publishOf("reply/1", "x"), publishOf("reply/2", "y"), publishOf("reply/2", "z"));
  const topics = driver.machine.topics.page("reply/", null, 9);
  driver.apply({ kind: "end-topics", topics });
  driver.apply(publishOf("reply/2", "again"));
  return driver;
}

/** Builds test/unit/golden/state-v4-listed.txt: cluster version 3, with unacknowledged live and retained messages. */
export function listedDriver(): Driver {
  const driver = goneDriver();
  const live = {
    source: 0,
    position: 5,
    packetId: 65_535,
    qos: 2,
    subscriptionId: null,
    received: true,
  } as const;
  const retained = {
    source: 2,
    position: 2,
    packetId: 9,
    qos: 1,
    subscriptionId: 7,
    received: false,
  } as const;
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 3 });
  driver.apply(progress(1, 1, { inflight: { through: 6, exchanges: [live] } }));
  driver.apply(progress(1, 1, { source: 2, inflight: { through: 2, exchanges: [retained] } }));
  return driver;
}
