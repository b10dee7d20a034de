/** Tests that the pages and headings to which the files in packaging/ refer their readers exist. */
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../load/lib/paths.ts";
import { readText } from "./source.ts";

const FILES = readdirSync(join(repositoryRoot(), "packaging"), { recursive: true, encoding: "utf8" })
  .map((path) => join("packaging", path))
  .filter((path) => statSync(join(repositoryRoot(), path)).isFile());

/** Matches a page and its anchor. The .deb installs the repository's pages below /usr/share/doc/jangada/. */
const PAGE = /(?:\/usr\/share\/doc\/jangada\/|(?=\bdocs\/))([\w./-]+\.md)(?:#([\w-]+))?/g;
/** Matches `"Heading" in PAGE`. In a template, the quotes are escaped. */
const HEADING_IN_PAGE = /"([^"$]+?)\\?" in (?:\/usr\/share\/doc\/jangada\/)?([\w./-]+\.md)/g;
/** Matches the calls with which the chart's upgrade check refers to a heading of `CHART_PAGE`. */
const CHART_HEADING = /\bsee\("([^"]+)"\)/g;
const CHART_PAGE = "docs/operations/kubernetes.md";

const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\w -]/g, "")
    .replaceAll(" ", "-");

/** Returns the references in a text, each as a page and an anchor, which is "" for the whole page. */
function referencesIn(text: string): (readonly [page: string, anchor: string])[] {
  return [
    ...Array.from(text.matchAll(PAGE), ([, page = "", anchor = ""]) => [page, anchor] as const),
    ...Array.from(
      text.matchAll(HEADING_IN_PAGE),
      ([, heading = "", page = ""]) => [page, anchorOf(heading)] as const,
    ),
    ...Array.from(
      text.matchAll(CHART_HEADING),
      ([, heading = ""]) => [CHART_PAGE, anchorOf(heading)] as const,
    ),
  ];
}

function exists([page, anchor]: readonly [string, string]): boolean {
  if (!existsSync(join(repositoryRoot(), page))) return false;
  const headings = readText(page).match(/(?<=^#+ ).*/gm) ?? [];
  return anchor === "" || headings.map(anchorOf).includes(anchor);
}

it("every page and heading that a file in packaging/ names exists", () => {
  const references = FILES.flatMap((file) =>
    referencesIn(readText(file)).map((reference) => ({ file, reference })),
  );
  expect(references.length).toBeGreaterThan(5);
  expect(references.filter(({ reference }) => !exists(reference))).toEqual([]);
});

it.each([
  "read /usr/share/doc/jangada/docs/upgrades.md, and then",
  'follow \\"No such heading\\" in docs/operations/kubernetes.md',
  'see("No such heading")',
  // The path is put together, because another test checks every page that a file names.
  `[a link](${["docs", "start", "install.md"].join("/")}#no-such-heading)`,
])("the check finds the broken reference in: %s", (text) => {
  expect(referencesIn(text).every(exists)).toBe(false);
});
