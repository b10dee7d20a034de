/** A planted bug: an input that starts with "die" kills the process every time. */
import type { Target } from "../target.ts";

export const target: Target = {
  name: "fatal",
  inputBytesMax: 16,
  seeds: () => [Buffer.from("live")],
  dictionary: ["die"],
  run: (input) => {
    if (input.toString("latin1", 0, 3) === "die") process.kill(process.pid, "SIGKILL");
  },
};
