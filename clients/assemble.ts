/** Copies the web pages that a node serves, and their assets, into dist/pages. Part of `npm run build`. */
import { cpSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";

const built = dirname(import.meta.dirname);
const sources = join(built, "..", "clients");
const pages = join(built, "pages");
const { resolve } = createRequire(import.meta.url);

/** Returns the path of a file inside an npm package, wherever the package is installed. */
const packaged = (name: string, ...file: string[]): string => {
  const entry = resolve(name);
  return join(entry.slice(0, entry.lastIndexOf(join("node_modules", name))), "node_modules", name, ...file);
};

const FILES: readonly (readonly [from: string, to: string])[] = [
  [join(sources, "dashboard", "index.html"), "index.html"],
  ...readdirSync(join(sources, "dashboard"))
    .filter((file) => file.endsWith(".css"))
    .map((file) => [join(sources, "dashboard", file), `assets/${file}`] as const),
  [join(sources, "chat", "web", "chat.html"), "chat.html"],
  [join(sources, "reference", "docs.html"), "docs.html"],
  [join(built, "clients", "reference"), "assets/reference"],
  // The dashboard, chat and common modules import each other by relative path, so they keep the repository's
  // directory layout.
  [join(built, "clients", "dashboard", "src"), "assets/clients/dashboard/src"],
  [join(built, "clients", "chat"), "assets/clients/chat"],
  [join(built, "clients", "history-text.js"), "assets/clients/history-text.js"],
  ...[
    "ansi.js",
    "changing-fields.js",
    "csv-text.js",
    "device-time.js",
    "fields.js",
    "format.js",
    "group-texts.js",
    "measures.js",
    "no-value.js",
    "notification-presets.js",
    "outage.js",
    "publisher-text.js",
    "raster.js",
    "reading-order.js",
    "removals.js",
    "schemas.js",
    "units.js",
  ].map((file) => [join(built, "common", file), `assets/common/${file}`] as const),
  [join(built, "clients", "js", "src"), "assets/js/src"],
  [packaged("preact", "dist", "preact.mjs"), "assets/preact/dist/preact.mjs"],
  [packaged("preact", "hooks", "dist", "hooks.mjs"), "assets/preact/hooks/dist/hooks.mjs"],
  [
    packaged("preact", "jsx-runtime", "dist", "jsxRuntime.mjs"),
    "assets/preact/jsx-runtime/dist/jsxRuntime.mjs",
  ],
  [packaged("uplot", "dist", "uPlot.iife.min.js"), "assets/uplot/uPlot.iife.min.js"],
  [packaged("uplot", "dist", "uPlot.min.css"), "assets/uplot/uPlot.min.css"],
  ...["swagger-ui-bundle.js", "swagger-ui.css"].map(
    (file) => [packaged("@fastify/swagger-ui", "static", file), `assets/swagger-ui/${file}`] as const,
  ),
  [packaged("eventsource-parser", "dist", "index.js"), "assets/eventsource-parser/index.js"],
];

rmSync(pages, { recursive: true, force: true });
for (const [from, to] of FILES) {
  const target = join(pages, to);
  mkdirSync(dirname(target), { recursive: true });
  cpSync(from, target, { recursive: true, filter: (file) => !file.endsWith(".map") });
}
