/** Gets Debian 13's Node for any architecture, without installing anything on this machine. */
import { mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onHost } from "./systemd-machine.ts";

const SOURCE =
  "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main";

/** Unpacks Node and its libraries into `root`, and resolves with its version. */
export async function unpackNode(root: string, architecture: string): Promise<string> {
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
    "nodejs",
  );
  const packages = readdirSync(join(apt, "archives")).filter((name) => name.endsWith(".deb"));
  for (const file of packages) await onHost("dpkg", "-x", join(apt, "archives", file), root);
  for (const folder of ["lib", "lib64"]) symlinkSync(`usr/${folder}`, join(root, folder));
  rmSync(apt, { recursive: true });
  return /^nodejs_([\d.]+)/m.exec(packages.join("\n"))?.[1] ?? "";
}
