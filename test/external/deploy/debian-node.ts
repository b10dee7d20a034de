/** Gets Node with Debian 13's libraries for any architecture, without installing anything on this machine. */
import { cpSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { inspectNode } from "../../../build/release/carried-node.ts";
import { onHost } from "./systemd-machine.ts";

const SOURCE =
  "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main";
const EMULATED_NODE = "26.15.1";

/** Unpacks Debian's packages and their dependencies into `root`. */
export async function unpackDebian(root: string, architecture: string, ...names: string[]): Promise<void> {
  const apt = join(root, "apt");
  for (const folder of ["lists", "archives"]) mkdirSync(join(apt, folder, "partial"), { recursive: true });
  writeFileSync(join(apt, "status"), "");
  writeFileSync(join(apt, "sources.list"), SOURCE);
  const options = [
    `APT::Architecture=${architecture}`,
    `APT::Architectures=${architecture}`,
    ...[`Dir::State=${apt}`, `Dir::State::status=${apt}/status`, `Dir::Cache=${apt}`],
    ...[`Dir::Etc::SourceList=${apt}/sources.list`, "Dir::Etc::SourceParts=-"],
  ].flatMap((option) => ["-o", option]);
  await onHost("apt-get", ...options, "update");
  await onHost(
    "apt-get",
    ...options,
    "install",
    "-y",
    "--download-only",
    "--no-install-recommends",
    ...names,
  );
  const packages = readdirSync(join(apt, "archives")).filter((name) => name.endsWith(".deb"));
  for (const file of packages) await onHost("dpkg", "-x", join(apt, "archives", file), root);
  for (const folder of ["lib", "lib64"]) symlinkSync(`usr/${folder}`, join(root, folder));
  rmSync(apt, { recursive: true });
}

/**
 * Unpacks Node as `root`/usr/bin/node, with its libraries, and resolves with its version. Debian's Node is too old, so
 * this machine's architecture gets the running Node, and another gets the binary from an npm package.
 */
export async function unpackNode(root: string, architecture: string): Promise<string> {
  await unpackDebian(root, architecture, "libstdc++6", "libatomic1");
  const cpu = architecture.replace("amd", "x");
  if (cpu === process.arch) {
    const { files, version } = inspectNode(process.execPath);
    for (const [path, source] of files) cpSync(source, join(root, "usr", path));
    return version;
  }
  const spec = `node-linux-${cpu}@${EMULATED_NODE}`;
  const archive = join(root, await onHost("npm", "pack", "--silent", `--pack-destination=${root}`, spec));
  await onHost("tar", "-xzf", archive, "-C", join(root, "usr"), "--strip-components=1", "package/bin/node");
  rmSync(archive);
  return EMULATED_NODE;
}
