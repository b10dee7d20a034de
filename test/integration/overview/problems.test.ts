/** Tests the thresholds at which measurements are reported as problems. */

import { expect, it, test } from "vitest";
import type { NodeReport, OverviewProblem } from "../../../src/services/overview/base/report.ts";
import * as rules from "../../../src/services/overview/health/problems.ts";
import { removalProblems } from "../../../src/services/retention/problems.ts";

const told = (problems: Iterable<OverviewProblem>): string =>
  [...problems].map(({ severity, kind, node }) => `${severity} ${kind} ${node}`).join();

test.each([
  [3_000, 200, 1, "warning flooding_client 2"],
  [400, 200, 0, ""],
  [3_000, 7, 3_000, ""],
])(
  "a client at %i messages a second, among %i others at %i each, is reported as flooding only if it far exceeds them",
  (messagesIn, others, each, expected) => {
    const client = { node: "2", id: "x", edge: "mqtt", user: "", rates: { messagesIn, bytesIn: 0 } };
    const now = { messagesIn: messagesIn + others * each, bytesIn: 0 };
    const report = { now, clients: [client], clientCount: others + 1 } as NodeReport;
    expect(told(rules.floodProblems([report]))).toBe(expected);
  },
);

test.each([
  ["ok", 21, ""],
  ["ok", 19, "warning disk_low 3"],
  ["full", 5, "critical disk_full 3"],
])(
  "a disk in state %s with %i of 100 bytes free is reported as a problem only if space is short",
  (state, freeBytes, expected) => {
    expect(told(rules.diskProblems(new Map([["3", { state, freeBytes, totalBytes: 100 }]])))).toBe(expected);
  },
);

it("messages removed before their retention age are reported for an hour, with the topic names in a separate field", () => {
  const latest = [{ topic: "audit", isProtected: true, atMs: 0, messages: 1, bytes: 1 }];
  const at = (nowMs: number) => [...removalProblems("1", { latest, lost: 0, nowMs })];
  const cause = expect.not.stringContaining("audit");
  expect(at(3_599_000)).toMatchObject([{ severity: "critical", topics: ["audit"], cause }]);
  expect(at(3_600_000)).toEqual([]);
});

test("a problem about a client includes the client's protocol", () => {
  const rates = { messagesIn: 3_000, bytesIn: 0, messagesOut: 0 };
  const client = { node: "2", id: "x", edge: "sse", user: "", lag: 1_000_000, lagTrend: null, rates };
  const report = { now: rates, clients: [client], clientCount: 200 } as NodeReport;
  const problems = [...rules.floodProblems([report]), ...rules.slowProblems(report.clients)];
  expect(problems).toMatchObject([{ edge: "sse" }, { edge: "sse" }]);
});
