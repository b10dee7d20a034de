/**
 * `jangada series`: aggregates the numeric values in topics into time series, printed as a table, CSV or
 * JSON.
 */

import { askList, askSeries, type Series, type SeriesList } from "../../../clients/js/src/history/series.ts";
import { ConfigError } from "../../base/errors.ts";
import { csvText } from "../../base/texts/csv-text.ts";
import { isWildcard } from "../../base/topic-names/topic-name.ts";
import { oneOf, positiveNumber, printable, toggle } from "../../config/kinds.ts";
import { zoneNamed } from "../../config/zone.ts";
import { METERS } from "../../store/series/counter-rules.ts";
import { cellsOf, seriesColumnsOf } from "../../store/series/csv.ts";
import { LocalTime } from "../../store/series/local-time.ts";
import { counterEventText } from "../../store/series/notices.ts";
import { KINDS } from "../../store/series/points.ts";
import { type CliCommand, type Given, optionsHelp, readArguments, repeatable } from "../base/command.ts";
import { counted, note, oneLine, print, table } from "../base/output.ts";
import { checkCount } from "../base/verbs.ts";
import { sendTo } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { rangeFlags } from "./range-flags.ts";

const options = {
  field: repeatable(
    printable("FIELD"),
    "the JSON field that contains the value, such as temperature or 'power.phases[0]'; may be repeated (default: the whole payload)",
  ),
  kind: {
    kind: oneOf(KINDS),
    help: "the type of value: counter also reports the increase per step; state treats each value as valid until the next, and also reports the integral (default: reading)",
  },
  step: {
    kind: printable("TIME"),
    help: "the time interval of each row, such as 1h, 1d or 1mo (default: a round step that gives at most 500 rows)",
  },
  zone: {
    kind: printable("ZONE"),
    help: "the time zone in which days, weeks, months and years begin, such as Europe/Lisbon",
  },
  time: { kind: printable("FIELD"), help: "the JSON field that contains the device's own timestamp" },
  where: repeatable(
    printable("CONDITION"),
    "only the messages that meet this condition, such as 'id = 7'; may be repeated",
  ),
  hold: {
    kind: printable("TIME"),
    help: "with --kind state, the maximum time for which a value remains valid",
  },
  closed: {
    kind: oneOf(["start", "end"] as const),
    help: "has no effect: a counter's reading at midnight always completes the day before",
  },
  meter: {
    kind: oneOf(METERS),
    help: "with --kind counter, what a fall means: a rising meter has lost counts, a resetting one has restarted from zero, and a net one has run backwards (default: the readings decide)",
  },
  "max-increase": {
    kind: positiveNumber(),
    help: "with --kind counter, the largest plausible change between two readings; a larger one counts nothing",
  },
  sum: { kind: toggle(), help: "with --kind reading, also report the sum of each step" },
  expired: { kind: toggle(), help: "include the messages that have expired and are still stored" },
  ...rangeFlags,
  csv: { kind: toggle(), help: "print CSV" },
  json: { kind: toggle(), help: "print the series as one line of JSON" },
  ...nodeOptions,
};

const takes: readonly string[] = ["TOPIC..."];
/**
 * The number of significant digits that `jangada series` prints in a table. Ten digits keep a long value such
 * as an electricity meter's reading intact, but print 0.30000000000000004 as 0.3.
 */
const TABLE_DIGITS = 10;
/** The number of a counter's resets, and of its glitches and jumps, that are listed on standard error. */
const EVENTS_SHOWN = 3;

type Flags = Given<typeof options>;
type Line = Omit<Series, "stepMs"> & { readonly names: readonly string[] };

function linesOf(found: Series | SeriesList): readonly Line[] {
  if (!("series" in found)) return [{ ...found, names: [] }];
  return found.series.map((line) => ({ ...line, names: [line.topic, line.field] }));
}

