/** `jangada schema`: manages the JSON Schemas that the payloads of topics must match. */

import { Schemas } from "../../clients/js/src/administration/schemas.ts";
import type * as Wire from "../../clients/js/src/wire.ts";
import { asError } from "../../common/errors.ts";
import { escaped, quoted } from "../../common/format.ts";
import {
  exampleText,
  parseSchema,
  publisherText,
  trialText,
  waitingExamples,
} from "../base/texts/schemas.ts";
import { toggle } from "../config/kinds.ts";
import { fileText } from "./access/read-input.ts";
import { type CliCommand, type Given, jsonOption } from "./base/command.ts";
import { timeText } from "./base/describe.ts";
import { ClientFailure } from "./base/failure.ts";
import { note, noteWarning, oneLine, print, report } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { call, sendTo } from "./remote/api.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

/** A file may be far larger than a schema's limit, which counts neither white space nor UTF-16's second bytes. */
const FILE_BYTES_MAX = 1024 * 1024;

const options = {
  force: {
    kind: toggle(),
    help: "set, rm: make the change even if retained values or waiting delayed messages do not match",
  },
  json: jsonOption,
  ...nodeOptions,
};

type SchemaOptions = Given<typeof options>;

export const schema: CliCommand = verbCommand({
  name: "schema",
  usage: "schema set|check|ls|show|rm [FILTER] [FILE]",
  summary: "refuse payloads that do not match a JSON Schema",
  options,
  verbs: {
    set: { takes: ["FILTER", "FILE"], flags: ["force"], run: set },
    check: { takes: ["FILTER", "FILE"], run: check },
    ls: { takes: [], run: list },
    show: { takes: ["SCHEMA"], run: show },
    rm: { takes: ["SCHEMA"], flags: ["force"], run: remove },
  },
  help: `Subcommands:
  schema set FILTER FILE     create or replace the schema for a topic filter
  schema check FILTER FILE   try a schema on the stored messages, and exit with 1 if any is invalid
  schema ls                  list the schemas, with the count and the last of their refusals
  schema show SCHEMA         print a schema, which is named by its filter, as JSON
  schema rm SCHEMA           remove a schema, which is named by its filter

FILE holds a JSON Schema, and - is standard input. The most specific filter applies to a topic.
Setting a schema changes no stored message. check covers the history, retained messages, delayed
messages and wills, so a retained message that is also in the history counts twice.

  jangada schema set 'trucks/+/position' position.schema.json`,
  target: selectNode,
});

async function readSchema(path: string): Promise<unknown> {
  const name = path === "-" ? "standard input" : oneLine(path);
  const text = await fileText(path, FILE_BYTES_MAX);
  try {
    return parseSchema(text, name);
  } catch (error) {
    throw new ClientFailure("input_failed", asError(error).message);
  }
}

async function set(
  base: URL,
  [filter = "", path = ""]: readonly string[],
  given: SchemaOptions,
): Promise<void> {
  const body = await readSchema(path);
  const change = await call<Wire.SchemaChange>(
    base,
    "PUT schemas",
    { changed: "array", warnings: "array" },
    { query: { filter, force: given.force }, body },
  );
  const isChanged = change.changed.length > 0;
  if (!isChanged) note(`nothing was changed: ${quoted(filter)} has this schema already`);
  await report(given, change, isChanged ? [`set the schema for ${quoted(filter)}`] : []);
  for (const warning of change.warnings) noteWarning(warning);
  await warnOfWaiting(base, filter, body);
}

/** Warns of the invalid messages that subscribers may yet get. It never fails, because the schema is already set. */
async function warnOfWaiting(base: URL, filter: string, body: unknown): Promise<void> {
  try {
    // The first page has the retained messages, the delayed messages and the wills.
    const page = await call<Wire.SchemaTrial>(
      base,
      "POST schemas/check",
      { examples: "array" },
      { query: { filter }, body },
    );
    const waiting = waitingExamples(page);
    if (waiting.length === 0) return;
    noteWarning("some messages that were accepted earlier do not match, and are still delivered, such as:");
    for (const example of waiting) note(`  ${oneLine(exampleText(example))}`);
  } catch (error) {
    noteWarning(`the schema is set, but the stored messages were not checked: ${asError(error).message}`);
  }
}

async function check(
  base: URL,
  [filter = "", path = ""]: readonly string[],
  given: SchemaOptions,
): Promise<number> {
  const body = await readSchema(path);
  const trial = await new Schemas(sendTo(base)).check(filter, body as object);
  const { checked, invalid, examples, warnings } = trial;
  const lines = [trialText(trial), ...examples.map((example) => `  ${exampleText(example)}`)];
  await report(given, { checked, invalid, examples, warnings }, lines);
  for (const warning of warnings) noteWarning(warning);
  return invalid === 0 ? 0 : 1;
}

async function schemasAt(base: URL, filter?: string): Promise<readonly Wire.TopicSchema[]> {
  return (await call<Wire.TopicSchemas>(base, "GET schemas", { schemas: "array" }, { query: { filter } }))
    .schemas;
}

function cellsOf({ filter, refused, lastRefusal: last }: Wire.TopicSchema): readonly string[] {
  const cells = [filter, `${refused} refused`];
  if (last === null) return cells;
  return [...cells, `last at ${timeText(last.at)}`, publisherText(last), last.topic, last.reason];
}

async function list(base: URL, _args: readonly string[], given: SchemaOptions): Promise<void> {
  const all = await schemasAt(base);
  if (given.json === true) return print(all.map((row) => `${JSON.stringify(row)}\n`).join(""));
  if (all.length === 0) note("there are no schemas");
  await report(given, all, all.map(cellsOf));
}

async function show(base: URL, [filter = ""]: readonly string[], given: SchemaOptions): Promise<void> {
  const [found] = await schemasAt(base, filter);
  if (found === undefined)
    throw new ClientFailure(
      "schema_not_found",
      `no schema has exactly the filter ${quoted(filter)}; jangada schema ls lists them`,
    );
  await print(`${escaped(JSON.stringify(found.schema, null, given.json === true ? 0 : 2))}\n`);
}

async function remove(base: URL, [filter = ""]: readonly string[], given: SchemaOptions): Promise<void> {
  await call(base, "DELETE schemas", {}, { query: { filter, force: given.force } });
  await report(given, { removed: filter }, [`removed the schema for ${quoted(filter)}`]);
}
