/** Tests the fuzzer itself: it must find deliberately planted bugs that fuzzing without coverage guidance misses. */

import { describe, expect, it } from "vitest";
import { sample } from "../support/effort.ts";
import { PATIENCE_MS } from "../support/until.ts";
import { type CampaignResult, runCampaign } from "./campaign.ts";
import { Coverage } from "./coverage.ts";
import { type Finding, Fuzzer } from "./fuzzer.ts";
import { instrument } from "./instrument.ts";
import type { Target } from "./target.ts";

/** A bug that needs five specific bytes, each behind its own branch. A random input hits it once in 2^40 tries. */
const NESTED = `
function decode(bytes) {
  if ((bytes[0] ^ 0x35) !== 0x7f) return 0;
  if (((bytes[1] * 3) & 0xff) !== 0x51) return 1;
  if (bytes[2] !== bytes[1] + 1) return 2;
  if (bytes[3] > 9 && bytes[3] < 12) {
    if (bytes[4] === (bytes[0] >> 1)) throw new Error("planted");
  }
  return 3;
}
return decode;`;

/** A bug behind a four-byte magic number that does not appear as a literal in the source. */
const MAGIC = `
const made = [74, 78, 71, 68].reduce((number, byte) => number * 256 + byte, 0);
function decode(bytes) {
  if (bytes.length < 8) return 0;
  const magic = bytes.readUInt32BE(2);
  if (magic === made) throw new Error("planted");
  return 1;
}
return decode;`;

function targetOf(source: string): Target {
  const wrapped = instrument(`(function () {${source}})()`, true).code;
  const at = wrapped.indexOf("(function ()");
  // The instrumented text begins with declarations of the counters. The rest is one expression, which the function returns.
  const decode = new Function(`${wrapped.slice(0, at)} return ${wrapped.slice(at)}`)() as (
    bytes: Buffer,
  ) => unknown;
  return {
    name: "planted",
    inputBytesMax: 32,
    seeds: () => [Buffer.alloc(12)],
    run: (input) => {
      decode(input);
    },
  };
}

async function findings(source: string, inputs: number, isGuided: boolean): Promise<Finding[]> {
  const coverage = new Coverage();
  coverage.install();
  const target = targetOf(source);
  const found: Finding[] = [];
  const fuzzer = new Fuzzer({
    target,
    seed: 1,
    coverage: isGuided ? coverage : null,
    onFinding: (finding) => found.push(finding),
  });
  await fuzzer.take(await target.seeds());
  await fuzzer.run(inputs);
  return found;
}

const INPUTS = 60_000;

describe("coverage guidance", () => {
  it.each([
    ["five bytes behind five nested checks", NESTED],
    ["a magic number", MAGIC],
  ])("finds a bug that requires %s, which unguided fuzzing misses", async (_name, source) => {
    const [finding, ...others] = await findings(source, INPUTS, true);
    expect(finding?.what).toBe("Error: planted");
    expect(others).toEqual([]);
    expect(await findings(source, sample(INPUTS / 6, INPUTS), false)).toEqual([]);
  });
});

it("the fuzzer reports a huge allocation in a target's run(), but ignores one in its prepare()", async () => {
  const coverage = new Coverage();
  const takeMuch = async (): Promise<void> => coverage.allocated(1024 ** 3);
  const found: string[] = [];
  const judge = async (when: "prepare" | "run"): Promise<void> => {
    const target = { name: when, inputBytesMax: 1, seeds: () => [], run: () => undefined, [when]: takeMuch };
    const onFinding = ({ what }: Finding): void => void found.push(`${when}: ${what}`);
    await new Fuzzer({ target, seed: 1, coverage, onFinding }).take([Buffer.alloc(0)]);
  };
  await judge("prepare");
  await judge("run");
  expect(found).toEqual([expect.stringMatching(/^run: .* bytes were taken at once/)]);
});

