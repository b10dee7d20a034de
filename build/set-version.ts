/** `npm run set-version VERSION`: sets the version in the packages, the chart, the manual and the changelog. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { runCommand } from "./command.ts";
import { manifestOf, outputOf, ROOT, writeChanged } from "./files.ts";
import { withRelease } from "./release/changelog.ts";
import { readNames } from "./release/names.ts";
import { compareVersions, isVersion } from "./release/versions.ts";

const USAGE = "npm run set-version VERSION";
const { version: OLD } = manifestOf(ROOT);

function readVersion(): string {
  const [version = "", ...others] = process.argv.slice(2);
  if (!isVersion(version) || others.length > 0) throw new Error("give one version, such as 1.2.3");
  if (compareVersions(version, OLD) < 0) throw new Error(`the version is already ${OLD}, which is higher`);
  return version;
}

/** Replaces the version where it is part of a file name, an image or a Helm command. Other mentions are history. */
function inManual(text: string, version: string): string {
  const image = readNames()?.image ?? "jangada";
  const prefixes = ["jangada_", "jangada:", `${image}:`, "--version ", "with the tag `", "/download/v"];
  const archives = ["", "client-", "chart-", "site-", "image-"].map((part) => `jangada-${part}`);
  return [...prefixes, ...archives].reduce(
    (result, prefix) => result.replaceAll(prefix + OLD, prefix + version),
    text,
  );
}

function inJson(text: string, version: string): string {
  const json = JSON.parse(text);
  json.version = version;
  if (json.packages !== undefined) json.packages[""].version = version;
  return `${JSON.stringify(json, null, 2)}\n`;
}

function setVersion(version: string): void {
  const pages = outputOf("git", "ls-files", "*.md", "docs/recipes", ":!CHANGELOG.md", ":!test").split("\n");
  const edited: (file: string, edit: (text: string, version: string) => string) => [string, string] = (
    file,
    edit,
  ) => [file, edit(readFileSync(join(ROOT, file), "utf8"), version)];
  writeChanged([
    edited("CHANGELOG.md", (text) => withRelease(text, version, new Date().toISOString().slice(0, 10))),
    edited("packaging/chart/Chart.yaml", (text) =>
      text.replace(/^(version|appVersion): .*/gm, `$1: ${version}`),
    ),
    ...["package.json", "package-lock.json", "clients/js/package.json"].map((file) => edited(file, inJson)),
    ...pages.map((file) => edited(file, inManual)),
  ]);
}

await runCommand(USAGE, readVersion, setVersion);
