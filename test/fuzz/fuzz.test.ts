/**
 * Runs the fuzzer briefly and deterministically, on the saved inputs and some mutations of them. The saved inputs
 * include those that once exposed a bug.
 */

import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { sample } from "../support/effort.ts";
import { readCorpus } from "./corpus.ts";
import { type Finding, Fuzzer } from "./fuzzer.ts";
import type { Target } from "./target.ts";
import { TARGETS } from "./targets.ts";

/** The number of mutated inputs per target. Server targets get fewer, because their inputs are a hundred times slower. */
const CODEC_INPUTS = sample(500, 2_000);
const FILE_INPUTS = sample(50, 300);
const EDGE_INPUTS = sample(20, 100);
const INPUTS: Readonly<Record<string, number>> = {
  "raft-log": FILE_INPUTS,
  "message-segments": FILE_INPUTS,
  "snapshot-files": FILE_INPUTS,
  "state-store": FILE_INPUTS,
  "mqtt-connection": EDGE_INPUTS,
  websocket: EDGE_INPUTS,
  "http-server": EDGE_INPUTS,
};

describe("fuzzing with the saved inputs and their mutations", () => {
  it.each(TARGETS)("finds no bug in the target $name", async ({ name, module }) => {
    const path = fileURLToPath(new URL(`./targets/${module}.ts`, import.meta.url));
    const { target } = (await import(path)) as { target: Target };
    const kept = readCorpus(name);
    expect(target.name).toBe(name);
    expect(kept.length, "npm run fuzz -- --save keeps some").toBeGreaterThan(0);
    const findings: Finding[] = [];
    const fuzzer = new Fuzzer({
      target,
      seed: 1,
      coverage: null,
      onFinding: (finding) => findings.push(finding),
    });
    await fuzzer.take([Buffer.alloc(0), ...(await target.seeds()), ...kept]);
    await fuzzer.run(INPUTS[name] ?? CODEC_INPUTS);
    target.close?.();
    expect(findings.map(({ what, input }) => `${what}: ${input.toString("base64")}`)).toEqual([]);
  });
});
