/** `npm run audit`: looks up what an SBOM lists in npm's advisories, and in the security releases of Node.js. */

import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { runCommand, say, temporaryFolder, typedPath } from "./command.ts";
import { DIST, writeText } from "./files.ts";
import { compareVersions } from "./release/versions.ts";
import type { Component } from "./sbom.ts";
import { readSbom, SBOM_FILE } from "./sbom.ts";

const USAGE = `npm run audit [SBOM...]

Without a file, it audits dist/${SBOM_FILE}. NODEJS_ORG_MIRROR may replace https://nodejs.org/dist.`;

/** Runs `npm audit` on a lock file that has exactly these packages, and returns whether it found nothing. */
function auditPackages(packages: readonly Component[]): boolean {
  const project = temporaryFolder();
  const dependencies: Record<string, string> = {};
  const locked: Record<string, object> = { "": { dependencies } };
  for (const { group, name: unscoped, version } of packages) {
    const name = group === undefined ? unscoped : `${group}/${unscoped}`;
    // A second version of a package needs an alias.
    const alias = name in dependencies ? `${name}-${version}` : name;
    dependencies[alias] = alias === name ? version : `npm:${name}@${version}`;
    locked[`node_modules/${alias}`] = { name, version };
  }
  writeText(join(project, "package.json"), JSON.stringify({ dependencies }));
  writeText(join(project, "package-lock.json"), JSON.stringify({ lockfileVersion: 3, packages: locked }));
  // Offline, npm would report no vulnerabilities without asking.
  const options = ["--package-lock-only", "--offline=false", "--prefix", project];
  return spawnSync("npm", ["audit", ...options], { stdio: "inherit" }).status === 0;
}

/** Returns whether no later release of the same major version of Node.js is a security release. */
async function auditNode({ version }: Component): Promise<boolean> {
  const url = `${process.env["NODEJS_ORG_MIRROR"] || "https://nodejs.org/dist"}/index.json`;
  const response = await fetch(url).catch(() => null);
  if (response?.ok !== true) throw new Error(`cannot read the releases of Node.js from ${url}`);
  const releases = (await response.json()) as { version: string; security?: boolean }[];
  const fixes = releases
    .flatMap((release) => (release.security === true ? release.version.slice(1) : []))
    .filter((other) => other.split(".")[0] === version.split(".")[0] && compareVersions(other, version) > 0);
  say(
    `Node.js ${version} ${fixes.length === 0 ? "has all security fixes" : `lacks the security fixes of ${fixes.join(", ")}`}`,
  );
  return fixes.length === 0;
}

function readOptions(): string[] {
  const { positionals } = parseArgs({ allowPositionals: true });
  return positionals.length === 0 ? [join(DIST, SBOM_FILE)] : positionals.map(typedPath);
}

await runCommand(USAGE, readOptions, async (files) => {
  const components = files.flatMap((file) => readSbom(file).components);
  const unique = [...new Map(components.map((component) => [component.purl, component])).values()];
  const packages = unique.filter(({ purl }) => purl.startsWith("pkg:npm/"));
  const nodes = unique.filter(({ purl }) => purl.startsWith("pkg:generic/node@"));
  const others = unique.filter((component) => !packages.includes(component) && !nodes.includes(component));
  say(`auditing ${packages.length} npm packages`);
  if (others.length > 0)
    say(`npm has no advisories for ${others.map(({ name }) => name).join(", ")}: use a scanner for those`);
  const results = [auditPackages(packages), ...(await Promise.all(nodes.map(auditNode)))];
  if (results.includes(false)) throw new Error("the audit found a vulnerability, or could not be completed");
});
