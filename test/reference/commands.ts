/** Generates the reference for the settings and the `--help` texts. Columns become lists, which fit a narrow screen. */
import { commandHelp } from "../../src/cli/base/run-command.ts";
import { loadCommands } from "../../src/cli/commands.ts";
import { settingSections, settingsHelp } from "../../src/config/help.ts";
import { blocks, code, fenced, list, prose, sentence } from "./markdown.ts";

export const configuration = (): string =>
  blocks(
    ...settingSections().flatMap(({ title, rows }) => [
      `## ${title}`,
      ...rows.flatMap(({ flag, variable, defaultText, expected, help }) => [
        `### ${code(flag)}`,
        sentence(help),
        list([
          `Default: ${defaultText === "none" ? defaultText : code(defaultText)}`,
          `Value: ${prose(expected)}`,
          `Variable: ${code(variable)}`,
        ]),
      ]),
    ]),
  );

const HELPS = new Map(
  (await loadCommands()).map((command) => [command.name, commandHelp(command).trimEnd()]),
);
const helpOf = (name: string): string => HELPS.get(name)!;

/** A paragraph is prose, an indented example, or a title above indented rows. */
function paragraphOf(text: string): string {
  if (text.startsWith("  ")) return fenced("text", text.replace(/^ {2}/gm, ""));
  const [title, ...rows] = text.split(/\n {2}(?=\S)/);
  const items = rows.map((row) => {
    const [term, ...meaning] = row.split(/\s{2,}|(?<=^%.) /);
    return meaning.length === 0 ? code(term) : `${code(term)}: ${prose(meaning.join(" "))}`;
  });
  return blocks(prose(title), list(items));
}

export function commands(): string {
  const shared = helpOf("topics").match(/^Connection and authentication:(\n .*)+/m)![0];
  const sectionOf = (name: string): string => {
    const [usage = "", ...paragraphs] = helpOf(name).replace(settingsHelp(), "").trimEnd().split("\n\n");
    return blocks(
      `## jangada ${name}`,
      fenced("text", usage),
      ...paragraphs.filter((text) => text !== shared).map(paragraphOf),
      paragraphs.includes(shared) &&
        "It also takes the flags for [connection and authentication](#connection-and-authentication).",
      name === "serve" && "[Configuration](configuration.md) lists its flags.",
    );
  };
  return blocks(
    ...[...HELPS.keys()].map(sectionOf),
    "## Connection and authentication",
    paragraphOf(shared.replace(/.*/, "")),
  );
}
