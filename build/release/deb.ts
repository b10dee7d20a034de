/** Makes the .deb of the npm package, a Node, and the files in packaging/deb/. */

import { createHash } from "node:crypto";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";
import { glibcBinaries } from "../binaries.ts";
import { filesIn, MODULES, outputOf, ROOT } from "../files.ts";
import { SBOM_FILE, sbomWithRuntime } from "../sbom.ts";
import type { CarriedNode } from "./carried-node.ts";
import { debFile, debVersion, sbomFile } from "./release-files.ts";

const LIB = "usr/lib/jangada";
const DOC = "usr/share/doc/jangada";
const SHARE = "usr/share/jangada";
/** The files of the binaries' packages that are left out: READMEs, and LMDB's builds for musl or one version of Node. */
const UNUSED = /\.md$|\.musl\.node$|\.abi\d+\./;
const LINE_WIDTH = 100;
/** Unlike the program's default: a server is there for other machines. On this address, clients must log in. */
const CHOSEN = new Map([["host", "0.0.0.0"]]);

const source: (file: string) => string = (file) => readFileSync(join(ROOT, "packaging/deb", file), "utf8");

const gzipped: (text: string) => Buffer = (text) => gzipSync(text, { level: 9 });

/** From the variables that Debian's tools read, or else the author of the last commit. */
export function maintainer(): string {
  const { DEBFULLNAME: name, DEBEMAIL: address } = process.env;
  if (name && address) return `${name} <${address}>`;
  if (existsSync(join(ROOT, ".git"))) return outputOf("git", "log", "-1", "--format=%an <%ae>");
  throw new Error("outside a clone, name the maintainer of the .deb in DEBFULLNAME and DEBEMAIL");
}

/** Every setting with its help, from the table that `jangada serve --help` shows. */
async function settingsFile(): Promise<string> {
  // This needs the libraries, which the job that only publishes a release does not install.
  const { settingSections } = await import("../../src/config/help.ts");
  const blocks = settingSections().flatMap(({ title, rows }) => [
    `### ${title}\n`,
    ...rows.flatMap(({ flag, help, defaultText }) => {
      const [name = "", placeholder] = flag.replace(/^--(\[no-\])?/, "").split(" ");
      if (name === "config" || name === "data-dir") return [];
      const comment = `${help}.`.replace(new RegExp(`(.{1,${LINE_WIDTH - 2}})(?: |$)`, "g"), "# $1\n");
      const isUnset = defaultText === "none" || defaultText === "";
      const line = `${name}: ${CHOSEN.get(name) ?? (isUnset ? placeholder : defaultText)}`;
      return `${comment}${CHOSEN.has(name) ? "" : "#"}${line}\n`;
    }),
  ]);
  return [source("jangada.yaml"), ...blocks].join("\n");
}

/** The newest version of glibc that a binary names. */
function glibcOf(binaries: readonly string[]): string {
  const minors = binaries.flatMap((file) => readFileSync(file, "latin1").match(/(?<=\0GLIBC_2\.)\d+/g) ?? []);
  return `2.${Math.max(...minors.map(Number))}`;
}

/**
 * Writes the .deb and a copy of its SBOM into `work`, and returns their names. `packed` is the unpacked npm package.
 */
