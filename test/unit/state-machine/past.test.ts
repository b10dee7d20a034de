/** Tests persistent sessions that subscribe with history: the state of the replay, and the bytes of its command and record. */

import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { decodeProgress } from "../../../src/state-machine/sessions/session-records.ts";
import { encodeEnvelope, publishOf } from "../commands/arbitrary-command.ts";
import { expectSameRecords, inCurrentFormat, withGolden } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { Driver } from "./driver.ts";
import { open, optionsOf, progress, subscribe, unsubscribe } from "./session-script.ts";

function past(pastAfter: number, ...filters: string[]): Command {
  return {
    kind: "subscribe",
    session: 1,
    epoch: 1,
    subscriptions: filters.map((filter) => optionsOf({ filter })),
    historyAfter: pastAfter,
  };
}

/** Connects a client and publishes three messages. The one on "r" is retained. */
function connected(clusterVersion = OLDEST_SERVING_VERSION): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion });
  driver.apply(
    open("c"),
    publishOf("a", "x"),
    publishOf("r", "x", {}, { retain: true }),
    publishOf("b", "x"),
  );
  return driver;
}

function passes(driver: Driver): string[] {
  return driver.machine.sessions
    .byNumber(1)!
    .passes.map(
      ({ subscriptions, historyAfter, asOf }) =>
        `${subscriptions.map(({ filter }) => filter)} (${historyAfter}, ${asOf}]`,
    );
}

it("subscribing with history starts a replay only for new filters that may have a stored message", () => {
  const driver = connected();
  driver.apply(past(3, "a"), past(3, "r"), past(1, "a", "r", "b"), past(0, "b"));
  expect(passes(driver)).toEqual(["r (3, 3]", "b (1, 3]"]);
});

it("UNSUBSCRIBE removes a filter from a history replay, and the rest of the replay survives a restart", () => {
  const driver = connected();
  driver.apply(past(0, "a", "b"));
  driver.checkpoint();
  driver.apply(unsubscribe(1, 1, "a"), subscribe(1, 1, { filter: "a" }));
  const { memoryParts } = driver.machine;
  driver.checkpoint();
  driver.restart();
  expect(passes(driver)).toEqual(["b (0, 3]"]);
  expect(driver.machine.memoryParts).toEqual(memoryParts);
  driver.apply(progress(1, 1, { source: 1, through: 3 }));
  expect(passes(driver)).toEqual([]);
});

it("subscribing with history is rejected until the session's stored state has been upgraded", () => {
  const refusal = { kind: "failed", code: "upgrade_pending" };
  const driver = connected(2);
  driver.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION });
  expect(driver.result(past(0, "a"))).toEqual(refusal);
  driver.apply(progress(1, 1, { inflight: { through: 0, exchanges: [] } }), past(0, "a"));
  expect(passes(driver)).toEqual(["a (0, 3]"]);
});

it("a history subscription's command and record match the golden bytes", () => {
  const golden = readGolden("past-v7.txt");
  const envelope = { origin: "1", incarnation: 1, sequence: 1, timeMs: 1, commands: [past(300, "a")] };
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(inCurrentFormat(golden.get("subscribe")));
  expect(decodeEnvelope(golden.get("subscribe")!)).toEqual(envelope);
  const driver = connected(7);
  driver.apply(past(1, "a"), subscribe(1, 1, { filter: "r" }));
  driver.checkpoint();
  const old = new Map([["p/00000001", golden.get("progress")!]]);
  expectSameRecords(driver.records(), withGolden(driver.records(), old));
  expect(decodeProgress(golden.get("progress")!).passes).toEqual(driver.machine.sessions.byNumber(1)!.passes);
});
