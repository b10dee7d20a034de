/**
 * Writes software bills of materials (SBOMs) in the CycloneDX format. The bundled libraries are `devDependencies`, so
 * without one a scanner would see almost none of the code that runs. An SBOM has no date or serial number, so that a
 * repeated build gives the same file.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { installedBinaries } from "./binaries.js";
import { filesIn, MODULES, manifestOf } from "./files.js";

/** Scanners look for files that end in .cdx.json. */
export const SBOM_FILE = "sbom.cdx.json";

/**
 * @typedef {{ type: string, "bom-ref": string, name: string, group?: string, version: string, purl: string, cpe?: string, licenses?: { expression: string }[] }} Component
 * @typedef {{ metadata: { component: Component }, components: Component[] }} Sbom
 */

/** @type {(manifest: { name: string, version: string, license?: string }) => Component} */
export function npmComponent({ name, version, license }) {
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
 * @type {(name: string, version: string, product?: string) => Component}
 */
function otherComponent(name, version, product) {
  const purl = `pkg:generic/${name}@${version}`;
  const cpe = product && `cpe:2.3:a:${product}:${version}:*:*:*:*:*:*:*`;
  return { type: "library", "bom-ref": purl, name, version, purl, ...(cpe && { cpe }) };
}

/**
 * Reads a version from a file in node_modules. `pattern` matches the whole version, or each of its numbers in turn.
 * @type {(file: string, pattern: RegExp) => string}
 */
function versionIn(file, pattern) {
  const parts = [...readFileSync(join(MODULES, file), "utf8").matchAll(pattern)].map(([, part]) => part);
  const version = parts.join(".");
  if (!/^\d+\.\d+\.\d+$/.test(version)) throw new Error(`cannot find the version in node_modules/${file}`);
  return version;
}

/**
 * Describes the crate that computes Argon2. Only the paths of its sources, in the binary, give its version.
 * @type {() => Component}
 */
function argon2Crate() {
  const binary = installedBinaries(MODULES).find((name) => name.startsWith("@node-rs/argon2-"));
  if (binary === undefined)
    throw new Error(`Argon2's binary is missing: run "npm ci" without --omit=optional`);
  const file = filesIn(MODULES, binary).find((path) => path.endsWith(".node")) ?? binary;
  const version = versionIn(file, /^.*?argon2-rust-(\d+\.\d+\.\d+)/gs);
  const purl = `pkg:cargo/argon2-rust@${version}`;
  return { type: "library", "bom-ref": purl, name: "argon2-rust", version, purl };
}

/**
 * Returns the libraries that other packages contain copies of, and that no package.json names.
 * @type {() => Component[]}
 */
function copiedLibraries() {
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
    argon2Crate(),
  ];
}

/** @type {(subject: Component, components: readonly Component[]) => string} */
export function sbomText(subject, components) {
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

/** @type {(file: string) => Sbom} */
export function readSbom(file) {
  return JSON.parse(readFileSync(file, "utf8"));
}

/**
 * Returns the SBOM of the program in `directory`, into which the packages in the directories `bundled` were bundled.
 * @type {(directory: string, bundled: readonly string[]) => string}
 */
export function programSbom(directory, bundled) {
  const libraries = bundled.map((one) => npmComponent(manifestOf(one)));
  return sbomText(npmComponent(manifestOf(directory)), [...libraries, ...copiedLibraries()]);
}

/**
 * Returns the SBOM of the .deb or the image: the program's SBOM in `file`, with Node.js and the packages of the native binaries.
 * @type {(file: string, nodeVersion: string, binaryDirectories: readonly string[]) => string}
 */
export function sbomWithRuntime(file, nodeVersion, binaryDirectories) {
  const { metadata, components } = readSbom(file);
  const node = { ...otherComponent("node", nodeVersion, "nodejs:node.js"), type: "application" };
  const binaries = binaryDirectories.map((directory) => npmComponent(manifestOf(directory)));
  return sbomText(metadata.component, [...components, node, ...binaries]);
}
