/** `npm run build`: builds in a directory of its own and publishes the result in dist/, unless dist/ was built from the same sources. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, globSync, mkdtempSync, rmSync } from "node:fs";
import { constants } from "node:os";
import { dirname, join } from "node:path";
import { bundledPackages } from "./bundled.ts";
import { filesIn, hashOf, ROOT, writeText } from "./files.ts";
import { licencesOf } from "./licences.ts";
import { lockUntilExit } from "./lock.ts";
import { isBuilt, publish, removeExpired } from "./publish.ts";
import { programSbom, SBOM_FILE } from "./sbom.ts";

const SOURCES = ["build", "clients", "cluster", "common", "src", "stubs"];
const SETTINGS = ["package.json", "tsconfig.json", "package-lock.json", "node_modules/.package-lock.json"];
const SOURCE = /\.(tsx?|js|html|css)$|\/(tsconfig|package)\.json$/;
const NOT_BUILT = /^clients\/(examples|js\/dist|js\/node_modules)\//;
const TSC = join(ROOT, "node_modules", "typescript", "bin", "tsc");
/** A stage lies beside dist/, so that its files can be renamed into place. */
const STAGE_PREFIX = ".build-";

function hashOfSources(): string {
  const files = SOURCES.flatMap((directory) => filesIn(ROOT, directory));
  return hashOf(ROOT, [
    ...files.filter((file) => SOURCE.test(file) && !NOT_BUILT.test(file)),
    ...SETTINGS.filter((file) => existsSync(join(ROOT, file))),
  ]);
}

/**
 * Writes the type declarations of a project. `npm run check` checks the types, which takes most of the compiler's time.
 * The output goes to standard error, because programs parse the standard output of `npm start` and `npm pack`.
 */
async function declareTypes(project: string, directory: string): Promise<void> {
  const args = [TSC, "--noCheck", "-p", project, "--outDir", directory];
  const [code] = await once(spawn(process.execPath, args, { cwd: ROOT, stdio: ["ignore", 2, 2] }), "exit");
  if (code !== 0) throw new Error("see the errors above");
}

/** Like `Promise.all`, but after a failure it waits for the other steps, which would otherwise write into a removed stage. */
async function allFinished<Steps extends readonly Promise<unknown>[]>(steps: Steps) {
  await Promise.allSettled(steps);
  return Promise.all(steps);
}

async function build(sources: string): Promise<void> {
  if (!existsSync(TSC)) throw new Error('the build tools are missing: run "npm ci" first');
  const { bundleProgram } = await import("./bundle.ts");
  const { bundleClient, bundleFollowStream, bundleHost } = await import("./client.ts");
  const { buildPages } = await import("./pages.ts");
  removeExpired(ROOT, (name) => name.startsWith(STAGE_PREFIX));
  const stage = mkdtempSync(join(ROOT, STAGE_PREFIX));
  process.on("exit", () => rmSync(stage, { recursive: true, force: true, maxRetries: 3 }));
  const program = join(stage, "bundle");
  const pages = join(program, "dist", "pages");
  const [inProgram, inPages] = await allFinished([
    bundleProgram(program),
    buildPages(pages),
    bundleFollowStream(join(stage, "client", "follow-stream.js")),
    bundleClient(join(stage, "client")),
    bundleHost(join(stage, "embed")),
    declareTypes("clients/js", join(stage, "client")),
    declareTypes("src/embed", join(stage, "types")),
  ] as const);
  cpSync(join(stage, "client", "follow-stream.js"), join(pages, "assets", "follow-stream.js"));
  // A node that runs from the sources, as in tests, finds the pages and the threads' scripts directly in dist/.
  for (const name of globSync(["pages", "*.cjs"], { cwd: dirname(pages) }))
    cpSync(join(dirname(pages), name), join(stage, name), { recursive: true });
  const libraries = bundledPackages([...inProgram, ...inPages]);
  writeText(join(stage, "THIRD-PARTY-LICENSES.txt"), licencesOf(libraries));
  writeText(join(stage, SBOM_FILE), programSbom(ROOT, libraries));
  // A source that was saved meanwhile may be in the result only in part.
  const now = hashOfSources();
  if (now === sources) publish(stage, program, sources);
  else await build(now);
}

// Exiting runs the handlers that remove the lock and the stage.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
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
