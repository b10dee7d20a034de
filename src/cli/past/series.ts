/** `jangada series`: a topic's numbers by steps of time, as a table, CSV or JSON. */
import { type Series, seriesIn, seriesRequest } from "../../../clients/js/src/series.js";
import { printable, toggle } from "../../config/kinds.js";
import { ConfigError } from "../../errors.js";
import { type CliCommand, optionsHelp, readArguments } from "../base/command.js";
import { counted, note, oneLine, print, table } from "../base/output.js";
import { checkCount } from "../base/verbs.js";
import { explained } from "../consumers/api.js";
import { timeText } from "../remote/answers.js";
import { askAt } from "../remote/http.js";
import { logIn, nodeOptions } from "../remote/log-in.js";
import { rangeFlags } from "./range-flags.js";

const options = {
  field: {
    kind: printable("FIELD"),
    help: "the JSON field that has the number, such as temperature or 'power.phases[0]' (default: the whole payload)",
  },
  step: {
    kind: printable("TIME"),
    help: "the time of one line, such as 1h (default: a round step that gives at most 500 lines)",
  },
  ...rangeFlags,
  csv: { kind: toggle(), help: "print CSV" },
  json: { kind: toggle(), help: "print the series as one line of JSON" },
  ...nodeOptions,
};

const takes: readonly string[] = ["TOPIC"];
const FIGURES = ["count", "min", "max", "mean", "last"] as const;
/** Hides the noise of floating point from a reader, and keeps the digits of a meter. */
const TABLE_DIGITS = 10;

function textOf({ points }: Series, isCsv: boolean): string {
  const titles = ["time", ...FIGURES];
  const rows = points.map((exact) => {
    const point = isCsv ? exact : { ...exact, mean: Number(exact.mean.toPrecision(TABLE_DIGITS)) };
    return [timeText(point.time), ...FIGURES.map((figure) => String(point[figure]))];
  });
  return isCsv ? [titles, ...rows].map((row) => `${row.join(",")}\n`).join("") : table(titles, rows);
}

export const series: CliCommand = {
  name: "series",
  usage: "series TOPIC [flags]",
  summary: "sum up a topic's numbers by steps of time",
  options,
  takes,
  details:
    () => `Each line has the start of a step in UTC, and the count, minimum, maximum, mean and last of its
values. Messages without a number are skipped, and counted on standard error.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, [
      [["until", "to", "end"], "did you mean --before?"],
      [["interval", "every", "window"], "did you mean --step?"],
      [["format"], "did you mean --csv or --json?"],
    ]);
    checkCount("series", takes, positionals);
    if (given.csv && given.json) throw new ConfigError("flag --csv: not together with --json");
    const base = await logIn(given);
    try {
      const found = seriesIn(await askAt(base, seriesRequest(positionals[0] ?? "", given)));
      const { points, skipped, hint } = found;
      await print(given.json ? `${JSON.stringify(found)}\n` : textOf(found, given.csv === true));
      if (skipped > 0)
        note(`skipped ${counted(skipped, "message")} without a number${hint ? `; ${oneLine(hint)}` : ""}`);
      else if (points.length === 0) note("the topic has no messages in this range");
    } catch (failure) {
      throw explained(failure, base, "series");
    }
    return 0;
  },
};
