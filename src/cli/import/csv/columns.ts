/** Decides which columns of a CSV file hold values and which name the sensor, and their decimal marks. */
import { quoted } from "../../../../common/format.ts";
import { ConfigError } from "../../../base/errors.ts";
import { placeholdersOf } from "../readings/mapping.ts";
import type { NeedFlag } from "../readings/needed-flags.ts";
import type { CsvOptions } from "../readings/options.ts";
import { isHomeAssistant, tooWide } from "./layout.ts";
import type { DecimalMark } from "./numbers.ts";
import { ColumnEvidence, type Survey } from "./survey.ts";
import type { Table } from "./table.ts";
import { columnNamed, wordsOf } from "./time-columns.ts";

/** Matches the names of columns whose whole numbers identify a sensor. */
const IDENTIFIER =
  /.\bid$|\b(?:serial|ean|mpan|mprn|prm)\b|^(?:id|sensor|device|station|channel|node)$|^meter n/;
/** Matches the names of text columns that comment on a reading, and so do not identify a sensor. */
const REMARK = /status|statut|quality|\b(?:notes?|comments?|remarks?|bemerkung|kommentar|weekday)\b/;
/**
 * The column counts of a file with one column for each hour, half hour or quarter hour of a day. The day on
 * which daylight saving time ends has 25 hours.
 */
const INTERVALS_PER_DAY: readonly number[] = [24, 25, 48, 50, 96, 100];

export interface Column {
  readonly at: number;
  readonly name: string;
}

export interface ValueColumn extends Column {
  readonly mark: DecimalMark;
  readonly allowsText: boolean;
}

export interface Columns {
  readonly values: readonly ValueColumn[];
  readonly labels: readonly Column[];
  /** The column `_field` of an InfluxDB 2 export, which names the value of each row. */
  readonly fieldNameAt: number | undefined;
  /** A warning about a choice that may be wrong. */
  readonly warning: string | undefined;
}

interface SurveyedColumn extends Column {
  readonly evidence: ColumnEvidence;
}

export function chooseColumns(table: Table, survey: Survey, given: CsvOptions, need: NeedFlag): Columns {
  const { names } = table;
  const { field, ignore = [] } = given;
  // In Home Assistant's history, a state can be any text, and only the entity identifies the sensor.
  const hasEntities = isHomeAssistant(names);
  const text = [...(given.text ?? []), ...(hasEntities ? ["state"] : [])];
  const isInflux = names.includes("_field") && names.includes("_value");
  const placeholders = placeholdersOf(given).filter((name) => name !== "field" || names.includes(name));
  const flags = { topic: placeholders, where: table.filter.names, text, ...(!isInflux && { field, ignore }) };
  for (const [flag, list = []] of Object.entries(flags))
    for (const name of list) columnNamed(names, name, flag);

  const all = names.map((name, at) => ({ at, name, evidence: survey.columns[at] ?? new ColumnEvidence() }));
  const unused = [...ignore, ...(names.includes("_time") ? ["result", "table", "_field"] : [])];
  const [first = ""] = names;
  // Row names are left out, unless a flag asks for them or the file has nothing else.
  const isAsked = [...text, ...(field ?? []), ...(given.rename ?? []), ...(given.scale ?? [])].some(
    (flag) => flag === first || flag.startsWith(`${first}=`),
  );
  const hasOtherValues = all.slice(1).some((column) => isNumeric(column) || text.includes(column.name));
  const isFirstUndecided =
    !isAsked && !unused.includes(first) && !placeholders.includes(first) && hasOtherValues;
  if (isFirstUndecided && survey.hasRowNames) unused.push(first);
  const candidates = all.filter(
    ({ name, at }) =>
      survey.columns[at] !== undefined && !unused.includes(name) && !placeholders.includes(name),
  );
  const numeric = candidates.filter(isNumeric);
  const measured = candidates.filter((column) => {
    if (isInflux) return column.name === "_value";
    if (text.includes(column.name) || field?.includes(column.name)) return true;
    return numeric.includes(column) && (numeric.length === 1 || !isIdentifier(column));
  });
  if (!survey.hasClock && field === undefined && areIntervals(measured)) throw tooWide();
  const labels = all.filter((column) => {
    const { name, evidence } = column;
    if (placeholders.includes(name)) return true;
    if (hasEntities && name !== "entity_id") return false;
    if (measured.includes(column) || !(evidence.varies || isInflux)) return false;
    return candidates.includes(column) && evidence.times <= evidence.texts && !REMARK.test(wordsOf(name));
  });
  const values = measured
    .filter(({ name }) => isInflux || field === undefined || field.includes(name))
    .map((column) => ({
      ...column,
      mark: given.decimal ?? markOf(column, measured, need),
      allowsText: isInflux || text.includes(column.name),
    }));
  if (values.length === 0 && candidates.length > 0)
    throw new ConfigError("no column has numbers; check --separator, or import text with --text COLUMN");
  const warning =
    isFirstUndecided && field === undefined ? firstColumnWarning(table, survey, values) : undefined;
  return { values, labels, fieldNameAt: isInflux ? names.indexOf("_field") : undefined, warning };
}

/** Says how a first column of numbers without a name is read, and how to change that, because it is a guess. */
function firstColumnWarning(
  { layout, names: [first = ""] }: Table,
  survey: Survey,
  values: readonly Column[],
): string | undefined {
  const name = /^\w+$/.test(first) ? first : `'${first}'`;
  if (survey.hasRowNames && (survey.columns[0]?.values ?? 0) > 0)
    return `the first column is left out as row numbers; if it has readings, pass --rename ${name}=NAME`;
  if (layout.mayHaveRowNumbers && values[0]?.at === 0)
    return `the first column is stored as ${name}; if it has only row numbers, pass --ignore ${name}`;
  return undefined;
}

function isNumeric({ name, evidence: { values, texts, point, comma } }: SurveyedColumn): boolean {
  if (values === 0) return false;
  return (
    values >= texts || (!REMARK.test(wordsOf(name)) && point + comma > 0) || /^(?:state|value)$/i.test(name)
  );
}

function isIdentifier({ name, evidence: { point, comma, ambiguous } }: SurveyedColumn): boolean {
  return point + comma === 0 && ambiguous === undefined && IDENTIFIER.test(wordsOf(name));
}

/** Returns whether the columns are the numbered intervals of a day, such as H1 to H24. */
function areIntervals(columns: readonly Column[]): boolean {
  const stems = columns.map(({ name }) => name.replace(/\d+/g, ""));
  const middle = stems[stems.length >> 1];
  return INTERVALS_PER_DAY.includes(stems.filter((stem) => stem === middle).length);
}

/** Returns the decimal mark that a column's numbers show, or else the one that the other columns share. */
function markOf(
  { name, evidence }: SurveyedColumn,
  all: readonly SurveyedColumn[],
  need: NeedFlag,
): DecimalMark {
  const { point, comma, ambiguous } = evidence;
  const isMixed = point > 0 && comma > 0;
  if (point + comma > 0 && !(isMixed && ambiguous)) return comma > point ? "comma" : "point";
  const hasPoint = all.some((other) => other.evidence.point > 0);
  const hasComma = all.some((other) => other.evidence.comma > 0);
  if (ambiguous === undefined || hasPoint !== hasComma) return hasComma ? "comma" : "point";
  need(
    "decimal",
    `line ${ambiguous.line}: ${ambiguous.cell} in ${quoted(name)} may have a decimal mark or a thousands separator; pass --decimal point or --decimal comma`,
  );
  return comma > point ? "comma" : "point";
}
