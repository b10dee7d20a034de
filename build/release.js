/** `npm run release -- --out DIR`: builds the files of a release, and their checksums. It publishes nothing. */
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { inspectNode } from "./carried-node.js";
import { buildDeb, maintainer } from "./deb.js";
import { manifestOf, outputOf, ROOT, writeText } from "./files.js";

const PARTS = ["npm", "deb", "chart", "site"];
const USAGE = `npm run release -- --out DIR [--only ${PARTS.join(",")}] [--node FILE]

  --out DIR      where the files and SHA256SUMS go
  --only PARTS   build only these parts
  --node FILE    the Node that the .deb carries (default: the one that runs this command)`;

const { name, version } = manifestOf(ROOT);

/** @type {(text: string) => void} */
function say(text) {
  process.stderr.write(`${text}\n`);
}

/** @type {() => { out: string, parts: string[], node: string }} */
function readOptions() {
  const text = /** @type {const} */ ({ type: "string" });
  const { values } = parseArgs({ options: { out: text, only: text, node: text, help: { type: "boolean" } } });
  if (values.help) {
    process.stdout.write(`${USAGE}\n`);
    process.exit(0);
  }
  if (!values.out) throw new Error("--out is missing; npm passes on only the options after --");
  const parts = values.only?.split(",") ?? PARTS;
  const unknown = parts.find((part) => !PARTS.includes(part));
  if (unknown !== undefined) throw new Error(`--only: there is no part "${unknown}"`);
  // npm runs scripts in the package's root, wherever the command was typed.
  const typedIn = process.env["INIT_CWD"] ?? "";
  return {
    out: resolve(typedIn, values.out),
    parts,
    node: resolve(typedIn, values.node ?? process.execPath),
  };
}

/**
 * Packs a folder under another name. A chart's archive is no more than this, so a release needs no Helm.
 * @type {(work: string, folder: string, top: string, file: string) => string}
 */
function archive(work, folder, top, file) {
  const parent = mkdtempSync(join(work, "archive-"));
  cpSync(join(ROOT, folder), join(parent, top), { recursive: true });
  const ignored = join(ROOT, folder, ".helmignore");
  const options = ["--owner=0", "--group=0", ...(existsSync(ignored) ? [`--exclude-from=${ignored}`] : [])];
  outputOf("tar", "-czf", join(work, file), ...options, "-C", parent, top);
  return file;
}

/** @type {() => void} */
function checkChart() {
  const chart = readFileSync(join(ROOT, "packaging/chart/Chart.yaml"), "utf8");
  for (const key of ["version", "appVersion"]) {
    if (new RegExp(`^${key}: *["']?([^"'\\s]+)`, "m").exec(chart)?.[1] !== version)
      throw new Error(`set ${key} in packaging/chart/Chart.yaml to ${version}, as in package.json`);
  }
}

/** @type {(options: ReturnType<typeof readOptions>) => Promise<void>} */
async function release({ out, parts, node }) {
  // Whatever can be refused comes before the minutes of work.
  if (!existsSync(join(ROOT, "node_modules", "typescript")))
    throw new Error('the build tools are missing: run "npm ci" first');
  if (parts.includes("chart")) checkChart();
  const deb = parts.includes("deb") ? { node: inspectNode(node), maintainer: maintainer() } : undefined;
  mkdirSync(out, { recursive: true });
  const work = mkdtempSync(join(tmpdir(), "jangada-release-"));
  process.on("exit", () => rmSync(work, { recursive: true, force: true }));

  const files = [];
  const npmPackage = `${name}-${version}.tgz`;
  if (parts.includes("npm") || deb !== undefined) {
    say("building the npm package");
    // A user's `ignore-scripts` would keep `npm pack` from building.
    outputOf(process.execPath, "build/main.js");
    outputOf("npm", "pack", "--loglevel=error", "--pack-destination", work);
    if (parts.includes("npm")) files.push(npmPackage);
  }
  if (deb !== undefined) {
    say(`building the .deb, with Node ${deb.node.version} from ${deb.node.program}`);
    files.push(await buildDeb(work, join(work, npmPackage), deb));
  }
  if (parts.includes("chart"))
    files.push(archive(work, "packaging/chart", name, `${name}-chart-${version}.tgz`));
  if (parts.includes("site")) {
    say("building the site");
    outputOf("npm", "run", "docs");
    const site = `${name}-site-${version}`;
    files.push(archive(work, "site/dist", site, `${site}.tar.gz`));
  }

  for (const file of files) cpSync(join(work, file), join(out, file));
  // Also the files of other runs, such as the .deb of another architecture.
  const all = readdirSync(out).filter((file) => /^jangada[-_].*\.(deb|tgz|tar\.gz)$/.test(file));
  const sums = all.sort().map((file) => {
    const hash = createHash("sha256").update(readFileSync(join(out, file)));
    return `${hash.digest("hex")}  ${file}\n`;
  });
  writeText(join(out, "SHA256SUMS"), sums.join(""));
  for (const file of [...files, "SHA256SUMS"]) process.stdout.write(`${join(out, file)}\n`);
}

// Exiting removes the folder of work.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));

let options;
try {
  options = readOptions();
  await release(options);
} catch (error) {
  const message = error instanceof Error ? error.message : String(error);
  say(options === undefined ? `${message}\n\n${USAGE}` : `the release failed: ${message}`);
  process.exit(options === undefined ? 2 : 1);
}
