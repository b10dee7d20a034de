/** `npm run build`: builds in a directory of its own and publishes the result in dist/, unless dist/ was built from the same sources. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import { bundledPackages } from "./bundled.js";
import { filesIn, hashOf, ROOT, writeText } from "./files.js";
import { licencesOf } from "./licences.js";
import { lockUntilExit } from "./lock.js";
import { isBuilt, publish, removeExpired } from "./publish.js";
import { programSbom, SBOM_FILE } from "./sbom.js";

const SOURCES = ["build", "clients", "cluster", "common", "load", "src", "stubs", "test"];
const SETTINGS = [
  "package.json",
  "tsconfig.json",
  "tsconfig.build.json",
  "package-lock.json",
  "node_modules/.package-lock.json",
];
const SOURCE = /\.(tsx?|js|html|css)$|\/(tsconfig|package)\.json$|^build\/.*\.txt$/;
const NOT_BUILT = /\.test\.ts$|^clients\/js\/(dist|node_modules)\//;
const TSC = join(ROOT, "node_modules", "typescript", "bin", "tsc");
/** A stage lies beside dist/, so that the relative paths in source maps hold for both. */
const STAGE_PREFIX = ".build-";

/** @type {() => string} */
function hashOfSources() {
  const files = SOURCES.flatMap((directory) => filesIn(ROOT, directory));
  return hashOf(ROOT, [
    ...files.filter((file) => SOURCE.test(file) && !NOT_BUILT.test(file)),
    ...SETTINGS.filter((file) => existsSync(join(ROOT, file))),
  ]);
}

/**
 * Runs a script. Its output goes to standard error, because programs parse the standard output of `npm start` and `npm pack`.
 * @type {(...args: string[]) => Promise<void>}
 */
async function run(...args) {
  const [code] = await once(spawn(process.execPath, args, { cwd: ROOT, stdio: ["ignore", 2, 2] }), "exit");
  if (code !== 0) throw new Error("see the errors above; dist/ is unchanged");
}

/** @type {(sources: string) => Promise<void>} */
async function build(sources) {
  if (!existsSync(TSC)) throw new Error('the build tools are missing: run "npm ci" first');
  const { bundle, bundleClient, bundleHost } = await import("./bundle.js");
  removeExpired(ROOT, (name) => name.startsWith(STAGE_PREFIX));
  const stage = mkdtempSync(join(ROOT, STAGE_PREFIX));
  process.on("exit", () => rmSync(stage, { recursive: true, force: true, maxRetries: 3 }));
  // `npm run check` checks the types, which takes most of the compiler's time.
  await run(TSC, "--noCheck", "-p", "tsconfig.build.json", "--outDir", stage);
  await run(TSC, "--noCheck", "-p", "clients", "--outDir", stage);
  await run(TSC, "-p", "clients/js", "--outDir", join(stage, "client"));
  await run(TSC, "--noCheck", "-p", "src/embed", "--outDir", join(stage, "types"));
  await run(join(stage, "clients", "assemble.js"));
  await bundleClient(stage);
  await bundleHost(stage);
  const program = join(stage, "bundle");
  const libraries = bundledPackages(await bundle(stage, program));
  writeText(join(stage, "THIRD-PARTY-LICENSES.txt"), licencesOf(libraries));
  writeText(join(stage, SBOM_FILE), programSbom(ROOT, libraries));
  // A source that was saved meanwhile may be in the result only in part.
  const now = hashOfSources();
  if (now === sources) publish(stage, program, sources);
  else await build(now);
}

// Exiting runs the handlers that remove the lock and the stage.
for (const signal of /** @type {const} */ (["SIGINT", "SIGTERM", "SIGHUP"])) {
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
}

try {
  // Checked before locking, so that a built checkout may be read-only.
  if (!isBuilt(hashOfSources())) {
    await lockUntilExit();
    const sources = hashOfSources();
    if (!isBuilt(sources)) await build(sources);
  }
} catch (error) {
  process.stderr.write(`the build failed: ${error instanceof Error ? error.message : error}\n`);
  process.exit(1);
}
