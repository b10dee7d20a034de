/** Tests that links in the docs point to files, headings and scripts that exist, and that the manual's index links to every page. */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.ts";
import { pagesUnder, REFERENCE_PAGES, WRITTEN_PAGES } from "./manual-pages.ts";

const pagesIn = (directory: string): string[] =>
  readdirSync(directory).flatMap((name) => (name.endsWith(".md") ? [join(directory, name)] : []));

const PAGES = [
  ...[".", "docker", "clients/js", "clients/chat", "clients/dashboard", "clients/examples"].flatMap(pagesIn),
  ...WRITTEN_PAGES,
  ...REFERENCE_PAGES,
];
const INTERNALS = pagesUnder("docs/internals");

const proseOf = (page: string): string => readText(page).replace(/^```[\s\S]*?^```/gm, "");

/** Links within the repository, with paths from its root. */
function linksOf(page: string): { readonly file: string; readonly anchor: string }[] {
  const links = proseOf(page).matchAll(/\]\((?!\w+:)([^)#]*)#?([^)]*)\)/g);
  return [...links].map(([, path, anchor = ""]) => ({
    file: path ? join(dirname(page), path) : page,
    anchor,
  }));
}

function anchorsOf(page: string): string[] {
  const headings =
    proseOf(page)
      .toLowerCase()
      .match(/(?<=^#+ ).*/gm) ?? [];
  return headings.map((heading) => heading.replace(/[^\w -]/g, "").replaceAll(" ", "-"));
}

const isBroken = ({ file, anchor }: { file: string; anchor: string }): boolean =>
  !existsSync(file) || (anchor !== "" && !anchorsOf(file).includes(anchor));

it("every link points to an existing file and heading", () => {
  const links = PAGES.flatMap((page) => linksOf(page).map((link) => ({ page, ...link })));
  expect(links.filter(isBroken)).toEqual([]);
});

/** Matches the path of a page in docs/. It skips a path that follows a word and a slash, which would be another project's URL. */
const PAGE_PATH = /(?<!\w\/?)(docs\/[\w./-]+\.md)(?:#([\w-]+))?/g;

it("every page and heading that an error, a help text, a comment or any other file names exists", () => {
  const lines = execFileSync("git", ["grep", "-I", "docs/.*\\.md"], { encoding: "utf8" }).split("\n");
  const named = lines.flatMap((line) =>
    [...line.matchAll(PAGE_PATH)].map(([, file = "", anchor = ""]) => ({ line, file, anchor })),
  );
  expect(named.filter(({ line }) => line.startsWith("src/")).length).toBeGreaterThan(5);
  expect(named.filter(isBroken)).toEqual([]);
});

/** npm includes these files in a package even if `files` in package.json does not list them. */
const ALWAYS_PACKED = ["README.md", "LICENSE"];
/** These pages are for contributors, who have a clone, so they may link to any file. */
const FOR_CONTRIBUTORS = [
  "ARCHITECTURE.md",
  "CONTRIBUTING.md",
  "RELIABILITY.md",
  ...INTERNALS,
  "clients/dashboard/README.md",
];

it("the installed manual links only to files that the package has", () => {
  const entries: string[] = [...ALWAYS_PACKED, ...JSON.parse(readText("package.json")).files];
  const patterns = entries.map((entry) => entry.replaceAll(".", "\\.").replaceAll("*", "[^/]*"));
  const packed = new RegExp(`^(${patterns.join("|")})(/|$)`);
  const pages = PAGES.filter((page) => packed.test(page) && !FOR_CONTRIBUTORS.includes(page));
  expect(pages).toEqual(expect.arrayContaining(["docs/web/live-pages.md", "clients/examples/README.md"]));
  const links = pages.flatMap((page) => linksOf(page).map(({ file }) => ({ page, file })));
  expect(links.filter(({ file }) => !packed.test(file))).toEqual([]);
});

it("every script that a page names exists", () => {
  const scripts = Object.keys(JSON.parse(readText("package.json")).scripts);
  const named = PAGES.flatMap((page) => readText(page).match(/(?<=npm run )\w[\w:-]*/g) ?? []);
  expect(named).toContain("sim");
  expect(named.filter((name) => !scripts.includes(name))).toEqual([]);
});

it.each(PAGES.filter((page) => !REFERENCE_PAGES.includes(page)))(
  "%s has no prose line over 120 characters",
  (page) => {
    // Table rows and commands cannot be wrapped.
    expect(proseOf(page).match(/^(?!\|| {4}).{121,}$/gm)).toBeNull();
  },
);

it.each(["ARCHITECTURE.md", ...INTERNALS])("every path that %s names exists", (page) => {
  const code = [...proseOf(page).matchAll(/`([^`]+)`/g)].map(([, text = ""]) => text);
  const paths = code.filter((text) => /^[\w.-]+(\/\S*|\.[jt]sx?)$/.test(text));
  expect(paths.length).toBeGreaterThan(5);
  // The examples of topic filters begin with rooms/.
  expect(paths.filter((path) => !existsSync(path) && !path.startsWith("rooms/"))).toEqual([]);
});

it("README has its first command on the first screen", () => {
  const lines = readText("README.md").trimEnd().split("\n");
  expect(lines.slice(0, 15)).toContain("    npm ci && npm start");
});

it("the README links to the manual's index, which links to every page", () => {
  const filesOf = (page: string): string[] => linksOf(page).map(({ file }) => file);
  expect(filesOf("README.md")).toContain("docs/README.md");
  expect(["docs/README.md", ...filesOf("docs/README.md")]).toEqual(
    expect.arrayContaining([...WRITTEN_PAGES, ...REFERENCE_PAGES]),
  );
});
