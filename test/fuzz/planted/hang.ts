/** A planted bug: an input that starts with "loop" causes an infinite loop. */
import type { Target } from "../target.ts";

export const target: Target = {
  name: "hang",
  inputBytesMax: 16,
  seeds: () => [Buffer.from("stop")],
  dictionary: ["loop"],
  run: (input) => {
    let turns = 0;
    while (input.toString("latin1", 0, 4) === "loop") turns += 1;
    if (turns > 0) throw new Error("it came back");
  },
};
