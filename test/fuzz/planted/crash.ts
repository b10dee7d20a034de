/** A planted bug: the first input of a run that starts with "die" kills the process, like a crash in native code. */
import { existsSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Target } from "../target.ts";

const mark = join(tmpdir(), "died");

export const target: Target = {
  name: "crash",
  inputBytesMax: 16,
  seeds: () => [Buffer.from("live")],
  dictionary: ["die"],
  run: (input) => {
    if (input.toString("latin1", 0, 3) !== "die" || existsSync(mark)) return;
    writeFileSync(mark, "");
    process.kill(process.pid, "SIGKILL");
  },
};
