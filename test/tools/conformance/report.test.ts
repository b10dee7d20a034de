/** Tests the conformance verdict. Any failure that is not a listed deviation fails the run. */
import { describe, expect, it } from "vitest";
import { DEVIATIONS, deviationOf, MQTTJS_TESTS, SEQUENCES } from "../../../load/conformance/deviations.ts";
import { Outcomes, testLine } from "../../../load/conformance/mqttjs/lines.ts";
import { notRun, type SuiteReport, verdictOf } from "../../../load/conformance/report.ts";

const clean: SuiteReport = { suite: "s", passed: 3, failures: [], skipped: [], notRun: null, notes: [] };

describe("a conformance run", () => {
  it("passes when every failure is a listed deviation, and names the clause", () => {
    const name = "client.ts connecting > should emit error on invalid clientId";
    const verdict = verdictOf([{ ...clean, suite: MQTTJS_TESTS, failures: [{ name, detail: "no error" }] }]);
    expect(verdict.clean).toBe(true);
    expect(verdict.table.rows).toEqual([[MQTTJS_TESTS, "3", "0", "1", "0", "75.0%"]]);
    expect(verdict.lines.join("\n")).toContain("failed on purpose (MQTT-3.1.3-5)");
  });

  it("passes when a suite could not run", () => {
    expect(verdictOf([notRun("s", "no python3")]).clean).toBe(true);
  });

  it("fails when any other test fails", () => {
    const verdict = verdictOf([{ ...clean, failures: [{ name: "t", detail: "wrong" }] }]);
    expect(verdict.clean).toBe(false);
    expect(verdict.lines).toEqual(["s: FAILED t: wrong"]);
  });
});

it("every deviation names a clause and says why", () => {
  for (const { clause, reason } of DEVIATIONS) {
    expect(clause).toMatch(/^MQTT-\d+(\.\d+)+(-\d+)?/);
    expect(reason.length).toBeGreaterThan(20);
  }
  expect(deviationOf("another suite", "should emit error on invalid clientId", "")).toBeUndefined();
});

it("a deviation that specifies its failure message does not cover a different failure", () => {
  const name = "PUBACK.json v5.0   PUBACK DISALLOWED PROPERTIES 40 with maximum-qos (byte)";
  expect(deviationOf(SEQUENCES, name, "received e0 8100, not e0 82")?.clause).toBe("MQTT-2.2.2.2");
  expect(deviationOf(SEQUENCES, name, "received nothing, not e0 82")).toBeUndefined();
});

describe("parsing the gateway's log", () => {
  const outcomeOf = (...events: readonly ("began" | "relayed" | "threw" | "passed" | "failed")[]) => {
    const outcomes = new Outcomes();
    for (const event of events) outcomes.add({ test: "t", event });
    const { passed, relayed } = outcomes.all.get("t")!;
    return { passed, relayed };
  };

  it("a test with any failure event counts as failed, even if it also passed", () => {
    expect(outcomeOf("began", "relayed", "passed")).toEqual({ passed: true, relayed: true });
    expect(outcomeOf("began", "relayed", "threw", "passed")).toEqual({ passed: false, relayed: true });
    expect(outcomeOf("began", "passed", "failed")).toEqual({ passed: false, relayed: false });
    expect(outcomeOf("began")).toEqual({ passed: null, relayed: false });
  });

  it("lines without the @ prefix are ignored", () => {
    expect(testLine("ok 1 - a test")).toBeUndefined();
    expect(testLine('@{"test":"a","event":"began"}')).toEqual({ test: "a", event: "began" });
  });
});
