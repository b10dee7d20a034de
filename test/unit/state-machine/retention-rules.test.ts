/** Tests retention rules in the state machine: validation, precedence, full disk quotas, and stored formats. */

import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { delayOf } from "./delay-script.ts";
import { appended, Driver } from "./driver.ts";
import { FOREVER, removeRule, setRule } from "./retention-script.ts";
import { close, open, willOf } from "./session-script.ts";

const AUDIT = setRule("audit/#", { ageMs: FOREVER, bytes: 1_000, whenFull: "refuse" });
const FILL = publishOf("audit/a", "x".repeat(1_000));

function setUp(...commands: Command[]) {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION }, ...commands);
  const outcomes = (...more: Command[]): string =>
    driver
      .apply(...more)
      .results.map((result) => (result.kind === "failed" ? result.code : result.kind))
      .join(" ");
  return { driver, outcomes };
}

function measured(usedBytes: number, addedBytes: number): Command {
  return { kind: "measure-budgets", uses: [{ filter: "audit/#", usedBytes, addedBytes }] };
}

describe("a change to the retention rules", () => {
  it.each([
    [setRule("a/#/b"), /invalid_filter/],
    [setRule("a", {}), /at least one/],
    [setRule("a", { last: 0 }), /above 0/],
    [setRule("a", { ageMs: 1, whenFull: "refuse" }), /give it bytes/],
    [setRule("$share/g/a"), /no stored topic/],
    [setRule("$dead/#", { bytes: 1, whenFull: "refuse" }), /cannot refuse/],
    [removeRule("a"), /rule_not_found/],
  ])("is refused with the cause: %j", (change, cause) => {
    const { driver } = setUp();
    expect(JSON.stringify(driver.result(change))).toMatch(cause);
    expect(driver.machine.retention.size).toBe(0);
  });

  it("can replace a rule but not add one when the limit on rules is reached", () => {
    const { outcomes } = setUp(
      ...Array.from({ length: limits.retentionRulesMax }, (_, n) => setRule(`t/${n}`)),
    );
    expect(outcomes(setRule("u"), setRule("t/0"), removeRule("t/1"), setRule("u"))).toBe(
      "too_many_rules done done done",
    );
  });

  it("leaves no record and no counted memory behind when the new rule is removed again", () => {
    const { driver } = setUp();
    const before = driver.machine.size;
    driver.apply(AUDIT, AUDIT);
    driver.checkpoint();
    expect(driver.machine.size.memoryBytes).toBeGreaterThan(before.memoryBytes);
    driver.apply(removeRule("audit/#"));
    expect(driver.checkpoint()).toContain("-k/00000001");
    expect(driver.machine.size).toEqual(before);
  });
});

it("the most specific retention rule comes first whatever the creation order, and # does not match $ topics", () => {
  const order = ["a/b/c", "a/b/c/#", "a/b/+", "a/b/#", "a/+/c", "a/#", "+/b/c", "+/#", "#"];
  for (const filters of [order, order.toReversed()]) {
    const { current } = setUp(...[...filters, "$dead/+"].map((it) => setRule(it))).driver.machine.retention;
    expect(current.matching("a/b/c").map(({ filter }) => filter)).toEqual(order);
    expect(current.matching("$dead/mail").map(({ filter }) => filter)).toEqual(["$dead/+"]);
  }
});

it("a retention rule does not prevent the removal of an empty topic", () => {
  const { machine } = setUp(AUDIT, FILL).driver;
  expect(machine.mayEnd(machine.topics.byName("audit/a")!)).toBe(true);
});

describe("a retention rule whose disk quota is full", () => {
  it("rejects later publishes, even in the same log entry and after a restart", () => {
    const { driver, outcomes } = setUp(AUDIT, setRule("audit/debug"));
    expect(
      outcomes(FILL, publishOf("audit/b", ""), delayOf("audit/a", "k"), publishOf("audit/debug", "")),
    ).toBe("published retention_full retention_full published");
    expect(driver.machine.topics.byName("audit/b")).toBeUndefined();
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.predictFailure(driver.machine.needsOf(FILL)) !== null).toBe(true);
    expect(outcomes(AUDIT, FILL)).toBe("done retention_full");
  });

  it("still returns the first result for a repeated publish, and rejects a new QoS 2 message each time it is sent", () => {
    const keyed = publishOf("audit/a", "x", { idempotency: { key: "k", digest: "d" } });
    const exact = (packetId: number) =>
      publishOf("audit/a", "x", { sessionNumber: 1, receipt: { epoch: 1, packetId } });
    const { driver, outcomes } = setUp(AUDIT, open("c"), keyed, exact(1), FILL);
    expect(
      [keyed, exact(1)].map((it) => driver.machine.predictFailure(driver.machine.needsOf(it)) !== null),
    ).toEqual([false, false]);
    expect(outcomes(keyed, exact(1), exact(2), exact(2))).toBe(
      "published done retention_full retention_full",
    );
    expect(driver.machine.head).toBe(3);
  });

  it("accepts a will, a due delayed message, and the deletion of a retained message", () => {
    const retained = (body: string) => publishOf("audit/r", body, {}, { retain: true });
    const { driver, outcomes } = setUp(
      AUDIT,
      open("c", { will: willOf("audit/w") }),
      delayOf("audit/d", "k"),
      retained("x"),
      FILL,
    );
    driver.timeMs += 2_000;
    const stored = appended(driver.apply(close(1, 1, { withWill: true })));
    expect(stored.map(({ topic }) => topic.name)).toEqual(["audit/d", "audit/w"]);
    expect(outcomes(retained(""), retained(""))).toBe("published retention_full");
  });

  it("stays full if enough bytes were added while its disk usage was being measured", () => {
    const { driver, outcomes } = setUp(AUDIT, FILL);
    expect(outcomes(measured(0, 0), FILL)).toBe("done retention_full");
    const { addedBytes } = driver.machine.retention.uses()[0]!;
    expect(outcomes(measured(999, addedBytes), FILL, FILL)).toBe("done published retention_full");
  });
});

describe("the stored formats of retention rules", () => {
  const golden = readGolden("retention-v7.txt");

  it.each([
    ["set-forever", AUDIT],
    ["set-limits", setRule("é/+", { ageMs: 300, last: 100 })],
    ["remove", removeRule("audit/#")],
    ["measure", measured(300, 5)],
  ])("match the golden bytes for the %s command", (name, command) => {
    expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(inCurrentFormat(golden.get(name)));
    expect(decodeEnvelope(golden.get(name)!).commands).toEqual([command]);
  });

  it("match the golden bytes for a record", () => {
    const { driver } = setUp(AUDIT, FILL, measured(5, 0));
    driver.checkpoint();
    const { key, value } = driver.records().find((it) => it.key.startsWith("k/"))!;
    expect(Buffer.from(value)).toEqual(golden.get(key));
  });
});
