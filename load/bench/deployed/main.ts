/** Measures the part `deployed` with the options that only it has. They are in docs/measuring.md. */
import { Options } from "../../lib/options.js";
import { runMain } from "../../lib/support.js";
import { runPart } from "../parts/catalogue.js";
import { isProved } from "../report.js";

runMain(async () => {
  const own = ["round-trip", "sync", "publishers", "rates", "windows"];
  const given = new Options(["only", "rounds", "seconds", "old", ...own], ["quick"]);
  const size = given.has("quick") ? 1 : 3;
  const rows = await runPart("deployed", {
    rounds: given.number("rounds", size),
    seconds: given.number("seconds", size),
    old: given.oldProgram(),
    keys: given.words("only", ["jangada", "nats"]),
    given,
  });
  return isProved(rows) ? 0 : 1;
});
