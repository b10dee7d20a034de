/** Checks that the pages for users describe only the present release, and that the first ones use one URL form. */
import { describe, expect, it } from "vitest";
import { RELEASES } from "../../../load/lib/releases.ts";
import { readText } from "../../tidy/source.ts";
import { pagesUnder } from "./manual-pages.ts";

/** These pages explain upgrades, or the code and its tests. The terminology page has to name the API's `behaviour`. */
const MAY_MENTION = /^docs\/(operations\/upgrades\.md|reference\/terminology\.md|internals\/|contributing\/)/;

const PAGES = [
  "README.md",
  "SECURITY.md",
  "docker/README.md",
  ...["js", "chat", "examples"].map((name) => `clients/${name}/README.md`),
  ...pagesUnder("docs").filter((page) => !MAY_MENTION.test(page)),
];

const { version: PRESENT } = JSON.parse(readText("package.json"));
const EARLIER = ["0.1.0", ...RELEASES.keys()].filter((release) => release !== PRESENT);
const NUMBERS = EARLIER.join("|").replaceAll(".", "\\.");
const OLD_RELEASE = [
  "cluster version (is )?(below |above )?\\d",
  "\\b(old|older|earlier) (release|build|node|client)s?\\b",
  "\\b(release|build|node|member)s? (before|after|of|up to) [01]\\.\\d",
  "\\b(releases?|runs?) [01]\\.\\d",
  // A number inside a file name, an image's tag or another project's URL is no mention.
  `(?<![\\w./:@\`_-])(${NUMBERS})(?!\\.?\\d)`,
].join("|");

const GENERATED = /<!-- generated:.*?<!-- end -->/gs;
/** The entries of the setting with which an operator pins a version, as a flag and as an option of the library. */
const PINNING = /^### `--max-cluster-version .*\n\n.*|^- `maxClusterVersion\?.*/gm;

/**
 * Returns the mentions in a page, which may span a line break. A generated part may name the cluster version
 * without a number, because fields and metrics report it.
 */
function mentionsIn(markdown: string): readonly string[] {
  const find = (text: string, pattern: string): string[] =>
    text.replace(/\s+/g, " ").match(new RegExp(pattern, "gi")) ?? [];
  const generated = (markdown.match(GENERATED) ?? []).join("\n").replace(PINNING, "");
  return [
    ...find(markdown.replace(GENERATED, ""), `cluster version|${OLD_RELEASE}`),
    ...find(generated, OLD_RELEASE),
  ];
}

describe("old releases and cluster versions", () => {
  it("are mentioned on no page for users but the upgrade guide", () => {
    expect(PAGES.flatMap((page) => mentionsIn(readText(page)).map((text) => `${page}: ${text}`))).toEqual([]);
  });

  it.each([
    "This needs [cluster\nversion](upgrades.md) 11.",
    "Nodes before 1.3 accept only objects.",
    "A newcomer on release 1.2 is refused.",
    "It needs a majority that runs 1.3 or later.",
    "A 1.0.0 node may refuse it.",
    "Older releases omit it.",
  ])("are recognised in %j", (text) => {
    expect(mentionsIn(text)).not.toEqual([]);
  });

  it.each([
    "Omitted by release 1.3.0.",
    "It is absent before cluster version 12.",
    "The cluster version is below 12.",
  ])("are recognised in the generated text %j", (text) => {
    expect(mentionsIn(`<!-- generated: by a test -->\n${text}\n<!-- end -->`)).not.toEqual([]);
  });
});

it.each(["README.md", ...pagesUnder("docs/start")])(
  "%s names a topic only as /topics/NAME/RESOURCE",
  (page) => {
    expect(readText(page).match(/[?&]topic=|%2F/gi)).toBeNull();
  },
);
