/**
 * Tests MQTT sessions on three real nodes, one of which stops. Every subscriber must get each acknowledged message in
 * order, and exactly once at QoS 2. If a client's node dies, the client's will message must be published once.
 * `npm run campaign sessions` is the long version.
 */

import { afterEach, beforeEach, expect, it } from "vitest";
import { MOVES, type Move, runMoves } from "../../../load/campaigns/sessions/moves.ts";
import { runWills } from "../../../load/campaigns/sessions/wills.ts";
import { removeDirectory, seededRandom, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { sample } from "../../support/effort.ts";

const SEED = 4;

let directory: string;
let lines: string[];
beforeEach(() => {
  directory = temporaryDirectory("sessions-test");
  lines = [];
});
afterEach(() => removeDirectory(directory));

const conditions = () => ({
  ...{ testbed: new LoopbackTestbed(directory), random: seededRandom(SEED), rounds: 1 },
  log: (line: string) => lines.push(line),
});

it("when their node stops, persistent sessions resume on another with no message lost, duplicated or reordered", async () => {
  const moves = sample<readonly [Move, ...Move[]]>(["kill-leader", "graceful"], MOVES);
  const report = await runMoves(moves, { ...conditions(), rounds: moves.length, pauseMs: 10, messages: 100 });
  expect(report.violations, lines.join("\n")).toEqual([]);
  expect(report.rounds).toBe(moves.length);
  expect(report.delivered).toBe(4 * report.acknowledged);
});

it("when a node dies, its clients' wills are published once, except for clients that sent DISCONNECT", async () => {
  const report = await runWills({ ...conditions(), clients: 100 });
  expect(
    report.violations.filter(({ kind }) => kind !== "late"),
    lines.join("\n"),
  ).toEqual([]);
  expect(report.wills).toBe(95);
});
