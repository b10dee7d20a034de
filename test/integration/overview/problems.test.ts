/** The thresholds at which figures become problems. */

import { expect, it, test } from "vitest";
import * as rules from "../../../src/services/overview/problems.js";
import type { NodeReport, OverviewProblem } from "../../../src/services/overview/report.js";
import { removalProblems } from "../../../src/services/retention/problems.js";

const told = (problems: Iterable<OverviewProblem>): string =>
  [...problems].map(({ severity, kind, node }) => `${severity} ${kind} ${node}`).join();

test.each([
  [3_000, 200, 1, "warning flooding_client 2"],
  [400, 200, 0, ""],
  [3_000, 7, 3_000, ""],
])("%i messages a second among %i clients with %i", (messagesIn, others, each, expected) => {
  const client = { node: "2", id: "x", edge: "mqtt", user: "", rates: { messagesIn, bytesIn: 0 } };
  const now = { messagesIn: messagesIn + others * each, bytesIn: 0 };
  const report = { now, clients: [client], clientCount: others + 1 } as NodeReport;
  expect(told(rules.floodProblems([report]))).toBe(expected);
});

test.each([
  ["ok", 21, ""],
  ["ok", 19, "warning disk_low 3"],
  ["full", 5, "critical disk_full 3"],
])("a disk that is %s with %i of 100 free", (state, freeBytes, expected) => {
  expect(told(rules.diskProblems(new Map([["3", { state, freeBytes, totalBytes: 100 }]])))).toBe(expected);
});

it("an early removal is told for an hour, with its topics apart from the text", () => {
  const latest = [{ topic: "audit", isProtected: true, atMs: 0, messages: 1, bytes: 1 }];
  const at = (nowMs: number) => [...removalProblems("1", { latest, lost: 0, nowMs })];
  const cause = expect.not.stringContaining("audit");
  expect(at(3_599_000)).toMatchObject([{ severity: "critical", topics: ["audit"], cause }]);
  expect(at(3_600_000)).toEqual([]);
});

test("a problem with a client has the client's protocol", () => {
  const rates = { messagesIn: 3_000, bytesIn: 0, messagesOut: 0 };
  const client = { node: "2", id: "x", edge: "sse", user: "", lag: 1_000_000, lagTrend: null, rates };
  const report = { now: rates, clients: [client], clientCount: 200 } as NodeReport;
  const problems = [...rules.floodProblems([report]), ...rules.slowProblems(report.clients, [])];
  expect(problems).toMatchObject([{ edge: "sse" }, { edge: "sse" }]);
});
