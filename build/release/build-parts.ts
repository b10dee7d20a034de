/** Builds the chosen parts of a release in a temporary folder, and copies them to the output folder once all are done. */
import { cpSync, existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { say, temporaryFolder } from "../command.ts";
import { MODULES } from "../files.ts";
import { buildChart, buildSite, checkChart } from "./archives.ts";
import { inspectNode } from "./carried-node.ts";
import { buildDeb, maintainer } from "./deb.ts";
import { buildImage, checkImageTools } from "./image.ts";
import { readNames } from "./names.ts";
import { buildNpmPackage } from "./npm-packages.ts";
import { CHECKSUMS, releaseFilesIn, writeChecksums } from "./release-files.ts";

export const PARTS = ["npm", "deb", "chart", "site", "image"];

export async function buildParts({
  out,
  parts,
  node,
}: {
  out: string;
  parts: readonly string[];
  node: string;
}): Promise<void> {
  // Whatever can be refused comes before the minutes of work.
  if (!existsSync(join(MODULES, "typescript")))
    throw new Error('the build tools are missing: run "npm ci" first');
  const names = readNames();
  if (parts.includes("chart")) checkChart();
  if (parts.includes("image")) checkImageTools();
  const deb = parts.includes("deb") ? { node: inspectNode(node), maintainer: maintainer() } : undefined;
  mkdirSync(out, { recursive: true });
  const work = temporaryFolder();

  const files = [];
  if (["npm", "deb", "image"].some((part) => parts.includes(part))) {
    say("building the npm packages");
    const server = buildNpmPackage(work, "server", names);
    if (parts.includes("npm")) files.push(...server.files, ...buildNpmPackage(work, "client", names).files);
    if (deb !== undefined) {
      say(`building the .deb, with Node ${deb.node.version} from ${deb.node.program}`);
      files.push(...(await buildDeb(work, server.unpacked, deb)));
    }
    if (parts.includes("image")) {
      say("building the image");
      files.push(...buildImage(work, server.unpacked, names));
    }
  }
  if (parts.includes("chart")) files.push(...buildChart(work, names));
  if (parts.includes("site")) {
    say("building the site");
    files.push(...buildSite(work, names));
  }

  for (const file of files) cpSync(join(work, file), join(out, file));
  writeChecksums(out, releaseFilesIn(out));
  for (const file of [...files, CHECKSUMS]) process.stdout.write(`${join(out, file)}\n`);
}