function textOf(
  found: Series | SeriesList,
  { kind = "reading", sum = false, csv }: Flags,
  local: LocalTime,
): string {
  const figures = seriesColumnsOf(kind, sum);
  const titles = [...("series" in found ? ["topic", "field"] : []), "time", ...figures];
  const short = (value = 0): number => Number(value.toPrecision(TABLE_DIGITS));
  const rows = linesOf(found).flatMap(({ names, points }) =>
    points.map((exact) => {
      const { mean, sum, integral, increase = 0, estimated } = exact;
      const point = csv
        ? exact
        : {
            ...exact,
            mean: short(mean),
            sum: short(sum),
            integral: short(integral),
            increase: estimated ? short(increase) : increase,
          };
      return [...names.map(csv ? csvText : oneLine), ...cellsOf(point, figures, local)];
    }),
  );
  return csv ? [titles, ...rows].map((row) => `${row}\n`).join("") : table(titles, rows);
}

function counterNotes(line: Line, local: LocalTime): readonly string[] {
  return (["resets", "glitches", "jumps"] as const).flatMap((kind) => {
    const { count = 0, latest = [] } = line[kind] ?? {};
    const shown = latest.slice(-EVENTS_SHOWN).map((event) => counterEventText(event, local));
    const which = count > shown.length ? `the last ${shown.length} of ${count} ${kind}` : kind;
    return count === 0 ? [] : [`${which}: ${shown.join("; ")}`];
  });
}

/** Replaces the query parameters that a node's warning names with the flags that set them. */
function withFlags(warning: string): string {
  return warning
    .replace(/\bmeter=(?=rising|resetting|net)/g, "--meter ")
    .replace(/\bmaxIncrease(=?)/, (_, equals: string) => (equals ? "--max-increase " : "--max-increase"));
}

function notesOf(line: Line, local: LocalTime): readonly string[] {
  const { names, points, skipped, hint, warnings = [] } = line;
  const skips = `skipped ${counted(skipped, "message")} without a number${hint ? `; ${hint}` : ""}`;
  const notes = [...(skipped > 0 ? [skips] : []), ...warnings.map(withFlags), ...counterNotes(line, local)];
  if (notes.length === 0 && points.length === 0)
    notes.push(hint ?? "the topic has no messages in this range");
  return notes.map((text) => oneLine(names.length > 0 ? `${names.join(" ")}: ${text}` : text));
}

function ask(base: URL, topics: readonly string[], given: Flags): Promise<Series | SeriesList> {
  const [topic = "", other] = topics;
  const [field, otherField] = given.field ?? [];
  const query = { ...given, maxIncrease: given["max-increase"] };
  if (other !== undefined || otherField !== undefined || isWildcard(topic))
    return askList(sendTo(base), topics, query);
  return askSeries(sendTo(base), topic, { ...query, field });
}

export const series: CliCommand = {
  name: "series",
  usage: "series TOPIC... [flags]",
  summary: "aggregate the numeric values in topics into time series",
  options,
  takes,
  details:
    () => `Each row has the start of a step, and the count, minimum, maximum, mean and last of its values. With
a filter, or several topics or fields, each row begins with its topic and field. Messages without a
numeric value are counted on standard error, which also lists a counter's resets, glitches and
jumps. A counter's row is marked as estimated if it has a share of an increase that was spread over
several steps.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, [
      [["until", "to", "end"], "did you mean --before?"],
      [["interval", "every", "window"], "did you mean --step?"],
      [["timezone", "tz"], "did you mean --zone?"],
      [["format"], "did you mean --csv or --json?"],
    ]);
    checkCount("series", takes, positionals);
    if (given.csv && given.json) throw new ConfigError("flag --csv: not together with --json");
    const found = await ask(await selectNode(given), positionals, given);
    const local = new LocalTime(given.zone === undefined ? null : zoneNamed(given.zone));
    await print(given.json ? `${JSON.stringify(found)}\n` : textOf(found, given, local));
    const lines = linesOf(found);
    for (const text of lines.length === 0
      ? ["no topic matches"]
      : lines.flatMap((line) => notesOf(line, local)))
      note(text);
    return 0;
  },
};
