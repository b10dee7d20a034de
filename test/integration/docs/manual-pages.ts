/** Lists the pages of the manual. */
import { readdirSync } from "node:fs";

/** Returns the Markdown files in a directory and its subdirectories, with paths from the repository's root. */
export const pagesUnder = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md"))
    .map((name) => `${directory}/${name}`);

export const REFERENCE_PAGES = pagesUnder("docs/reference");

/** Every page in docs/ that is not part of the generated reference, in whichever folder. */
export const WRITTEN_PAGES = pagesUnder("docs").filter((page) => !REFERENCE_PAGES.includes(page));
