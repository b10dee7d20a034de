/**
 * Writes software bills of materials (SBOMs) in the CycloneDX format. The bundled libraries are `devDependencies`, so
 * without one a scanner would see almost none of the code that runs. An SBOM has no date or serial number, so that a
 * repeated build gives the same file.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { MODULES, manifestOf } from "./files.ts";

/** Scanners look for files that end in .cdx.json. */
export const SBOM_FILE = "sbom.cdx.json";

export interface Component {
  readonly type: string;
  readonly "bom-ref": string;
  readonly name: string;
  readonly group?: string;
  readonly version: string;
  readonly purl: string;
  readonly cpe?: string;
  readonly licenses?: { expression: string }[];
}

interface Sbom {
  readonly metadata: { component: Component };
  readonly components: Component[];
}

export function npmComponent({
  name,
  version,
  license,
}: {
  name: string;
  version: string;
  license?: string;
}): Component {
  const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
  const [unscoped = name, group] = name.split("/").reverse();
  return {
    type: "library",
    "bom-ref": purl,
    ...(group !== undefined && { group }),
    name: unscoped,
    version,
    purl,
    ...(license !== undefined && { licenses: [{ expression: license }] }),
  };
}

/**
 * Describes software that is not an npm package. `product` is its vendor and name in the National Vulnerability Database.
 */
function otherComponent(name: string, version: string, product?: string): Component {
  const purl = `pkg:generic/${name}@${version}`;
  const cpe = product && `cpe:2.3:a:${product}:${version}:*:*:*:*:*:*:*`;
  return { type: "library", "bom-ref": purl, name, version, purl, ...(cpe && { cpe }) };
}

/** Reads a version from a file in node_modules. `pattern` matches the whole version, or each of its numbers in turn. */
function versionIn(file: string, pattern: RegExp): string {
  const parts = [...readFileSync(join(MODULES, file), "utf8").matchAll(pattern)].map(([, part]) => part);
  const version = parts.join(".");
  if (!/^\d+\.\d+\.\d+$/.test(version)) throw new Error(`cannot find the version in node_modules/${file}`);
  return version;
}

/** Returns the libraries that other packages contain copies of, and that no package.json names. */
function copiedLibraries(): Component[] {
  const swaggerUi = versionIn("@fastify/swagger-ui/static/swagger-ui-bundle.js", /PACKAGE_VERSION:"(.+?)"/g);
  const lmdb = versionIn(
    "lmdb/dependencies/lmdb/libraries/liblmdb/lmdb.h",
    /define MDB_VERSION_\w+\s+(\d+)\s/g,
  );
  const lz4 = versionIn("lmdb/dependencies/lz4/lib/lz4.h", /define LZ4_VERSION_\w+\s+(\d+)\s/g);
  return [
    npmComponent({ name: "swagger-ui-dist", version: swaggerUi, license: "Apache-2.0" }),
    otherComponent("liblmdb", lmdb),
    otherComponent("lz4", lz4, "lz4_project:lz4"),
  ];
}

export function sbomText(subject: Component, components: readonly Component[]): string {
  const byPurl = new Map(components.map((component) => [component.purl, component]));
  const purls = [...byPurl.keys()].sort();
  const sbom = {
    bomFormat: "CycloneDX",
    specVersion: "1.6",
    version: 1,
    metadata: { component: subject },
    components: purls.map((purl) => byPurl.get(purl)),
    dependencies: [{ ref: subject.purl, dependsOn: purls }],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}

export function readSbom(file: string): Sbom {
  return JSON.parse(readFileSync(file, "utf8"));
}

/**
 * Returns the SBOM of the program in `directory`, into which the packages in the directories `bundled` were bundled.
 */
export function programSbom(directory: string, bundled: readonly string[]): string {
  const libraries = bundled.map((one) => npmComponent(manifestOf(one)));
  return sbomText(npmComponent(manifestOf(directory)), [...libraries, ...copiedLibraries()]);
}

/**
 * Returns the SBOM of the .deb or the image: the program's SBOM in `file`, with Node.js and the packages of the native binaries.
 */
export function sbomWithRuntime(
  file: string,
  nodeVersion: string,
  binaryDirectories: readonly string[],
): string {
  const { metadata, components } = readSbom(file);
  const node = { ...otherComponent("node", nodeVersion, "nodejs:node.js"), type: "application" };
  const binaries = binaryDirectories.map((directory) => npmComponent(manifestOf(directory)));
  return sbomText(metadata.component, [...components, node, ...binaries]);
}