export async function buildDeb(
  work: string,
  packed: string,
  { node, maintainer }: { node: CarriedNode; maintainer: string },
): Promise<string[]> {
  const tree = join(work, "deb");
  const write = (path: string, content: string | Buffer): void => {
    mkdirSync(dirname(join(tree, path)), { recursive: true });
    writeFileSync(join(tree, path), content);
  };
  const copy: (from: string, path: string) => void = (from, path) =>
    cpSync(from, join(tree, path), { recursive: true });
  const version = debVersion();

  for (const path of ["package.json", "dist/jangada.js", "dist/program"])
    copy(join(packed, path), `${LIB}/${path}`);
  // Their first line would ask for a Node on the PATH.
  for (const path of filesIn(tree, LIB).filter((file) => file.endsWith("/dist/jangada.js")))
    write(path, readFileSync(join(tree, path), "utf8").replace(/^#!.*\n/, ""));
  const packages = glibcBinaries(node.arch);
  const missing = packages.find((name) => !existsSync(join(MODULES, name)));
  if (missing !== undefined)
    throw new Error(`node_modules/${missing} is missing: run "npm ci" with ${node.program}`);
  const ofPackages = packages.flatMap((name) => filesIn(MODULES, name)).filter((file) => !UNUSED.test(file));
  for (const file of ofPackages) copy(join(MODULES, file), `${LIB}/node_modules/${file}`);
  const binaries = ofPackages.filter((file) => file.endsWith(".node")).map((file) => join(MODULES, file));
  for (const [path, from] of node.files) copy(from, `${LIB}/node/${path}`);
  const sbom = sbomWithRuntime(
    join(packed, "dist", SBOM_FILE),
    node.version,
    packages.map((name) => join(MODULES, name)),
  );
  write(`${LIB}/dist/${SBOM_FILE}`, sbom);
  write("usr/bin/jangada", source("jangada"));

  for (const name of ["jangada.service", "jangada-backup.service", "jangada-backup.timer"]) {
    // systemd would find a jangada in /usr/local/bin first.
    const unit = readFileSync(join(packed, "docs/recipes", name), "utf8")
      .replace(/^ExecStart=/m, "$&/usr/bin/")
      .replace(/^Description=.*\n/m, "$&Documentation=man:jangada(1)\n");
    write(`lib/systemd/system/${name}`, unit);
  }
  write(`${SHARE}/jangada.yaml`, await settingsFile());
  copy(join(packed, "docker/alerts.yml"), `${SHARE}/alerts.yml`);
  copy(join(packed, "docker/grafana/dashboards/jangada.json"), `${SHARE}/grafana-dashboard.json`);

  // This also shows that the copy of Node runs the program.
  const completion: (shell: string) => string = (shell) =>
    `${outputOf(join(tree, LIB, "node/bin/node"), join(tree, LIB, "dist/jangada.js"), "completion", shell)}\n`;
  write("usr/share/bash-completion/completions/jangada", completion("bash"));
  write("usr/share/fish/vendor_completions.d/jangada.fish", completion("fish"));
  // zsh loads this file at the first Tab, which it has to answer too.
  write("usr/share/zsh/vendor-completions/_jangada", `#compdef jangada\n${completion("zsh")}_jangada "$@"\n`);

  for (const name of readdirSync(packed)) {
    if (!["dist", "package.json", "LICENSE"].includes(name)) copy(join(packed, name), `${DOC}/${name}`);
  }
  copy(join(packed, "dist/THIRD-PARTY-LICENSES.txt"), `${DOC}/THIRD-PARTY-LICENSES.txt`);
  write(`${DOC}/NODE-LICENSES.txt`, node.licences);
  write(`${DOC}/copyright`, source("copyright"));
  const date = new Date().toUTCString().replace("GMT", "+0000");
  const entry = `jangada (${version}) stable; urgency=medium\n\n  * With Node.js ${node.version}. CHANGELOG.md lists the changes.\n\n -- ${maintainer}  ${date}\n`;
  write(`${DOC}/changelog.gz`, gzipped(entry));
  write("usr/share/man/man1/jangada.1.gz", gzipped(source("jangada.1")));
  write("usr/share/lintian/overrides/jangada", source("lintian-overrides"));

  const paths = () => readdirSync(tree, { recursive: true, encoding: "utf8" }).sort();
  const files = paths().filter((path) => statSync(join(tree, path)).isFile());
  const md5Of = (path: string) =>
    createHash("md5")
      .update(readFileSync(join(tree, path)))
      .digest("hex");
  write("DEBIAN/md5sums", files.map((path) => `${md5Of(path)}  ${path}\n`).join(""));
  const depends = [
    `libc6 (>= ${glibcOf([...binaries, ...node.files.values()])})`,
    "libgcc-s1",
    "libstdc++6 (>= 11)",
    ...(node.needsAtomic ? ["libatomic1"] : []),
    "passwd",
  ];
  const fields = [
    `Version: ${version}`,
    `Architecture: ${node.architecture}`,
    `Maintainer: ${maintainer}`,
    `Installed-Size: ${files.reduce((sum, path) => sum + Math.ceil(statSync(join(tree, path)).size / 1024), 0)}`,
    `Depends: ${depends.join(", ")}`,
  ];
  write(
    "DEBIAN/control",
    source("control").replace("\n", () => `\n${fields.join("\n")}\n`),
  );
  const scripts = ["postinst", "prerm", "postrm"];
  for (const script of scripts) write(`DEBIAN/${script}`, source(script));

  // The modes must not depend on the umask.
  const programs = [
    "usr/bin/jangada",
    `${LIB}/node/bin/node`,
    ...scripts.map((script) => `DEBIAN/${script}`),
  ];
  for (const path of ["", ...paths()]) {
    const isEntered = programs.includes(path) || statSync(join(tree, path)).isDirectory();
    chmodSync(join(tree, path), isEntered ? 0o755 : 0o644);
  }
  const name = debFile(node.architecture);
  // Ubuntu's default, zstd, is unknown to some tools of Debian. Higher levels take minutes.
  outputOf("dpkg-deb", "--root-owner-group", "-Zxz", "-z1", "--build", tree, join(work, name));
  writeFileSync(join(work, sbomFile(name)), sbom);
  return [name, sbomFile(name)];
}
