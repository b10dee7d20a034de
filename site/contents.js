/** The manual's table of contents, read from docs/README.md so that the index, the sidebar and llms.txt cannot differ. */
import { readFileSync } from "node:fs";
import { join } from "node:path/posix";

export const ROOT = join(import.meta.dirname, "..");

/** @type {(file: string) => string} */
export const read = (file) => readFileSync(join(ROOT, file), "utf8");

export const SUMMARY = JSON.parse(read("package.json")).description;

export const SECTIONS = read("docs/README.md")
  .split(/^## /m)
  .slice(1)
  .map((section) => ({
    title: section.slice(0, section.indexOf("\n")),
    pages: [...section.matchAll(/^\| \[(.+?)\]\((.+?)\) \| (.+) \|$/gm)].map(([, title, path, about]) => ({
      title,
      file: join("docs", path),
      about,
    })),
  }));

/**
 * The page that shows a file of the repository. It keeps the file's path, so an address that a program prints is one of the site too.
 * @type {(file: string) => string}
 */
export function pageOf(file) {
  return file.endsWith(".md") ? file.replace(/README\.md$/, "index.md") : `${file}.md`;
}
