/**
 * `npm run docs [-- --base /PATH/]`: builds site/dist/ from the README and all that its links lead to. A recipe or a source file
 * becomes a page that shows it. The Markdown itself is published too, and llms.txt lists it.
 */
import { cpSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, extname, join, relative } from "node:path/posix";
import { parseArgs } from "node:util";
import { build } from "vitepress";
import { pageOf, ROOT, read, SECTIONS, SUMMARY } from "./contents.js";

const PAGES = join(ROOT, "site/pages");
const OUT = join(ROOT, "site/dist");
const UNSEARCHED = "---\nsearch: false\n---\n";
const PICTURE = /\.(png|svg)$/;
/** Code comes first, so that what looks like a link within it is left alone. */
const LINK = /^```[\s\S]*?^```|`[^`]+`|(\]\(|<img src=")(?!\w+:)([^)#"]+)/gm;

/** Pages that earlier releases had and that were merged into others, each with its successor. */
const MERGED = {
  "auto-replace": "operations/cluster",
  charts: "start/dashboard",
  "failed-jobs": "backends/background-work",
  fastify: "web/frameworks",
  "imported-readings": "devices/importing",
  internals: "internals/replication",
  "internals-features": "internals/features",
  notifications: "devices/alarms",
  "older-releases": "operations/upgrades",
  operations: "operations/monitoring",
  packing: "storage/storage",
  recovery: "storage/backup",
  "scheduled-backups": "storage/backup",
  summaries: "devices/history",
  testing: "web/embedding",
  tickets: "web/live-pages",
  "tls-recipes": "security/tls",
  "upgrades-before-1.0": "operations/upgrades",
};
const files = new Set(["README.md"]);

/** @type {(file: string, text: string) => void} */
function write(file, text) {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

/** @type {(file: string) => boolean} */
const isFolder = (file) => statSync(join(ROOT, file)).isDirectory();

/** @type {(file: string) => string} */
function markdownOf(file) {
  if (file.endsWith(".md")) {
    // A page that only points to others would take their place among the hits.
    const onlyPoints = file === "docs/README.md";
    return (onlyPoints ? UNSEARCHED : "") + read(file);
  }
  const head = `${UNSEARCHED}# ${file}\n\n`;
  if (isFolder(file)) {
    const link = (name) => `- [${name}](${relative(dirname(file), join(file, name))})\n`;
    return head + readdirSync(join(ROOT, file)).map(link).join("");
  }
  const language = /^\.(js|ts|html|py|ya?ml|json)$/.exec(extname(file))?.[1] ?? "text";
  return `${head}\`\`\`\`${language}\n${read(file)}\`\`\`\`\n`;
}

/**
 * Points the links at pages, and adds their files to `files`.
 * @type {(file: string) => string}
 */
function linked(file) {
  return markdownOf(file).replace(LINK, (code, opening, path) => {
    if (opening === undefined) return code;
    const target = join(dirname(file), path, ".");
    files.add(target);
    return `${opening}./${relative(dirname(file), PICTURE.test(target) ? target : pageOf(target))}`;
  });
}

const { base } = parseArgs({ options: { base: { type: "string", default: "/" } } }).values;
rmSync(PAGES, { recursive: true, force: true });
for (const file of files) {
  if (PICTURE.test(file)) cpSync(join(ROOT, file), join(PAGES, file));
  else write(join(PAGES, pageOf(file)), linked(file));
}
await build(import.meta.dirname, { base });
rmSync(PAGES, { recursive: true });

// An example's HTML would run on the site, or take the place of one of its pages.
for (const file of files)
  if (!isFolder(file) && !file.endsWith(".html")) cpSync(join(ROOT, file), join(OUT, file));
// Released programs print addresses without the page's folder, so the site keeps a pointer at each.
const moved = [...files].flatMap((file) => {
  const [, path, name] = /^docs\/(\w+\/([\w.-]+))\.md$/.exec(file) ?? [];
  return path === undefined ? [] : [[name, path]];
});
for (const [name, successor] of [...moved, ...Object.entries(MERGED)]) {
  write(join(OUT, `docs/${name}.md`), `This page has moved to [${successor}.md](${successor}.md).\n`);
  // The script keeps the anchor, which a refresh would drop.
  write(
    join(OUT, `docs/${name}.html`),
    `<script>location.replace("${successor}.html" + location.hash)</script>\n` +
      `<noscript><meta http-equiv="refresh" content="0; url=${successor}.html"></noscript>\n`,
  );
}
const lists = SECTIONS.map(({ title, pages }) => {
  const lines = pages.map(({ title, file, about }) => `- [${title}](${base}${file}): ${about}\n`);
  return `## ${title}\n\n${lines.join("")}`;
});
write(join(OUT, "llms.txt"), [`# Jangada\n\n> ${SUMMARY}\n`, ...lists].join("\n"));
process.stdout.write("The site is in site/dist/. To look at it: npm run preview --prefix site\n");
