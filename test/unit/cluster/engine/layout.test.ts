/** Checks that only one folder uses the consensus engine's internals, so that an engine update needs checking only there. */
import { expect, test } from "vitest";
import { readSources } from "../../../tidy/source.ts";

const sources = readSources("cluster/engine");
const inPatches = ({ path }: { path: string }) => path.includes("/patches/");

test("no file outside patches/ reaches into the engine's `raft` object", () => {
  const reaching = sources.filter(({ text }) => /\.raft\b(?![/"])|\{ raft\b/.test(text));
  expect(reaching.length).toBeGreaterThan(5);
  expect(reaching.filter((file) => !inPatches(file)).map(({ path }) => path)).toEqual([]);
});

test("each patch says what goes wrong without it, and whether there is an upstream fix", () => {
  const unexplained = sources
    .filter(inPatches)
    .filter(({ text }) => !/^\/\*\*\n \* Patch: .*Without it, .*Upstream fix/s.test(text));
  expect(unexplained.map(({ path }) => path.split("/").at(-1)).sort()).toEqual([
    "engine-state.ts",
    "engine.ts",
  ]);
});