describe("instrumented code", () => {
  it.each([
    ["if (a) b(); else if (c) d(); else { e(); }", "if"],
    ["for (const x of y) if (x) z(x); else w();", "nested"],
    ["const f = (a, b = a === 3 ? 1 : 2) => a !== b && (a ?? b);", "expressions"],
    ["switch (a) { case 1: b(); break; case 2: { c(); } default: d(); }", "switch"],
    ["const o = { get x() { return 1; }, async y() { await 0; }, *z() { yield* []; } };", "methods"],
    ["class A { #p = 1; static { this.q = 2; } m(o) { return #p in o ? o.#p : null; } }", "classes"],
    ["do a(); while (b); while (c) d(); try { e(); } catch { f(); } finally { g(); }", "loops and failures"],
    ["label: for (;;) { if (a === 1) continue label; else break label; }", "labels"],
  ])("still parses: %s", (source) => {
    const { code, branches } = instrument(source);
    expect(branches).toBeGreaterThan(0);
    expect(() => instrument(code)).not.toThrow();
  });

  it("returns the same results as the code without instrumentation", () => {
    new Coverage().install();
    const source =
      "(function (a) { if (a > 2) return a === 3 ? 'three' : 'more'; else return a !== 1 && 'two' || 'one'; })";
    const code = instrument(source, true).code;
    const at = code.indexOf("(function");
    const plain = new Function(`return ${source}`)() as (a: number) => string;
    const counted = new Function(`${code.slice(0, at)} return ${code.slice(at)}`)() as (a: number) => string;
    for (const a of [1, 2, 3, 4]) expect(counted(a)).toBe(plain(a));
  });
});

describe("a supervised fuzzing process", () => {
  async function campaign(name: string, inputs: number, livesMax = 1): Promise<[CampaignResult, Finding[]]> {
    const found: Finding[] = [];
    const place = { name, module: `../planted/${name}`, covers: [] };
    const onFinding = (finding: Finding): void => void found.push(finding);
    const result = await runCampaign({
      place,
      inputs,
      seed: 1,
      corpus: [],
      // Only the "hang" target hangs. The others get a long timeout, so that a busy machine cannot fail them.
      hangMs: name === "hang" ? 1_500 : PATIENCE_MS,
      livesMax,
      onFinding,
      onProgress: () => undefined,
    });
    return [result, found];
  }

  it("is killed if it hangs, and the input is reported", async () => {
    const [result, found] = await campaign("hang", 2_000);
    expect([result.findings, result.isCutShort, found.length]).toEqual([1, true, 1]);
    expect(found[0]?.what).toBe("an input did not come back within 1500 ms");
    expect(found[0]?.input.toString("latin1", 0, 4)).toBe("loop");
  });

  it("is restarted if a signal kills it, and the input is reported", async () => {
    const [result, found] = await campaign("crash", 20_000, 2);
    expect(found.map(({ what }) => what)).toEqual(["the process died of SIGKILL"]);
    expect(found[0]?.input.toString("latin1", 0, 3)).toBe("die");
    expect([result.figures.inputs, result.findings, result.isCutShort]).toEqual([20_000, 1, false]);
  });

  it("is not restarted after too many crashes, and the partial results are reported", async () => {
    const [result, found] = await campaign("fatal", 50_000, 3);
    expect(found.map(({ what }) => what)).toEqual(Array(3).fill("the process died of SIGKILL"));
    expect(found.map(({ input }) => input.toString("latin1", 0, 3))).toEqual(Array(3).fill("die"));
    expect(result).toMatchObject({ findings: 3, isCutShort: true, corpus: [] });
    expect(result.figures.inputs).toBeGreaterThanOrEqual(3);
    expect(result.figures.inputs).toBeLessThan(50_000);
  });

  it("reports an allocation that exceeds the target's limit", async () => {
    const [result, found] = await campaign("greedy", 5_000);
    expect(result.findings).toBeGreaterThan(0);
    expect(found[0]?.what).toMatch(/bytes were taken at once for an input of \d+/);
  });
});
