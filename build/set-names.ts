/** `npm run set-names`: records the names under which releases are published, and switches the manual to them. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { runCommand } from "./command.ts";
import { outputOf, ROOT, writeChanged } from "./files.ts";
import type { Names } from "./release/names.ts";
import { chartOf, checkedNames, NAME_RULES, NAMES_FILE, readNames, repositoryUrl } from "./release/names.ts";
import { VERSION } from "./release/release-files.ts";

const OPTION_LINES = Object.entries(NAME_RULES).map(([key, { is }]) => `  --${key.padEnd(12)} ${is}`);
const USAGE = `npm run set-names -- OPTIONS\n\n${OPTION_LINES.join("\n")}\n\nA later run needs only the names that change.`;
/** A passage of a page that is replaced by the file of that name in packaging/published/. */
const PASSAGE = /^(<!-- published as (\S+) -->\n)[\s\S]*?^(<!-- end -->)$/gm;

function readOptions(): Names {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    options: Object.fromEntries(Object.keys(NAME_RULES).map((key) => [key, text])),
  });
  return checkedNames({ ...readNames(), ...values });
}

/** Returns what `npm install` needs to install the package `name` as `alias`, under which the manual imports it. */
function installedAs(alias: string, name: string): string {
  return alias === name ? name : `${alias}@npm:${name}`;
}

function setNames(names: Names): void {
  const values: Record<string, string> = {
    ...names,
    version: VERSION,
    chart: chartOf(names),
    repositoryUrl: repositoryUrl(names),
    installedServer: installedAs("jangada", names.server),
    installedClient: installedAs("@jangada/client", names.client),
  };
  const read = (...path: string[]) => readFileSync(join(ROOT, ...path), "utf8");
  const passage = (template: string) =>
    read("packaging/published", template).replace(/\{(\w+)\}/g, (text, key) => values[key] ?? text);
  const pages = outputOf("git", "grep", "-l", "^<!-- published as ", "--", "*.md").split("\n");
  writeChanged([
    [NAMES_FILE, `${JSON.stringify(names, null, 2)}\n`],
    ...pages.map((page) => {
      const text = read(page).replace(
        PASSAGE,
        (_, start, template, end) => `${start}\n${passage(template)}\n${end}`,
      );
      return [page, text] as const;
    }),
  ]);
}

await runCommand(USAGE, readOptions, setNames);
