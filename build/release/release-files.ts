/** Names the files of a release, and writes their checksums. */
import type { Hash } from "node:crypto";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { manifestOf, ROOT, writeText } from "../files.ts";

export const { version: VERSION } = manifestOf(ROOT);
/** The architectures of the published image and .deb files, each with Node's name for it. */
export const ARCHITECTURES = new Map([
  ["amd64", "x64"],
  ["arm64", "arm64"],
]);
export const CHECKSUMS = "SHA256SUMS";

/** The files have these names whatever the packages are called in their registries. */
export const FILES = {
  server: `jangada-${VERSION}.tgz`,
  client: `jangada-client-${VERSION}.tgz`,
  chart: `jangada-chart-${VERSION}.tgz`,
  site: `jangada-site-${VERSION}.tar.gz`,
  image: `jangada-image-${VERSION}.tar`,
};

/** Returns the version as dpkg needs it, for which 1.1.0~rc.1 comes before 1.1.0. */
export function debVersion(): string {
  return VERSION.replaceAll("-", "~");
}

export function debFile(architecture: string): string {
  return `jangada_${debVersion()}_${architecture}.deb`;
}

/** Returns the name of the SBOM that accompanies a file. The image has one for each architecture. */
export function sbomFile(file: string, architecture?: string): string {
  return file.replace(/\.\w+$/, `${architecture === undefined ? "" : `-${architecture}`}.cdx.json`);
}

/** Returns the release files in a folder, including those of other runs, such as the .deb of another architecture. */
export function releaseFilesIn(folder: string): string[] {
  return readdirSync(folder)
    .filter((file) => /^jangada[-_].*\.(deb|tgz|tar|tar\.gz|cdx\.json)$/.test(file))
    .sort();
}

export function hashOfFile(algorithm: string, file: string): Hash {
  return createHash(algorithm).update(readFileSync(file));
}

export function writeChecksums(folder: string, files: readonly string[]): void {
  const lines = files.map((file) => `${hashOfFile("sha256", join(folder, file)).digest("hex")}  ${file}\n`);
  writeText(join(folder, CHECKSUMS), lines.join(""));
}
