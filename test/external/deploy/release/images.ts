/** Makes a base image from Debian's packages, and runs a published image without a container engine. Both need root. */
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findProgram } from "../../../../load/lib/paths.ts";
import { emptyFolder, sh } from "../../install/support.ts";
import { unpackNode } from "../debian-node.ts";

export const ARCHITECTURES = ["amd64", "arm64"];
const EMULATOR = "qemu-aarch64-static";

/** Pushes an image that sets `NODE_VERSION`, as the official one does. Resolves with each architecture's version. */
export async function pushBaseImage(reference: string): Promise<Map<string, string>> {
  const versions = new Map<string, string>();
  for (const architecture of ARCHITECTURES) {
    const context = emptyFolder();
    const version = await unpackNode(join(context, "root"), architecture);
    versions.set(architecture, version);
    writeFileSync(
      join(context, "Dockerfile"),
      `FROM scratch\nCOPY root /\nENV PATH=/usr/bin NODE_VERSION=${version}\n`,
    );
    await sh(context, `buildah build --quiet --platform linux/${architecture} --manifest base .`);
  }
  await sh(".", `buildah manifest push --quiet --all base docker://${reference}`);
  return versions;
}

interface ImageConfig {
  readonly User: string;
  readonly Env: readonly string[];
  readonly Entrypoint: readonly string[];
  readonly Cmd: readonly string[];
  readonly Healthcheck: { readonly Test: readonly string[] };
  readonly Labels: Readonly<Record<string, string>>;
}

export interface UnpackedImage {
  readonly root: string;
  readonly config: ImageConfig;
  /** Returns the arguments of `unshare` that run a command as the image's user, in its files and its environment. */
  inside(command: readonly string[], ...env: string[]): string[];
}

/** Pulls one architecture of an image, and unpacks its layers. */
export async function unpackImage(reference: string, architecture: string): Promise<UnpackedImage> {
  const [pulled, root] = [emptyFolder(), join(emptyFolder(), "root")];
  await sh(pulled, `skopeo copy --quiet --override-arch ${architecture} docker://${reference} dir:.`);
  const json = (file: string) => JSON.parse(readFileSync(join(pulled, file), "utf8"));
  const blobOf = ({ digest }: { digest: string }): string => digest.replace("sha256:", "");
  const manifest = json("manifest.json");
  for (const folder of ["dev", "proc"]) mkdirSync(join(root, folder), { recursive: true });
  for (const layer of manifest.layers)
    await sh(pulled, `tar --numeric-owner -xpf ${blobOf(layer)} -C '${root}'`);
  const config: ImageConfig = json(blobOf(manifest.config)).config;
  const emulator = architecture === "arm64" ? [`/${EMULATOR}`] : [];
  cpSync(findProgram(EMULATOR) ?? EMULATOR, join(root, EMULATOR), { dereference: true });
  const mount = 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec "$@"';
  return {
    root,
    config,
    inside: ([program, ...args], ...env) => [
      ...["--mount", "sh", "-c", mount, root, "env", "-i", ...config.Env, ...env],
      ...[findProgram("chroot") ?? "chroot", `--userspec=${config.User}`, root],
      ...[...emulator, `/usr/bin/${program}`, ...args],
    ],
  };
}
