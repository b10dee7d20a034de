/** The flags for importing readings: those of all file formats, and those of CSV. */
import { count, oneOf, printable, text, toggle } from "../../../config/kinds.ts";
import { flagsOf, type Given, jsonOption, repeatable } from "../../base/command.ts";
import type { NodeOptions } from "../../remote/select-node.ts";

export const readingOptions = {
  topic: {
    kind: printable("TOPIC"),
    heading: "Importing readings",
    help: "the topic of the readings; {NAME} stands for the value of a column or tag, and {field} for the name of each field",
    isGuard: true,
  },
  where: repeatable(
    printable("NAME=VALUE"),
    "import only the rows with this value in a column or tag, or with != only the others; may be repeated",
  ),
  field: repeatable(printable("NAME"), "import only this column or field; may be repeated"),
  ignore: repeatable(printable("NAME"), "disregard this column, field or tag; may be repeated"),
  rename: repeatable(
    printable("NAME=FIELD"),
    "store a column or field under the name that the device uses, such as kWh=ENERGY.Total, or 'kWh=(value)' for a plain number; may be repeated",
  ),
  scale: repeatable(
    printable("NAME=FACTOR"),
    "multiply the values of a column or field, such as Energy=0.001 to convert Wh to kWh; may be repeated",
  ),
  duplicates: {
    kind: oneOf(["first", "last"]),
    help: "which value to import if the file has different ones for the same field and time",
  },
  overlap: {
    kind: oneOf(["skip", "keep"]),
    help: "what to do with values from a period for which the topic has live readings (default: skip)",
  },
  "skip-bad-rows": { kind: toggle(), help: "import the other rows if some cannot be read" },
  encoding: {
    kind: printable("NAME"),
    help: "the encoding of a file without a byte order mark, such as windows-1252 (default: utf-8)",
  },
  json: jsonOption,
};

export const csvOptions = {
  zone: {
    kind: printable("ZONE"),
    heading: "Reading CSV",
    help: "the time zone of times without a UTC offset, such as Europe/Berlin, UTC or UTC+01:00",
  },
  "force-zone": { kind: toggle(), help: "use --zone even if the header names another zone" },
  time: repeatable(
    printable("COLUMN"),
    "the column with the time; repeat it for a date and a time of day, or for year, month, day, hour and minute",
  ),
  "time-format": {
    kind: oneOf(["dmy", "mdy", "ymd", "unix", "excel"]),
    help: "the order of day, month and year; or Unix time; or a spreadsheet's serial dates",
  },
  "interval-end": {
    kind: toggle(),
    help: "each time is the end of the interval that its row measures; store the row one second earlier, so that it counts in the right hour and day",
  },
  separator: { kind: text("CHARACTER"), help: "the character between cells, or the word tab" },
  decimal: { kind: oneOf(["point", "comma"]), help: "the decimal mark" },
  header: {
    kind: count(0, 1_000, "LINE"),
    help: "the line with the column names; with 0, the columns are named column1, column2 and so on",
  },
  missing: repeatable(printable("TEXT"), "a cell that means no value, such as -999; may be repeated"),
  text: repeatable(printable("COLUMN"), "import this column's text as well as its numbers; may be repeated"),
};

export const READING_FLAGS = ["dry-run", ...flagsOf(readingOptions)] as const;

export type ReadingOptions = Given<typeof readingOptions> & NodeOptions & { readonly "dry-run"?: boolean };
export type CsvOptions = ReadingOptions & Given<typeof csvOptions>;
