/** Tests how the seed runner handles a child process that dies. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { runCrew } from "./crew.ts";

/** A fake child process that records its seeds in a file. It exits on seed 2, is always killed on seed 3, and is killed once on seed 1. */
const WORKER = `
const { appendFileSync, existsSync, readFileSync } = require("node:fs");
const file = __dirname + "/had";
process.on("disconnect", () => process.exit(0));
process.on("message", ({ seed, nodes }) => {
  const isAgain = existsSync(file) && readFileSync(file, "utf8").includes(seed + ";");
  appendFileSync(file, seed + ";");
  if (seed === 2) process.exit(1);
  if (seed === 3 || (seed === 1 && !isAgain)) process.kill(process.pid, "SIGKILL");
  else process.send({ result: { seed, nodes, violation: null }, cpuMs: 1 });
});`;

it("a seed is rerun once if its process was killed by a signal, and not if it exited", async () => {
  const directory = temporaryDirectory("crew");
  onTestFinished(() => removeDirectory(directory));
  writeFileSync(join(directory, "worker.ts"), WORKER);
  const told: string[] = [];
  await runCrew({
    assignments: [0, 1, 2, 3, 4].map((seed) => ({ seed, nodes: 1, length: "short" }) as const).values(),
    processes: 1,
    directory,
    onOutcome: ({ seed }, { result }) => told.push(`${seed}: ${result.violation ?? "nothing"}`),
    onRepeat: ({ seed }, why) => told.push(`${seed} again: ${why}`),
  });
  expect(told).toEqual([
    "0: nothing",
    "1 again: its process ended with SIGKILL",
    "1: nothing",
    "2: its process ended with 1",
    "3 again: its process ended with SIGKILL",
    "3: its process ended with SIGKILL",
    "4: nothing",
  ]);
});
