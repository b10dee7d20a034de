/** The Node that the .deb carries: its files, their licences, and what it needs of the system. */
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { filesIn, outputOf } from "../files.ts";

/** Debian's names of the architectures for which LMDB has binaries. */
const ARCHITECTURES = new Map([
  ["x64", "amd64"],
  ["arm64", "arm64"],
]);
/** Every Debian and Ubuntu has these, and the package depends on them. */
const OF_EVERY_SYSTEM = /^(ld-linux.*|lib(c|m|dl|rt|pthread|stdc\+\+|gcc_s|atomic)\.so\.\d+)$/;
const REMEDY = "name an official build of Node, or conda-forge's, with --node FILE";

export interface CarriedNode {
  readonly program: string;
  readonly version: string;
  readonly arch: string;
  readonly architecture: string;
  /** Maps a path below the Node's new prefix to its source. */
  readonly files: Map<string, string>;
  readonly needsAtomic: boolean;
  readonly licences: string;
}

/** conda keeps a record of each package, and its licences in the cache from which it was installed. */
function condaLicences(prefix: string, files: readonly string[]): string[] {
  const records = filesIn(join(prefix, "conda-meta"))
    .filter((file) => file.endsWith(".json"))
    .map((file) => JSON.parse(readFileSync(join(prefix, "conda-meta", file), "utf8")))
    .filter((record) => files.some((file) => record.files.includes(relative(prefix, file))));
  return records.map(({ name, version, license, extracted_package_dir: cache = "", files: own }) => {
    if (!existsSync(join(cache, "info")))
      throw new Error(`the licence of ${name} has left conda's cache: install that Node again, or ${REMEDY}`);
    const texts = [
      ...filesIn(join(cache, "info/licenses")).map((file) => join(cache, "info/licenses", file)),
      ...(own as string[]).flatMap((file) => (/^share\/licenses\//.test(file) ? join(prefix, file) : [])),
    ].map((file) => readFileSync(file, "utf8").trim());
    return [`${name} ${version} (${license}), as conda-forge builds it`, ...texts].join("\n\n");
  });
}

function licencesOf(prefix: string, files: readonly string[]): string {
  if (existsSync(join(prefix, "conda-meta")))
    return condaLicences(prefix, files).join(`\n\n${"=".repeat(80)}\n`);
  const file = ["LICENSE", "share/doc/node/LICENSE", "share/doc/nodejs/LICENSE"]
    .map((path) => join(prefix, path))
    .find((path) => existsSync(path));
  if (file === undefined || files.length > 1)
    throw new Error(`cannot find the licences of the Node in ${prefix}: ${REMEDY}`);
  return readFileSync(file, "utf8");
}

export function inspectNode(file: string): CarriedNode {
  if (!existsSync("/usr/bin/dpkg-deb"))
    throw new Error("the .deb needs dpkg-deb: build it on Debian or Ubuntu, or leave it out with --only");
  if (!existsSync(file)) throw new Error(`--node: there is no file ${file}`);
  const program = realpathSync(file);
  const [version = "", arch = ""] = outputOf(
    program,
    "-p",
    "process.versions.node + ' ' + process.arch",
  ).split(" ");
  const architecture = ARCHITECTURES.get(arch);
  if (architecture === undefined) throw new Error(`${program} is no Node for x64 or arm64: ${REMEDY}`);

  const prefix = dirname(dirname(program));
  const files = new Map([["bin/node", program]]);
  const libraries = [...outputOf("ldd", program).matchAll(/^\s*(\S+) => (.+?)(?: \(0x\w+\))?$/gm)];
  for (const [, name = "", path = ""] of libraries) {
    // The libraries in /usr are the system's, and a Node would not find them at another place.
    if (prefix !== "/usr" && path.startsWith(`${prefix}/`)) files.set(`lib/${name}`, realpathSync(path));
    else if (!OF_EVERY_SYSTEM.test(basename(name)))
      throw new Error(`${program} needs this system's ${name}, so it would not run on others: ${REMEDY}`);
  }
  const needsAtomic = libraries.some(([, name]) => name === "libatomic.so.1" && !files.has(`lib/${name}`));
  const licences = licencesOf(prefix, [...files.values()]);
  return { program, version, arch, architecture, files, needsAtomic, licences };
}
